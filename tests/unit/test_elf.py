"""Detection of the version of a binary."""

from __future__ import annotations

import pytest

from bundlegen.binaries.elf import identify_executable
from tests.support.binaries import make_executable


@pytest.mark.parametrize(
    ("linked", "other_text", "expected"),
    [
        ("v2.1.5", b"\x1ecrypto/internal/entropy/v1.0.0\0tls.marshal.func1.2.1.1", "v2.1.5"),
        ("1.6.20~ds1", b"\x001.6.20~ds1-1+deb12u3", "v1.6.20"),
        ("", b"/debug/pprof/2.1.9+unknownmissing table", "v2.1.9"),
        ("", b"\x1ecrypto/internal/entropy/v1.0.0", ""),
        ("v2.1.5", b"\0v1.0.0", ""),
    ],
)
@pytest.mark.parametrize("block_size", [7, 4096])
def test_version_is_reported_only_if_unambiguous(
    linked: str, other_text: bytes, expected: str, block_size: int
) -> None:
    content = make_executable("containerd", linked, padding=other_text)
    blocks = (content[start : start + block_size] for start in range(0, len(content), block_size))
    assert identify_executable("containerd", blocks).version == expected
