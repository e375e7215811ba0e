"""The working directories that earlier releases have written, as tests/freeze_release.py has frozen them."""

from __future__ import annotations

import io
import json
import lzma
import tarfile
from functools import lru_cache
from pathlib import Path
from typing import Final

from bundlegen.upstream import parse_version

ARCHIVES: Final = Path(__file__).parents[1] / "fixtures/releases"
FROZEN_RELEASES: Final = sorted((path.name.removesuffix(".tar.xz") for path in ARCHIVES.iterdir()), key=parse_version)
SIGNER: Final = "ops@example.net"


@lru_cache(maxsize=1)
def _decompress(version: str) -> bytes:
    return lzma.decompress((ARCHIVES / f"{version}.tar.xz").read_bytes())


def thaw_site(version: str, name: str, directory: Path) -> Path:
    """Unpack a site into ``directory``, and return its path. It has cluster.yaml, pki/, out/ and receipts/."""
    with tarfile.open(fileobj=io.BytesIO(_decompress(version))) as archive:
        members = [member for member in archive if Path(member.name).parts[0] == name]
        assert members, f"release {version} has no site {name}"
        for member in members:
            member.uid = member.gid = -1
            member.uname = member.gname = ""
        # Every other filter would make the store's directories readable.
        archive.extraction_filter = lambda member, _path: member
        archive.extractall(directory, members)
    return directory / name


def read_change_ids(version: str) -> dict[str, dict[str, str]]:
    """Return the ID of each change by its name, for each site of a release."""
    with tarfile.open(fileobj=io.BytesIO(_decompress(version))) as archive:
        stream = archive.extractfile("ids.json")
        assert stream is not None
        return dict(json.load(stream))
