"""Preflight checks: each one reports its own problem, with a hint, and changes nothing."""

import json

import pytest

from tests.support.parametrization import LONG, mark_long_except_sample
from tests.support.shell.payload import Payload
from tests.support.shell.preflight_cases import CASES, enable_swap, occupy_peer_port, shrink_disk


def _payload(case):
    if case.check == "hostname":
        return Payload(host="other", members={"other": "10.0.0.6"})
    return Payload(mode=case.mode)


def _run_preflight(host, payload):
    result = host.install(payload, "preflight", "--json")
    report = json.loads(result.stdout)
    assert report["exitCode"] == result.returncode
    return result.returncode, [check for check in report["checks"] if check["verdict"] != "ok"]


@pytest.fixture(autouse=True)
def enlarge_disk(host):
    """Provide enough space that the disk check does not warn."""
    host.execute("/bin/mount", "-o", "remount,size=3g", "/var")


@pytest.mark.parametrize(
    "case", mark_long_except_sample(CASES, 11), ids=lambda case: f"{case.check}: {case.expected_text[:40]}"
)
def test_problem_is_reported_by_exactly_one_check(host, case):
    payload = _payload(case)
    case.arrange(host, payload)
    before = host.tree(times=True)
    code, problems = _run_preflight(host, payload)
    assert [(check["name"], check["verdict"]) for check in problems] == [(case.check, case.verdict)], problems
    assert case.expected_text in problems[0]["text"] + problems[0]["hint"]
    assert problems[0]["hint"]
    assert code == (11 if case.verdict == "failed" else 0)
    assert host.tree(times=True) == before


def test_every_check_has_a_case(host):
    result = host.install(Payload(mode="kubeadm"), "preflight", "--json")
    names = {check["name"] for check in json.loads(result.stdout)["checks"]}
    # These checks are covered by dedicated tests, in this file or in others.
    elsewhere = {"root", "newcomer", "history", "quorum", "quota", "kubelet-files", "openssl", "kubelet-host", "boot"}
    elsewhere |= {"restorer", "image-file", "backup", "trust", "ca", "other-members", "disk-sync"}
    elsewhere |= {
        "edits",
        "certificate-names",
        "data-mount",
        "profile",
        "binaries",
        "image-store",
        "release",
        "restart",
    }
    assert names - {case.check for case in CASES} == elsewhere


@pytest.mark.long("a rare race condition")
def test_ports_check_ignores_a_process_that_has_exited(host):
    """This happens when kubelet replaces etcd while an interrupted run is being resumed."""
    ss_line = 'LISTEN 0 4096 10.0.0.6:2380 *:* users:(("etcd",pid=4194304,fd=7))'  # Linux never assigns this PID.
    host.write("/usr/local/sbin/ss", f'#!/bin/bash\necho "{ss_line}"\n').chmod(0o755)
    assert _run_preflight(host, Payload()) == (0, [])


def test_root_check_fails_for_unprivileged_user(host):
    directory = host.unpack(Payload())
    host.execute("/bin/chown", "-R", "nobody", directory)
    as_nobody = ("/usr/bin/setpriv", "--reuid=nobody", "--clear-groups", "/bin/bash", "-p", f"{directory}/install.sh")
    result = host.execute(*as_nobody, "preflight", "--json")
    checks = {check["name"]: check for check in json.loads(result.stdout)["checks"]}
    assert checks["root"]["verdict"] == "failed"
    assert host.execute(*as_nobody).returncode == 11


def test_all_failures_are_reported_at_once(host):
    payload = Payload()
    enable_swap(host, payload)
    shrink_disk(host, payload)
    occupy_peer_port(host, payload)
    assert host.expect_refusal(payload) == {"swap", "disk", "ports"}


@pytest.mark.parametrize("name", ["data_dir", pytest.param("data-dir", marks=LONG)])
def test_ignoring_unknown_or_mandatory_check_is_a_usage_error(host, name):
    host.expect_exit(2, Payload(), "--ignore", name)


def test_image_checks_warn_when_images_cannot_be_listed(host):
    socket_path = "/run/containerd/containerd.sock"
    listen = (
        f"import socket, time; s = socket.socket(socket.AF_UNIX); s.bind('{socket_path}'); s.listen(); time.sleep(600)"
    )
    host.path(socket_path).unlink()
    host.spawn("containerd", "-c", listen)
    host.wait_until(lambda: socket_path in host.execute("/bin/cat", "/proc/net/unix").stdout)
    host.write("/var/stub/bin/ctr", '#!/bin/bash\n[[ " $* " != *" images "* ]]\n').chmod(0o755)
    code, problems = _run_preflight(host, Payload())
    assert code == 0
    assert [(check["name"], check["verdict"]) for check in problems] == [
        ("images", "warning"),
        ("sandbox-image", "warning"),
    ]


@pytest.mark.long("most image names include a registry")
@pytest.mark.parametrize(
    ("configured", "normalized"),
    [
        ("mirror/etcd:3.5.15-0", "docker.io/mirror/etcd:3.5.15-0"),
        ("docker.io/etcd:3.5.15-0", "docker.io/library/etcd:3.5.15-0"),
        ("localhost/etcd:3.5.15-0", "localhost/etcd:3.5.15-0"),
    ],
)
def test_short_image_name_matches_its_normalized_form(host, configured, normalized):
    payload = Payload()
    payload.conf.update(ETCD_IMAGE=configured, ETCD_IMAGE_EXACT="yes")
    host.set_stub("images", f"registry.k8s.io/pause:3.10\n{normalized}\n")
    assert _run_preflight(host, payload) == (0, [])
    host.set_stub("images", "registry.k8s.io/pause:3.10\n")
    payload.add_image("images/etcd.tar", normalized)
    assert _run_preflight(host, payload) == (0, [])
