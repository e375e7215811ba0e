"""Hosts whose tools or file systems differ from Debian's. Stubs have the behavior that the tools' sources document."""

import json
import re

import pytest

from bundlegen import layout
from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.shell.payload import Payload
from tests.support.shell.signing import with_required_signer

pytestmark = pytest.mark.long("each test covers one distribution's peculiarity")


def get_verdict(host, payload, name):
    """Run preflight, and return the verdict of one check with its message and hint."""
    report = json.loads(host.install(payload, "preflight", "--json").stdout)
    (check,) = (check for check in report["checks"] if check["name"] == name)
    return check["verdict"], "\n".join(str(value) for value in check.values())


def write_tool(host, name, script):
    host.write(f"/usr/local/sbin/{name}", f"#!/bin/bash\n{script}\n").chmod(0o755)


def test_first_start_works_with_podman_3(host, cri_o):
    host.expect_exit(0, Payload(conf={"RUNTIME_ENDPOINT": cri_o}))
    assert "kill bundlegen-etcd" in host.read_stub("podman-calls")


def test_first_start_kills_the_temporary_etcd_if_podman_cannot_stop_it(host, cri_o):
    host.set_stub("unstoppable", "")
    host.expect_exit(0, Payload(conf={"RUNTIME_ENDPOINT": cri_o}))


def test_first_start_times_out_if_podman_does_not_exit(host, cri_o):
    host.set_stub("client-hangs", "")
    result = host.install(Payload(conf={"RUNTIME_ENDPOINT": cri_o}), "--wait", "10")
    assert result.returncode == 13
    assert "waiting for the temporary etcd container to stop" in result.stderr


def test_hint_makes_read_only_usr_local_writable(host):
    assert host.execute("/usr/bin/mount", "-o", "remount,bind,ro", "/usr/local/bin").returncode == 0
    verdict, text = get_verdict(host, Payload(), "destinations")
    assert verdict == "failed"
    (command,) = re.findall(r"read-only by design, run: (.+)", text)
    assert host.execute("/bin/bash", "-euc", command, env={"PATH": "/usr/bin:/bin"}).returncode == 0
    host.expect_exit(0, Payload())
    assert "/opt/usr/local/bin /usr/local/bin none bind\n" in host.path("/etc/fstab").read_text()


def test_openssl_that_refuses_every_salt_is_not_reported_as_a_wrong_code(host, tmp_path):
    write_spec(tmp_path, make_spec_data(1, kubelet={"binary": "/usr/local/sbin/kubelet"}, manifest="rendered"))
    bundle = build_cluster_in_process(tmp_path, "--seal") / "infra0.run"
    host.put(bundle)
    host.path("/var/run").symlink_to("/run")
    script = '[[ $1 != pkcs8 ]] || { echo "invalid salt length" >&2; exit 1; }\n/usr/bin/openssl "$@"'
    write_tool(host, "openssl", script)
    result = host.execute("/bin/sh", "/media/infra0.run", env={"PATH": "/usr/bin:/bin"})
    assert result.returncode == 11
    assert "cannot decrypt sealed keys: invalid salt length" in result.stderr


def test_hints_name_the_apply_command_by_its_full_path(host):
    """The sudo of RHEL has no /usr/local in its PATH."""
    write_tool(host, "bundlegen-apply", "")
    assert host.run_with_fault(host.unpack(Payload()), at="daemon-reload").fault_injected
    _, text = get_verdict(host, Payload(mode="kubeadm"), "unfinished")
    assert "/usr/local/sbin/bundlegen-apply /mnt/usb/test-create/infra0.run -- rollback" in text


def test_enforcing_selinux_passes_if_the_runtime_does_not_confine_the_pod(host):
    host.write("/sys/fs/selinux/enforce", "1")
    assert get_verdict(host, Payload(), "selinux")[0] == "ok"


