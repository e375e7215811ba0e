"""Refusals that leave the host unchanged: wrong host, damaged bundle, usage errors and concurrent runs."""

import subprocess

import pytest

from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload


@pytest.mark.long("few specifications pin a machine ID, and the address must match too")
def test_pinned_machine_id_must_match_the_host(host):
    host.expect_exit(10, Payload(conf={"MACHINE_ID": "f" * 32}))
    host.expect_exit(0, Payload(conf={"MACHINE_ID": "0123456789abcdef0123456789abcdef"}))


CORRUPTIONS = [
    lambda f: (f / "files/etc/kubernetes/pki/etcd/ca.crt").write_text("x"),
    lambda f: (f / "files/etc/kubernetes/pki/etcd/ca.crt").unlink(),
    lambda f: (f / "files/etc/passwd").write_text("x"),
    lambda f: (f / ".hidden").write_text("x"),
    lambda f: (f / "bundle.conf").unlink(),
    lambda f: (f / "MANIFEST").unlink(),
    lambda f: append(f / "bundle.conf", "X='$(touch /etc/pwned)'; rm -rf /\n"),
    lambda f: append(f / "bundle.conf", "X=$(touch /etc/pwned)\n"),
    lambda f: append(f / "bundle.conf", "HOST='twice'\n"),
    lambda f: append(f / "bundle.conf", "Z='1'\n"),
    lambda f: append(f / "MANIFEST", "0600 root:root x /etc/x\n"),
    lambda f: append(f / "MANIFEST", f"0600 root:root {'0' * 64} /etc/../x\n"),
    lambda f: append(f / "MANIFEST", f"0600 root:root {'0' * 64} /etc/x\n"),
]


def test_damaged_bundle_is_refused_without_changes(host):
    before = host.tree(times=True)
    for number, corrupt in enumerate(CORRUPTIONS):
        directory = host.unpack(Payload())
        corrupt(host.path(directory))
        assert (host.run(directory).returncode, host.tree(times=True) == before) == (12, True), number


def test_altered_image_script_is_not_sourced(host):
    directory = host.unpack(Payload())
    append(host.path(f"{directory}/image.sh"), "touch /etc/read\n")
    result = host.run(directory, "hygiene")
    assert result.returncode == 12
    assert "image.sh was altered" in result.stderr
    assert not host.path("/etc/read").exists()


def append(file, text):
    with file.open("a") as stream:
        stream.write(text)


def test_invalid_bundle_conf_is_refused_without_changes(host):
    before = host.tree(times=True)
    for conf in (
        {"FORMAT": "2"}, {"DATA_DIR": "/"}, {"DATA_DIR": "/var/lib/../.."}, {"CLIENT_PORT": "2379;id"},
        {"MEMBERS": "x=1"}, {"SEALED": "yes"}, {"OPERATION": "undo"},
    ):  # fmt: skip
        result = host.install(Payload(conf=conf))
        assert (result.returncode, host.tree(times=True) == before) == (12, True), conf


@pytest.mark.long("a rare race condition")
def test_install_succeeds_when_lock_file_is_removed_before_locking(host):
    """Another run exits and removes the lock file after this run has opened it."""
    remove_lock_once = "[ -e /var/stub/locked ] || { : > /var/stub/locked; rm -rf /run/bundlegen; }"
    host.write("/usr/local/sbin/flock", f'#!/bin/sh\n{remove_lock_once}\nexec /usr/bin/flock "$@"\n').chmod(0o755)
    result = host.run(host.unpack(Payload()), "install")
    assert result.returncode == 0, result.stderr
    assert "No such file" not in result.stderr
    assert host.read_stub("locked") == ""
    assert host.path("/var/stub/locked").exists()
    assert not host.path("/run/bundlegen").exists()


def test_concurrent_run_exits_with_status_15(host):
    host.set_stub("etcd-mode", "waiting")
    directory = host.unpack(Payload())
    first = subprocess.Popen(
        host.command(["/bin/bash", "-p", f"{directory}/install.sh", "--wait", "100"]),
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
    )  # fmt: skip
    host.wait_until(
        lambda: host.path("/run/bundlegen/lock").exists() and host.path("/run/bundlegen/lock").read_text() != ""
    )
    for verb in ("install", "rollback", "uninstall"):
        result = host.run(directory, verb)
        assert result.returncode == 15
    host.set_stub("etcd-mode", "healthy")
    assert first.wait() == 0
    assert not host.path("/run/bundlegen").exists()


def test_install_refuses_when_a_basic_tool_is_missing(host):
    for tool in ("flock", "ip"):
        tool_path = host.execute("/bin/bash", "-c", f"command -v {tool}").stdout.strip()
        host.execute("/bin/mount", "--bind", "/dev/null", tool_path)
        host.expect_refusal(Payload())
        host.execute("/bin/umount", tool_path)


def test_usage_error_exits_with_status_2_without_changes(host):
    before = host.tree(times=True)
    for arguments in (
        "frobnicate", "install health", "--wait", "--wait x", "--root etc", "--cluster", "install --json", "--ignore",
        "--metrics /srv/etcd.prom", "health --metrics etcd.prom", "health --metrics /srv/../etcd.prom",
        "health --yes", "install --to create", "stop", "health --control-planes-ready",
    ):  # fmt: skip
        result = host.install(Payload(), *arguments.split())
        assert (result.returncode, host.tree(times=True) == before) == (2, True), (arguments, result.stderr)


def test_help_lists_the_verbs(host):
    result = host.install(Payload(), "--help")
    assert (result.returncode, result.stderr) == (0, "")
    for verb in ("install", "preflight", "plan", "health", "rollback", "uninstall"):
        assert f"\n  {verb} " in result.stdout


@pytest.mark.long("a harmless usage error")
def test_installed_copy_can_roll_back_but_not_install(host):
    host.ensure_installed(Payload())
    result = host.run(f"{CLUSTER_STATE_DIR}/bundle", "install")
    assert result.returncode == 2
    assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "rollback", "--yes").returncode == 0
    assert not host.path(f"{CLUSTER_STATE_DIR}/bundle").exists()
