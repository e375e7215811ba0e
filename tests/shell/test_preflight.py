"""Each preflight check: a host on which it alone objects, and what it then says."""

import json

import pytest

from tests.support.parametrization import LONG, mark_long_except_sample
from tests.support.shell.payload import Payload
from tests.support.shell.preflight_cases import CASES, enable_swap, occupy_peer_port, shrink_disk


def _payload(case):
    if case.check == "hostname":
        return Payload(host="other", members={"other": "10.0.0.6"})
    return Payload(mode=case.mode)


def _unhappy(host, payload):
    done = host.install(payload, "preflight", "--json")
    report = json.loads(done.stdout)
    assert report["exitCode"] == done.returncode
    return done.returncode, [check for check in report["checks"] if check["verdict"] != "ok"]


@pytest.fixture(autouse=True)
def roomy(host):
    """Room enough that the disk check has not even a warning."""
    host.execute("/bin/mount", "-o", "remount,size=3g", "/var")


@pytest.mark.parametrize(
    "case", mark_long_except_sample(CASES, 11), ids=lambda case: f"{case.check}: {case.expected_text[:40]}"
)
def test_only_this_check_objects(host, case):
    payload = _payload(case)
    case.arrange(host, payload)
    before = host.tree(times=True)
    code, unhappy = _unhappy(host, payload)
    assert [(check["name"], check["verdict"]) for check in unhappy] == [(case.check, case.verdict)], unhappy
    assert case.expected_text in unhappy[0]["text"] + unhappy[0]["hint"]
    assert unhappy[0]["hint"]
    assert code == (11 if case.verdict == "failed" else 0)
    assert host.tree(times=True) == before


def test_every_check_has_a_case(host):
    done = host.install(Payload(mode="kubeadm"), "preflight", "--json")
    names = {check["name"] for check in json.loads(done.stdout)["checks"]}
    # in this file below, and in other files for what these are about
    elsewhere = {"root", "newcomer", "history", "quorum", "quota", "kubelet-files", "openssl", "kubelet-host", "boot"}
    elsewhere |= {"restorer", "image-file", "backup", "trust", "ca", "other-members"}
    assert names - {case.check for case in CASES} == elsewhere


@pytest.mark.long("a moment that hardly ever comes")
def test_a_process_that_has_just_ended_has_no_port(host):
    """Such as the etcd that kubelet replaces while an interrupted run is gone on with."""
    shown = 'LISTEN 0 4096 10.0.0.6:2380 *:* users:(("etcd",pid=4194304,fd=7))'  # one more than Linux gives
    host.write("/usr/local/sbin/ss", f'#!/bin/bash\necho "{shown}"\n').chmod(0o755)
    assert _unhappy(host, Payload()) == (0, [])


def test_not_root(host):
    folder = host.unpack(Payload())
    host.execute("/bin/chown", "-R", "nobody", folder)
    as_nobody = ("/usr/bin/setpriv", "--reuid=nobody", "--clear-groups", "/bin/bash", "-p", f"{folder}/install.sh")
    done = host.execute(*as_nobody, "preflight", "--json")
    checks = {check["name"]: check for check in json.loads(done.stdout)["checks"]}
    assert checks["root"]["verdict"] == "failed"
    assert host.execute(*as_nobody).returncode == 11


def test_all_failures_are_reported_at_once(host):
    payload = Payload()
    enable_swap(host, payload)
    shrink_disk(host, payload)
    occupy_peer_port(host, payload)
    assert host.expect_refusal(payload) == {"swap", "disk", "ports"}


@pytest.mark.parametrize("name", ["data_dir", pytest.param("data-dir", marks=LONG)])
def test_what_cannot_be_ignored(host, name):
    host.expect_exit(2, Payload(), "--ignore", name)


def test_images_that_nobody_can_tell_of(host):
    place = "/run/containerd/containerd.sock"
    listen = f"import socket, time; s = socket.socket(socket.AF_UNIX); s.bind('{place}'); s.listen(); time.sleep(600)"
    host.path(place).unlink()
    host.spawn("containerd", "-c", listen)
    host.wait_until(lambda: place in host.execute("/bin/cat", "/proc/net/unix").stdout)
    host.write("/var/stub/bin/ctr", '#!/bin/bash\n[[ " $* " != *" images "* ]]\n').chmod(0o755)
    code, unhappy = _unhappy(host, Payload())
    assert code == 0
    assert [(check["name"], check["verdict"]) for check in unhappy] == [
        ("images", "warning"),
        ("sandbox-image", "warning"),
    ]


@pytest.mark.long("most images have a registry")
@pytest.mark.parametrize(
    ("asked", "kept"),
    [
        ("mirror/etcd:3.5.15-0", "docker.io/mirror/etcd:3.5.15-0"),
        ("docker.io/etcd:3.5.15-0", "docker.io/library/etcd:3.5.15-0"),
        ("localhost/etcd:3.5.15-0", "localhost/etcd:3.5.15-0"),
    ],
)
def test_images_without_a_registry_are_known_by_the_name_that_runtimes_keep(host, asked, kept):
    made = Payload()
    made.conf.update(ETCD_IMAGE=asked, ETCD_IMAGE_EXACT="yes")
    host.set_stub("images", f"registry.k8s.io/pause:3.10\n{kept}\n")
    assert _unhappy(host, made) == (0, [])
    host.set_stub("images", "registry.k8s.io/pause:3.10\n")
    made.add_image("images/etcd.tar", kept)
    assert _unhappy(host, made) == (0, [])