def test_confined_pod_needs_labeled_directories(host):
    host.write("/sys/fs/selinux/enforce", "1")
    config = host.path("/etc/containerd/config.toml")
    config.write_text(config.read_text().replace("  sandbox_image", "  enable_selinux = true\n  sandbox_image"))
    verdict, text = get_verdict(host, Payload(), "selinux")
    assert verdict == "warning"
    assert "semanage fcontext -a -t container_file_t '/var/lib/etcd(/.*)?'" in text
    write_tool(host, "stat", '[[ $2 != %C ]] || exec echo system_u:object_r:container_file_t:s0\n/usr/bin/stat "$@"')
    assert get_verdict(host, Payload(), "selinux")[0] == "ok"


def test_runtime_timeout_is_retried_and_reported_as_a_timeout(host):
    """The stub exits with the status of `timeout`, so that the test does not have to wait."""
    write_tool(host, "crictl", "[[ $* != *version ]] || ! rm /var/stub/slow 2> /dev/null || exit 124")
    host.set_stub("slow", "")
    assert get_verdict(host, Payload(), "runtime")[0] == "ok"
    write_tool(host, "crictl", "exit 124")
    verdict, text = get_verdict(host, Payload(), "runtime")
    assert (verdict, "timed out" in text) == ("failed", True)


def test_kubeadm_1_36_is_refused_for_etcd_3_5(host):
    host.set_stub("kubeadm-version", "v1.36.0")
    payload = Payload(mode="kubeadm", conf={"KUBERNETES_VERSION": "v1.35.0", "ETCD_IMAGE_EXACT": "yes"})
    verdict, text = get_verdict(host, payload, "kubeadm")
    assert (verdict, "--feature-gates" in text) == ("failed", True)
    payload.conf["ETCD_IMAGE"] = "registry.k8s.io/etcd:3.6.6-0"
    assert get_verdict(host, payload, "kubeadm")[0] == "ok"


def test_control_plane_preflight_predicts_system_verification(host, tmp_path):
    """The sandbox has no cgroup v2."""
    control_plane = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}]}
    write_spec(tmp_path, make_spec_data(1, kubelet={"binary": "/usr/local/sbin/kubelet"}, controlPlane=control_plane))
    (bundle,) = build_cluster_in_process(tmp_path).rglob("cp0.run")
    host.put(bundle)
    env = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    host.execute("/bin/sh", "-c", "ip address add 10.0.0.21/24 dev lo", env=env)
    for version, kernel, expected in (
        ("v1.32.0", "4.18.0-553.el8", "failed"),
        ("v1.32.0", "4.19.0", "ok"),
        ("v1.35.0", "6.1.0", "failed"),
    ):
        host.set_stub("kubeadm-version", version)
        host.set_stub("kubelet-version", f"Kubernetes {version}")
        write_tool(host, "uname", f'[[ $1 != -r ]] || exec echo {kernel}\n/usr/bin/uname "$@"')
        result = host.execute("/bin/sh", "/media/cp0.run", "--", "preflight", "--json", env=env)
        verdicts = {check["name"]: check["verdict"] for check in json.loads(result.stdout)["checks"]}
        assert verdicts["system"] == expected, (version, kernel)


@pytest.mark.parametrize(
    ("error", "key_type", "expected"),
    [
        ("", "ssh-ed25519", "ok"),
        ("unknown option -- Y", "ecdsa-sha2-nistp256", "failed"),
        ("Ed25519 keys are not allowed in FIPS mode", "ssh-ed25519", "failed"),
        ("Ed25519 keys are not allowed in FIPS mode", "ecdsa-sha2-nistp256", "ok"),
    ],
)
def test_trust_check_tests_what_ssh_keygen_can_verify(host, keys, error, key_type, expected):
    if error:
        write_tool(host, "ssh-keygen", f"echo '{error}' >&2; exit 1")
    payload = with_required_signer(Payload(), keys)
    payload.files[layout.ALLOWED_SIGNERS] = ("0644", keys.allowed.replace(b"ssh-ed25519", key_type.encode()))
    assert get_verdict(host, payload, "trust")[0] == expected
