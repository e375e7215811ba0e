"""Fuzz tests of inspect, extract and verify.

For any input, they must finish, fail only with VerificationError, and write only inside the target directory.
"""

from __future__ import annotations

import gzip
import hashlib
import os
import random
import shutil
import tarfile
import tempfile
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from bundlegen import layout
from bundlegen.bundle import stub
from bundlegen.bundle.pieces import MTIME, PayloadPiece, build_tar_header
from bundlegen.errors import BundlegenError, VerificationError
from bundlegen.output.extract import extract_bundle
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.system.clock import now
from bundlegen.verify import inspection
from bundlegen.verify.check_bundle import check_bundle_contents
from tests.support.bundle_verification import build_first_change, list_findings, put_entry, repack_bundle

pytestmark = pytest.mark.long("test_verify.py and test_verify_tampered_bundles.py cover common tampering")

CASES = 1300
PARTS = range(4)
MALICIOUS_NAMES = (
    "../x", "/etc/passwd", "./files/../../x", "a\nb", "files//x", "x" * 300, "install.sh", "images/a", "\x1b[2J", "."
)  # fmt: skip


class Seed:
    """A small valid bundle, and the components from which mutated bundles are assembled."""

    def __init__(self, directory: Path) -> None:
        path = build_first_change(directory).directory / "infra0.run"
        self.content = repack_bundle(
            path, lambda entries: put_entry(entries, layout.INSTALLER, b"#!/bin/bash\n", 0o755)
        )
        (directory / "small.run").write_bytes(self.content)
        bundle = read_bundle(directory / "small.run")
        self.stub = stub.MakeselfStub("", stub.recover_stub_template(bundle.stub))
        self.files = {**bundle.files, layout.MANIFEST: bundle.manifest_text}

    def bundle(self, *pieces: bytes, unpacked: int = 9999) -> bytes:
        """Return a bundle that consists of ``pieces`` and a matching stub."""
        descriptors = [PayloadPiece(len(piece), hashlib.sha256(piece).hexdigest(), unpacked) for piece in pieces]
        return self.stub.render_header("etcd prod, create: infra0", descriptors) + b"".join(pieces)


@pytest.fixture(scope="module")
def seed(tmp_path_factory: pytest.TempPathFactory) -> Seed:
    return Seed(tmp_path_factory.mktemp("fuzz"))


@pytest.fixture
def scratch_dir() -> Iterator[Path]:
    """Yield a temporary directory, in memory if possible, because the test writes thousands of small files."""
    memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    with tempfile.TemporaryDirectory(dir=memory) as directory:
        yield Path(directory)


def mutate_bundle(seed: Seed, rng: random.Random) -> bytes:
    return rng.choice(
        (_mutate_bytes, _mutate_bytes, _mutate_file, _mutate_file, _add_tar_member, _mutate_archive, _mutate_stub)
    )(seed, rng)


def _scramble(content: bytes, rng: random.Random) -> bytes:
    """Return ``content`` with a few bytes replaced, inserted, duplicated or deleted."""
    changed = bytearray(content)
    for _ in range(rng.randrange(1, 5)):
        offset = rng.randrange(len(changed) + 1)
        match rng.randrange(5):
            case 0:
                changed[offset : offset + 1] = rng.randbytes(1)
            case 1:
                del changed[offset : offset + rng.randrange(1, 60)]
            case 2:
                changed[offset:offset] = rng.randbytes(rng.randrange(1, 60))
            case 3:
                changed[offset:offset] = changed[offset : offset + rng.randrange(1, 600)]
            case _:
                changed[offset : offset + 8] = rng.choice(
                    (b"\0" * 8, b"\xff" * 8, b"99999999", b"'\n\x1b[0m''", b"../../..")
                )
    return bytes(changed)


def _mutate_bytes(seed: Seed, rng: random.Random) -> bytes:
    if rng.randrange(4) == 0:
        return seed.content[: rng.randrange(len(seed.content))]
    return _scramble(seed.content, rng)


