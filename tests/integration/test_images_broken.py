"""Damaged container image archives. Invalid contents of an intact archive are tested in tests/unit."""

from __future__ import annotations

import bz2
import gzip
import lzma
import tarfile
from pathlib import Path

import pytest

from bundlegen.errors import SpecError
from bundlegen.images.archive import read_archive, read_archives
from bundlegen.images.contents import ImageError
from tests.support import image_archives


def make_pax_header(size: int = 0, **records: str) -> bytes:
    """Return a PAX header with ``records``, followed by the header of a file of ``size`` bytes."""
    info = tarfile.TarInfo("file")
    info.size = size
    info.pax_headers = {name.replace("_", "."): value for name, value in records.items()}
    return info.tobuf(tarfile.PAX_FORMAT)


def corrupt_middle(packed: bytes) -> bytes:
    middle = len(packed) // 2
    return packed[:middle] + bytes(64) + packed[middle + 64 :]


def make_long_name_header() -> bytes:
    """Return a GNU header that holds the name of the next entry."""
    info = tarfile.TarInfo("@")
    info.type, info.size = tarfile.GNUTYPE_LONGNAME, 2
    return info.tobuf(tarfile.GNU_FORMAT) + b"a\0" + bytes(510)


BROKEN: dict[str, tuple[bytes, str]] = {
    "text": (b"hello\n" * 200, "not an image archive"),
    "zstd": (b"\x28\xb5\x2f\xfd" + bytes(100), "zstd"),
    "truncated": (image_archives.make_tar(image_archives.make_docker_archive_files())[:4000], "truncated"),
    "truncated gzip": (
        gzip.compress(image_archives.make_tar(image_archives.make_docker_archive_files()))[:-9],
        "truncated",
    ),
    "damaged gzip": (
        gzip.compress(image_archives.make_tar(image_archives.make_docker_archive_files()))[:-9] + bytes(9),
        "damaged",
    ),
    "truncated xz": (
        lzma.compress(image_archives.make_tar(image_archives.make_docker_archive_files()))[:-40],
        "truncated",
    ),
    "truncated bzip2": (
        bz2.compress(image_archives.make_tar(image_archives.make_docker_archive_files()))[:-9],
        "truncated",
    ),
    "damaged bzip2": (
        corrupt_middle(bz2.compress(image_archives.make_tar(image_archives.make_docker_archive_files()))),
        "damaged",
    ),
    "damaged xz": (
        corrupt_middle(lzma.compress(image_archives.make_tar(image_archives.make_docker_archive_files()))),
        "damaged",
    ),
    "chained headers": (
        make_long_name_header() * 2000 + image_archives.make_tar(image_archives.make_docker_archive_files()),
        "damaged",
    ),
    "huge sparse file": (
        make_pax_header(512, GNU_sparse_map="0,1", GNU_sparse_size="9" * 15) + bytes(9999),
        "a sparse file",
    ),
    "malformed sparse file": (
        make_pax_header(512, GNU_sparse_map="0,x", GNU_sparse_size="x") + bytes(9999),
        "a sparse file",
    ),
    "sparse format 1.0": (
        make_pax_header(512, GNU_sparse_major="1", GNU_sparse_minor="0") + bytes(9999),
        "a sparse file",
    ),
}


@pytest.mark.parametrize("case", BROKEN)
def test_broken_archive_is_reported_with_path_and_hint(case: str, tmp_path: Path) -> None:
    content, message = BROKEN[case]
    (tmp_path / "etcd.tar").write_bytes(content)
    with pytest.raises(SpecError) as caught:
        read_archives([tmp_path / "etcd.tar"], Path("cluster.yaml"))
    (problem,) = caught.value.problems
    assert f"{tmp_path}/etcd.tar " in problem.message
    assert message in problem.message
    assert problem.hint


def test_all_broken_archives_are_reported_together(tmp_path: Path) -> None:
    paths = [tmp_path / f"{number}.tar" for number in range(3)]
    for path in paths:
        path.write_bytes(b"x" * 2000)
    with pytest.raises(SpecError) as caught:
        read_archives(paths, Path("cluster.yaml"))
    assert len(caught.value.problems) == 3


@pytest.mark.parametrize("kind", [tarfile.GNUTYPE_LONGNAME, tarfile.XHDTYPE, tarfile.XGLTYPE])
def test_oversized_header_is_refused_without_reading_it(kind: bytes, tmp_path: Path) -> None:
    info = tarfile.TarInfo("x")
    info.type, info.size = kind, 1 << 40
    (tmp_path / "a.tar").write_bytes(info.tobuf(tarfile.GNU_FORMAT) + bytes(4096))
    with pytest.raises(ImageError):
        read_archive(tmp_path / "a.tar")
