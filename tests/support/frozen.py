"""The working directories that earlier releases have written, as tests/freeze_release.py has frozen them."""

from __future__ import annotations

import io
import json
import lzma
import tarfile
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

import pytest

from bundlegen.system import clock
from bundlegen.upstream import parse_version
from tests.support.builds import write_spec

ARCHIVES: Final = Path(__file__).parents[1] / "fixtures/releases"
CASE_ARCHIVES: Final = ARCHIVES.with_name("release-cases")
FROZEN_RELEASES: Final = sorted((path.name.removesuffix(".tar.xz") for path in ARCHIVES.iterdir()), key=parse_version)
BUILT_AT: Final = datetime(2026, 1, 1, tzinfo=UTC)
"""Every change is dated so long ago that no rule about recent changes applies to it, whenever the tests run."""
SIGNER: Final = "ops@example.net"


@lru_cache(maxsize=1)
def _decompress(archives: Path, version: str) -> bytes:
    return lzma.decompress((archives / f"{version}.tar.xz").read_bytes())


def thaw_case(version: str, name: str, directory: Path) -> Path:
    """Unpack one of the special cases that tests/fixtures/README.md lists, and return its path."""
    return thaw_site(version, name, directory, CASE_ARCHIVES)


def thaw_site(version: str, name: str, directory: Path, archives: Path = ARCHIVES) -> Path:
    """Unpack a site into ``directory``, and return its path. It has cluster.yaml, pki/, out/ and receipts/."""
    with tarfile.open(fileobj=io.BytesIO(_decompress(archives, version))) as archive:
        members = [member for member in archive if Path(member.name).parts[0] == name]
        assert members, f"release {version} has no site {name}"
        for member in members:
            member.uid = member.gid = -1
            member.uname = member.gname = ""
        # Every other filter would make the store's directories readable.
        archive.extraction_filter = lambda member, _path: member
        archive.extractall(directory, members)
    return directory / name


def turn_clock_back(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the frozen changes recent, so that a command in this process repeats them instead of building the next."""
    monkeypatch.setattr(clock, "now", lambda: BUILT_AT + timedelta(minutes=1))
    monkeypatch.setattr(clock, "_RELEASE_TIME", BUILT_AT)


def edit_frozen_spec(site: Path, pki: Mapping[str, Any] | None = None, **fields: Any) -> None:
    """Replace top-level fields of a site's specification, and add fields to its ``pki`` section."""
    spec = json.loads((site / "cluster.yaml").read_text())
    write_spec(site, spec | fields | {"pki": {**spec["pki"], **(pki or {})}})


def read_change_ids(version: str) -> dict[str, dict[str, str]]:
    """Return the ID of each change by its name, for each site of a release."""
    with tarfile.open(fileobj=io.BytesIO(_decompress(ARCHIVES, version))) as archive:
        stream = archive.extractfile("ids.json")
        assert stream is not None
        return dict(json.load(stream))
