"""Hosts whose tools or file systems differ from Debian's. Stubs have the behavior that the tools' sources document."""

import json
import re

import pytest

from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.shell.payload import Payload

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


def test_first_start_times_out_if_the_container_cannot_be_stopped(host, cri_o):
    host.set_stub("unstoppable", "")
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


def test_openssl_that_refuses_the_salt_is_not_reported_as_a_wrong_code(host, tmp_path):
    write_spec(tmp_path, make_spec_data(1, kubelet={"binary": "/usr/local/sbin/kubelet"}, manifest="rendered"))
    bundle = build_cluster_in_process(tmp_path, "--seal") / "infra0.run"
    host.path("/media/infra0.run").write_bytes(bundle.read_bytes())
    host.path("/var/run").symlink_to("/run")
    write_tool(host, "openssl", '[[ $1 != enc ]] || { echo "invalid salt length" >&2; exit 1; }\n/usr/bin/openssl "$@"')
    result = host.execute("/bin/sh", "/media/infra0.run", env={"PATH": "/usr/bin:/bin"})
    assert result.returncode == 11
    assert "cannot decrypt sealed keys: invalid salt length" in result.stderr


def test_hints_name_the_apply_command_by_its_full_path(host):
    """The sudo of RHEL has no /usr/local in its PATH."""
    write_tool(host, "bundlegen-apply", "")
    assert host.run_with_fault(host.unpack(Payload()), at="daemon-reload").fault_injected
    _, text = get_verdict(host, Payload(mode="kubeadm"), "unfinished")
    assert "/usr/local/sbin/bundlegen-apply infra0.run -- rollback" in text
