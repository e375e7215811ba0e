"""What the installer refuses, having touched nothing: wrong hosts, damaged bundles, wrong usage, a busy host."""

import subprocess

import pytest

from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload


@pytest.mark.long("test_bake.py: identify tells the same")
def test_a_pinned_machine_id(host):
    host.expect_exit(10, Payload(conf={"MACHINE_ID": "f" * 32}))
    host.expect_exit(0, Payload(conf={"MACHINE_ID": "0123456789abcdef0123456789abcdef"}))


SPOILT = [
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


def test_a_damaged_bundle(host):
    before = host.tree(times=True)
    for number, spoil in enumerate(SPOILT):
        folder = host.unpack(Payload())
        spoil(host.path(folder))
        assert (host.run(folder).returncode, host.tree(times=True) == before) == (12, True), number


def test_what_images_need_is_not_read_unless_it_is_as_manifest_says(host):
    folder = host.unpack(Payload())
    append(host.path(f"{folder}/image.sh"), "touch /etc/read\n")
    done = host.run(folder, "hygiene")
    assert done.returncode == 12
    assert "image.sh was altered" in done.stderr
    assert not host.path("/etc/read").exists()


def append(file, text):
    with file.open("a") as stream:
        stream.write(text)


def test_a_bundle_that_cannot_be(host):
    before = host.tree(times=True)
    for conf in (
        {"FORMAT": "2"}, {"DATA_DIR": "/"}, {"DATA_DIR": "/var/lib/../.."}, {"CLIENT_PORT": "2379;id"},
        {"MEMBERS": "x=1"}, {"SEALED": "yes"}, {"OPERATION": "undo"},
    ):  # fmt: skip
        done = host.install(Payload(conf=conf))
        assert (done.returncode, host.tree(times=True) == before) == (12, True), conf


@pytest.mark.long("a moment that hardly ever comes")
def test_the_other_run_ends_meanwhile(host):
    """It takes the file along, while this run has opened it and is about to lock it."""
    once = "[ -e /var/stub/locked ] || { : > /var/stub/locked; rm -rf /run/bundlegen; }"
    host.write("/usr/local/sbin/flock", f'#!/bin/sh\n{once}\nexec /usr/bin/flock "$@"\n').chmod(0o755)
    done = host.run(host.unpack(Payload()), "install")
    assert done.returncode == 0, done.stderr
    assert "No such file" not in done.stderr
    assert host.read_stub("locked") == ""
    assert host.path("/var/stub/locked").exists()
    assert not host.path("/run/bundlegen").exists()


def test_only_one_run_at_a_time(host):
    host.set_stub("etcd-mode", "waiting")
    folder = host.unpack(Payload())
    first = subprocess.Popen(
        host.command(["/bin/bash", "-p", f"{folder}/install.sh", "--wait", "100"]),
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
    )  # fmt: skip
    host.wait_until(
        lambda: host.path("/run/bundlegen/lock").exists() and host.path("/run/bundlegen/lock").read_text() != ""
    )
    for verb in ("install", "rollback", "uninstall"):
        done = host.run(folder, verb)
        assert done.returncode == 15
    host.set_stub("etcd-mode", "healthy")
    assert first.wait() == 0
    assert not host.path("/run/bundlegen").exists()


def test_a_host_without_what_comes_first(host):
    for program in ("flock", "ip"):
        place = host.execute("/bin/bash", "-c", f"command -v {program}").stdout.strip()
        host.execute("/bin/mount", "--bind", "/dev/null", place)
        host.expect_refusal(Payload())
        host.execute("/bin/umount", place)


def test_wrong_usage(host):
    before = host.tree(times=True)
    for words in (
        "frobnicate", "install health", "--wait", "--wait x", "--root etc", "--cluster", "install --json", "--ignore",
        "--metrics /srv/etcd.prom", "health --metrics etcd.prom", "health --metrics /srv/../etcd.prom",
        "rollback --yes", "install --to create", "stop", "health --control-planes-ready",
    ):  # fmt: skip
        done = host.install(Payload(), *words.split())
        assert (done.returncode, host.tree(times=True) == before) == (2, True), (words, done.stderr)


def test_help(host):
    done = host.install(Payload(), "--help")
    assert (done.returncode, done.stderr) == (0, "")
    for verb in ("install", "preflight", "plan", "health", "rollback", "uninstall"):
        assert f"\n  {verb} " in done.stdout


@pytest.mark.long("harmless, and said in words")
def test_the_installed_copy_installs_nothing(host):
    host.ensure_installed(Payload())
    done = host.run(f"{CLUSTER_STATE_DIR}/bundle", "install")
    assert done.returncode == 2
    assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "rollback").returncode == 0
    assert not host.path(f"{CLUSTER_STATE_DIR}/bundle").exists()