def _mutate_file(seed: Seed, rng: random.Random) -> bytes:
    """Scramble one payload file, and usually update its checksum in MANIFEST."""
    files = dict(seed.files)
    name = rng.choice(sorted(files))
    files[name] = _scramble(files[name], rng)
    if rng.randrange(3) and name != layout.MANIFEST:
        old, new = (hashlib.sha256(content).hexdigest() for content in (seed.files[name], files[name]))
        files[layout.MANIFEST] = files[layout.MANIFEST].replace(old.encode(), new.encode())
    return seed.bundle(gzip.compress(_make_tar(files), 1, mtime=0))


def _add_tar_member(seed: Seed, rng: random.Random) -> bytes:
    """Add a tar member with an unusual type, name or size."""
    info = tarfile.TarInfo(rng.choice(MALICIOUS_NAMES))
    info.type = rng.choice(b"0 1 2 3 4 5 6 7 K L N S V X x g D M".split())
    info.linkname = rng.choice(MALICIOUS_NAMES)
    info.size = rng.choice((0, 1, 511, 512, 1 << 20, 1 << 33, 1 << 40))
    info.mode = rng.choice((0o600, 0o4755))
    info.mtime = MTIME
    if rng.randrange(3) == 0:
        info.pax_headers = {"GNU.sparse.major": "1", "GNU.sparse.size": "1" * 15, "path": "../x", "size": "9" * 12}
    if rng.randrange(2):
        header = info.tobuf(tarfile.GNU_FORMAT, "utf-8", "surrogateescape")
    else:
        header = info.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")
    member = header + rng.randbytes(rng.choice((0, 512)))
    valid_members = _make_tar(seed.files)[:-1024]
    raw = rng.choice((member + valid_members, valid_members + member, member * 40 + valid_members)) + bytes(1024)
    return seed.bundle(gzip.compress(raw, 1, mtime=0))


