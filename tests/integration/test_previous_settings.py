"""Changes that may use versions or flags that `build` refuses, because the cluster has already run with them."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.shell.etcd_responses import VALID_SNAPSHOT

BEFORE_UPGRADE = {"kubernetesVersion": "v1.33.6", "etcd": {"imageTag": "3.5.26-0"}}
AFTER_UPGRADE = {"kubernetesVersion": "v1.34.3", "etcd": {"imageTag": "3.6.5-0"}}
RESTORE = ("restore", "cluster.yaml", "--snapshot", "snap.db")


def run(directory: Path, fields: dict, *arguments: str, expect: int = 0) -> str:
    """Write the specification, run bundlegen, and return its error output."""
    write_spec(directory, make_spec_data(1, **fields))
    result = run_bundlegen(directory, *arguments, expect=expect)
    return result.stderr


@pytest.fixture
def upgraded(tmp_path: Path) -> Path:
    for fields in (BEFORE_UPGRADE, AFTER_UPGRADE):
        run(tmp_path, fields, "build", "cluster.yaml")
    (tmp_path / "snap.db").write_bytes(VALID_SNAPSHOT)
    return tmp_path


def test_restore_returns_only_to_versions_that_the_cluster_had(upgraded: Path) -> None:
    error = run(upgraded, AFTER_UPGRADE | {"etcd": {"imageTag": "3.5.27-0"}}, *RESTORE, expect=3)
    assert "3.5.26-0, 3.6.5-0" in error
    run(upgraded, BEFORE_UPGRADE | {"backup": {"schedule": "daily"}}, *RESTORE, expect=3)
    run(upgraded, BEFORE_UPGRADE, *RESTORE)
    run(upgraded, BEFORE_UPGRADE, "verify", "out/prod/3-restore")
    assert "also returns the cluster to" in (upgraded / "out/prod/3-restore/CHANGE.md").read_text()


@pytest.mark.long("flags are rarely added between an upgrade and its reversal")
def test_restore_to_previous_version_may_drop_flags_of_the_newer_one(upgraded: Path) -> None:
    with_flag = AFTER_UPGRADE | {"etcd": {"imageTag": "3.6.5-0", "extraArgs": {"snapshot-catchup-entries": "100"}}}
    run(upgraded, with_flag, "build", "cluster.yaml")
    run(upgraded, AFTER_UPGRADE, *RESTORE, expect=3)
    run(upgraded, BEFORE_UPGRADE, *RESTORE)


def test_adopt_accepts_a_file_flag_that_the_cluster_already_uses(tmp_path: Path) -> None:
    original = tmp_path / "original"
    original.mkdir()
    write_spec(original, make_spec_data(1))
    build_cluster_in_process(original)
    for name in ("ca.crt", "ca.key"):
        shutil.copy(original / "pki/prod/ca" / name, tmp_path)
    pki = {"encryptionAlgorithm": "ECDSA-P256", "ca": {"certificate": "ca.crt", "key": "ca.key"}}
    fields = {"pki": pki, "etcd": {"extraArgs": {"client-crl-file": "/etc/kubernetes/pki/etcd/crl.pem"}}}

    run(tmp_path, fields, "build", "cluster.yaml", expect=3)
    # Unlike the file flags, these would do harm although the cluster is running.
    run(tmp_path, fields | {"etcd": {"extraArgs": {"wal-dir": "/mnt/wal"}}}, "adopt", "cluster.yaml", expect=3)
    run(tmp_path, fields | {"kubelet": {"extraConfig": {"maxPods": "many"}}}, "adopt", "cluster.yaml", expect=3)
    run(tmp_path, fields, "plan", "cluster.yaml", "adopt")
    assert "etcd.extraArgs.client-crl-file" in run(tmp_path, fields, "adopt", "cluster.yaml")
    run(tmp_path, fields, "verify", "out/prod/1-adopt")
    run(tmp_path, fields, "renew", "cluster.yaml")
