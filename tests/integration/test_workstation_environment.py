"""Tests of builds with a slow clock, on macOS, and on a Windows drive under WSL."""

from __future__ import annotations

import os
import subprocess
import sys
from datetime import UTC, datetime, timedelta

import pytest

from bundlegen import RELEASE_DATE
from bundlegen.store import filesystems
from bundlegen.system import clock
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen

WSL_OPTIONS = r"rw,noatime,aname=drvfs;path=C:\134;uid=1000;gid=1000;symlinkroot=/mnt/,trans=fd"


@pytest.fixture
def workdir(tmp_path):
    directory = tmp_path / "c drive/etcd"
    directory.mkdir(parents=True)
    write_spec(directory, make_spec_data() | {"pki": {"encryptionAlgorithm": "ECDSA-P256"}})
    return directory


@pytest.mark.parametrize(
    ("command", "days", "exit_code"), [("build", 1, 0), ("plan", 334, 0), ("plan", 336, 2), ("build", 336, 2)]
)
def test_slow_clock_is_refused_only_if_certificates_would_nearly_be_expired(
    workdir, monkeypatch, command, days, exit_code
):
    moment = datetime.fromisoformat(RELEASE_DATE).replace(tzinfo=UTC) - timedelta(days=days)
    monkeypatch.setattr(clock, "now", lambda: moment)
    result = run_bundlegen(workdir, command, "cluster.yaml", expect=exit_code)
    assert "before the release" in result.stderr
    assert (workdir / "pki").exists() == ((command, exit_code) == ("build", 0))


def test_build_on_macos_reports_that_it_needs_linux(workdir, monkeypatch):
    assert run_cli_in_process(workdir, "plan", "cluster.yaml").returncode == 0
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.delattr(os, "sched_getaffinity")
    result = run_cli_in_process(workdir, "build", "cluster.yaml")
    assert (result.returncode, "needs Linux" in result.stderr) == (5, True), result.stderr
    assert not (workdir / "pki").exists()
    assert run_cli_in_process(workdir, "plan", "cluster.yaml").returncode == 0


@pytest.mark.parametrize(("command", "has_store"), [("build", False), ("build", True), ("plan", True)])
def test_advice_for_a_store_on_a_windows_drive_works(workdir, tmp_path, monkeypatch, command, has_store):
    if has_store:
        assert run_cli_in_process(workdir, "build", "cluster.yaml").returncode == 0
    (workdir / "pki").mkdir(exist_ok=True)
    subprocess.run(["chmod", "-R", "777", workdir / "pki"], check=True)
    mount_point = str(workdir.parent).replace(" ", r"\040")
    (tmp_path / "mounts").write_text(f"/dev/sdc / ext4 rw 0 0\nC:\\134 {mount_point} 9p {WSL_OPTIONS} 0 0\n")
    monkeypatch.setattr(filesystems, "_MOUNT_TABLE", tmp_path / "mounts")

    result = run_cli_in_process(workdir, command, "cluster.yaml")
    assert (result.returncode, "Windows drive" in result.stderr) == (4, True), result.stderr
    remedy = result.stderr.partition(": run ")[2].partition(", delete the original")[0]
    environment = os.environ | {"HOME": str(tmp_path)}
    subprocess.run(["sh", "-c", f"{remedy} && rm -r pki"], cwd=workdir, env=environment, check=True)
    result = run_bundlegen(workdir, command, "cluster.yaml", "--pki", str(tmp_path / "bundlegen-pki"))