def _mutate_archive(seed: Seed, rng: random.Random) -> bytes:
    """Corrupt the tar stream, append many empty gzip members, or add a decompression bomb."""
    raw = bytearray(_make_tar(seed.files))
    match rng.randrange(4):
        case 0:
            start = rng.randrange(len(raw) // 512) * 512
            raw[start + rng.randrange(512)] ^= 1 << rng.randrange(8)
            raw[start + 148 : start + 156] = b"%06o\0 " % _compute_tar_checksum(raw[start : start + 512])
            return seed.bundle(gzip.compress(bytes(raw), 1, mtime=0))
        case 1:
            return seed.bundle(
                gzip.compress(bytes(raw), 1, mtime=0) + gzip.compress(b"", 1, mtime=0) * rng.randrange(3000)
            )
        case 2:
            zeros = gzip.compress(bytes(rng.randrange(1 << 22)), 9, mtime=0)
            return seed.bundle(*rng.sample([gzip.compress(bytes(raw), 1, mtime=0), zeros], 2))
        case _:
            return seed.bundle(gzip.compress(_scramble(bytes(raw), rng), 1, mtime=0))


def _mutate_stub(seed: Seed, rng: random.Random) -> bytes:
    """Corrupt a size, a checksum or the interpreter line in the stub."""
    old = rng.choice((b'skip="', b'filesizes="', b'SHA="', b'totalsize="', b"#!/bin/sh", b'CRCsum="'))
    new = rng.choice(
        (b'skip="99999', b'filesizes="-1 ', b'filesizes="' + b"9 " * 300, b'SHA="z', b"", b"\0", old + b"0")
    )
    return seed.content.replace(old, new, rng.randrange(1, 3))


def _compute_tar_checksum(header: bytearray) -> int:
    return sum(header[:148]) + 8 * 32 + sum(header[156:])


def _make_tar(files) -> bytes:
    parts = []
    for name, content in files.items():
        parts += [build_tar_header(name, len(content)), content, bytes(-len(content) % 512)]
    return b"".join(parts) + bytes(1024)


def process_untrusted_bundle(content: bytes, scratch_dir: Path) -> str:
    """Inspect, extract and verify ``content``, and assert that no file is written outside the target directory.

    Returns:
        The outcome of the inspection: "done" or "refused".
    """
    scratch_dir.mkdir()
    outside = {path for path in scratch_dir.parent.rglob("*") if path != scratch_dir}
    path, target = scratch_dir / "infra0.run", scratch_dir / "unpacked"
    path.write_bytes(content)
    outcome = []
    for action in (
        lambda: _inspect(path),
        lambda: extract_bundle(path, target),
        lambda: list_findings(path, now()),
    ):
        try:
            action()
            outcome.append("done")
        except VerificationError:
            outcome.append("refused")
    assert {entry.name for entry in scratch_dir.iterdir()} <= {"infra0.run", "unpacked"}
    if target.exists():
        assert all(entry.is_dir() or entry.is_file() for entry in target.rglob("*"))
        assert not any(entry.is_symlink() or entry.stat().st_mode & 0o077 for entry in target.rglob("*"))
    shutil.rmtree(scratch_dir)
    assert {path for path in scratch_dir.parent.rglob("*") if path != scratch_dir} == outside
    return outcome[0]


def _inspect(path: Path) -> None:
    bundle = read_bundle(path, look_into_images=True)
    check_result = check_bundle_contents(bundle)
    assert "\x1b" not in inspection.format_inspection(check_result, now(), "")
    inspection.inspection_to_json(check_result, now(), "")


@pytest.mark.parametrize("part", PARTS)
def test_mutated_bundles_never_crash_or_write_outside_the_target(seed: Seed, scratch_dir: Path, part: int) -> None:
    outcomes = {"done": 0, "refused": 0}

    @settings(max_examples=CASES, database=None)
    @given(number=st.integers(0, 1 << 64))
    @example(number=0)
    def run(number: int) -> None:
        rng = random.Random((number << 3) + part)
        outcomes[process_untrusted_bundle(mutate_bundle(seed, rng), scratch_dir / "here")] += 1

    run()
    assert sum(outcomes.values()) >= CASES
    assert outcomes["refused"] > outcomes["done"]


def _make_decompression_bomb() -> bytes:
    """Return the first 400 MiB of an all-zero image, compressed to less than 2 MiB."""
    compressor = zlib.compressobj(1, zlib.DEFLATED, 31)
    zeros = (compressor.compress(bytes(1 << 20)) for _ in range(400))
    return compressor.compress(build_tar_header("images/a", 1 << 34)) + b"".join(zeros) + compressor.flush()


def _make_incompressible_archive(**sizes: int) -> bytes:
    """Return an archive of random files with the given names and sizes."""
    return gzip.compress(_make_tar({name: random.Random(1).randbytes(size) for name, size in sizes.items()}), 0)


OVERSIZED_PAYLOADS: dict[str, Callable[[], bytes]] = {
    "a large file": lambda: _make_incompressible_archive(a=9 << 20),
    "large total size": lambda: _make_incompressible_archive(**dict.fromkeys("abcdefghi", 8 << 20)),
    "many gzip members": lambda: gzip.compress(b"", mtime=0) * 100_000,
    "decompression bomb": _make_decompression_bomb,
}


@pytest.mark.parametrize("case", OVERSIZED_PAYLOADS)
def test_oversized_payload_is_refused(seed: Seed, tmp_path: Path, case: str) -> None:
    (tmp_path / "infra0.run").write_bytes(seed.bundle(OVERSIZED_PAYLOADS[case]()))
    with pytest.raises(VerificationError):
        read_bundle(tmp_path / "infra0.run")


def test_path_that_is_not_a_regular_file_is_refused(seed: Seed, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe.run")
    for path in (tmp_path / "pipe.run", tmp_path, Path("/dev/zero"), tmp_path / "missing"):
        with pytest.raises(BundlegenError, match="cannot read"):
            read_bundle(path)
