"""The tar entries and text files that a bundle may contain. A host must never read more than verify has seen."""

from __future__ import annotations

import gzip
import io
import tarfile

import pytest

from bundlegen.bundle.install_script import build_install_script
from bundlegen.bundle.pieces import build_tar_header
from bundlegen.reader.bundle_file import parse_bundle_conf
from bundlegen.reader.unpack import PayloadContents, PayloadError, PieceReader, unpack_piece

END = bytes(1024)
LONG_NAME = "/".join(["directory"] * 12)


def make_file(name: str, content: bytes = b"x", padding: bytes = b"\0") -> bytes:
    return build_tar_header(name, len(content)) + content.ljust(512, padding)


def make_header(**fields: object) -> bytes:
    info = tarfile.TarInfo.frombuf(build_tar_header("a", 0), "utf-8", "strict")
    for name, value in fields.items():
        setattr(info, name, value)
    return info.tobuf(tarfile.GNU_FORMAT)


def unpack(archive: bytes) -> dict[str, bytes]:
    piece = gzip.compress(archive, 1)
    contents = PayloadContents(len(piece))
    unpack_piece(PieceReader(io.BytesIO(piece), len(piece), contents), contents)
    return contents.files


def test_regular_files_with_short_and_long_names_are_read() -> None:
    assert unpack(make_header() + make_file(LONG_NAME) + END) == {"a": b"", LONG_NAME: b"x"}


FORBIDDEN = {
    "parent directory": (make_file("../a") + END, "not allowed"),
    "parent directory in a long name": (make_file(f"{LONG_NAME}/../a") + END, "not allowed"),
    "absolute path": (make_file("/etc/a") + END, "not allowed"),
    "symbolic link": (make_header(type=tarfile.SYMTYPE, linkname="/etc") + END, "not allowed"),
    "setuid bit": (make_header(mode=0o4755) + END, "not allowed"),
    "file twice": (make_file("a") + make_file("a", b"y") + END, "twice"),
    "directory and file": (build_tar_header("a", 0, is_directory=True) + make_file("a") + END, "twice"),
    "data in the padding": (make_file("a", padding=b"y") + END, "between files"),
    "file after the end": (END + make_file("a") + END, "after the end"),
    "header in the end marker": (bytes(512) + make_header(), "after the end"),
    "no end marker": (make_file("a"), "truncated"),
    "truncated file": (build_tar_header("a", 600) + b"x", "truncated"),
    "huge name": (make_file("a" * 5000) + END, "too long"),
    "huge file": (build_tar_header("a", 9 << 20), "too large"),
}


@pytest.mark.parametrize("case", FORBIDDEN)
def test_archive_that_bundlegen_would_not_write_is_refused(case: str) -> None:
    archive, message = FORBIDDEN[case]
    with pytest.raises(PayloadError, match=message):
        unpack(archive)


@pytest.mark.parametrize("content", [b"HOST='a'\nHOST='b'\n", b"HOST='a'\nid\n", b"HOST='a'\nCLUSTER='b'"])
def test_bundle_conf_that_the_shell_could_read_differently_is_refused(content: bytes) -> None:
    with pytest.raises(ValueError, match="duplicate key or a line"):
        parse_bundle_conf(content)


def test_installer_is_decompressed_only_for_the_first_bundle(monkeypatch: pytest.MonkeyPatch) -> None:
    installer = build_install_script()
    piece = gzip.compress(installer, 1) + gzip.compress(END)

    def read_installer() -> bytes:
        reader = PieceReader(io.BytesIO(piece), len(piece), PayloadContents(len(piece)))
        return reader.take(len(installer))

    assert read_installer() == installer
    monkeypatch.delattr("zlib.decompressobj")
    assert read_installer() == installer
