"""PKI store consistency after SIGKILL, concurrent runs and a full disk."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from bundlegen.errors import OutputError
from bundlegen.pki.catalog import RequiredCertificates
from bundlegen.store import ledger, private_files
from bundlegen.store.store import Store
from tests.support.killed_runs import run_until_killed
from tests.support.pki import NOW, issue_missing_certs, make_pki_cluster

PROJECT_ROOT = Path(__file__).parents[2]
WRITE_CALLS = {os: ("mkdir", "write", "rename", "ftruncate", "pwrite"), private_files: ("sync_filesystem",)}
WORKER_SCRIPT = """
import sys
from pathlib import Path
from tests.support.pki import issue_missing_certs, make_pki_cluster
print("ready", flush=True)
for hosts in map(int, sys.argv[2:]):
    issue_missing_certs(Path(sys.argv[1]), make_pki_cluster(hosts))
"""


def start_worker(root: Path, *hosts: int) -> subprocess.Popen[str]:
    """Start a process that issues the missing certificates once for each host count in ``hosts``."""
    arguments = [sys.executable, "-c", WORKER_SCRIPT, str(root), *map(str, hosts)]
    process = subprocess.Popen(arguments, cwd=PROJECT_ROOT, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    assert process.stdout is not None
    assert process.stdout.readline() == "ready\n"
    return process


def read_key_pairs(root: Path) -> dict[str, bytes]:
    return {str(path): path.read_bytes() for path in root.rglob("*") if path.suffix in (".crt", ".key")}


def assert_store_consistent(root: Path, before: dict[str, bytes]) -> None:
    """Assert that key pairs are complete, the files in ``before`` are unchanged, and the ledger is complete."""
    committed = {path: content for path, content in read_key_pairs(root).items() if "/.new/" not in path}
    assert before.items() <= committed.items()
    for path in committed:
        sibling = path[:-4] + (".crt" if path.endswith(".key") else ".key")
        assert sibling in committed, path
    recorded = ledger.load_ledger(root / "prod" / "issued.jsonl").fingerprints
    for path, content in committed.items():
        if path.endswith(".crt"):
            assert x509.load_pem_x509_certificate(content).fingerprint(SHA256()).hex() in recorded


def test_store_creation_recovers_from_sigkill_before_every_write(tmp_path: Path) -> None:
    step = 0
    while True:
        step += 1
        root = tmp_path / str(step)
        if not run_until_killed(partial(issue_missing_certs, root, make_pki_cluster(2)), WRITE_CALLS, step):
            break
        assert_store_consistent(root, {})
        before = {path: content for path, content in read_key_pairs(root).items() if "/.new/" not in path}
        assert len(issue_missing_certs(root, make_pki_cluster(2)).leaves) == 8
        assert_store_consistent(root, before)
        assert issue_missing_certs(root, make_pki_cluster(2)).issuance_messages == ()
        assert not (root / "prod" / ".new").exists()
    # Each of the nine key pairs takes a directory, two files and a rename. Fewer steps mean that some were missed.
    assert step > 4 * 9


def test_second_process_is_refused_while_the_store_is_locked(tmp_path: Path) -> None:
    with Store.open(tmp_path, make_pki_cluster(1).name) as store:
        process = start_worker(tmp_path, 1)
        _, errors = process.communicate()
        assert process.returncode != 0
        assert f"{tmp_path / 'prod'} is in use by another bundlegen process" in errors
        store.issue_missing(RequiredCertificates(make_pki_cluster(1)), NOW)
    assert issue_missing_certs(tmp_path, make_pki_cluster(1)).issuance_messages == ()


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """Mount a 256 KiB file system."""
    if os.geteuid() != 0:
        pytest.skip("needs root to mount a small file system")
    disk = tmp_path / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256k,mode=0700", "tmpfs", f"{disk}"], check=True)
    yield disk
    subprocess.run(["umount", f"{disk}"], check=True)


def fill_disk(disk: Path, free_bytes: int) -> Path:
    filler = disk / "filler"
    free = os.statvfs(disk).f_bavail * os.statvfs(disk).f_frsize
    filler.write_bytes(b"x" * (free - free_bytes))
    return filler


@pytest.mark.parametrize("free_bytes", [0, 4096, 8192, 20480, 40960, 65536])
def test_issuance_fails_on_a_full_disk_and_succeeds_after_freeing_space(free_bytes: int, small_disk: Path) -> None:
    root = small_disk / "pki"
    filler = fill_disk(small_disk, free_bytes)
    with pytest.raises(OutputError) as excinfo:
        issue_missing_certs(root, make_pki_cluster(3))
    assert "free some disk space" in excinfo.value.hint
    filler.unlink()
    assert len(issue_missing_certs(root, make_pki_cluster(3)).issuance_messages) == 13


def test_store_on_a_full_disk_stays_readable_and_unchanged(small_disk: Path) -> None:
    root = small_disk / "pki"
    issued = issue_missing_certs(root, make_pki_cluster(3))
    fill_disk(small_disk, 0)
    assert issue_missing_certs(root, make_pki_cluster(3)).leaves == issued.leaves
    before = read_key_pairs(root)
    ledger_before = (root / "prod" / "issued.jsonl").read_bytes()
    with pytest.raises(OutputError):
        issue_missing_certs(root, make_pki_cluster(4))
    assert read_key_pairs(root) == before
    assert (root / "prod" / "issued.jsonl").read_bytes() == ledger_before
