"""The checks of CRI-O, podman's use of its image store, and the remedies for a missing image."""

import json

import pytest

from tests.support.cri_o import ENDPOINT, SITE_CONFIG
from tests.support.parametrization import LONG, mark_long_except_sample
from tests.support.shell.health_report import read_health_report
from tests.support.shell.payload import Payload

BEFORE_REBOOT = ("--before-reboot", "--accept-downtime")
# Each fault is a command, the check that must fail, and a part of its message.
FAULTS = {
    "syntax error": (f"echo '[crio.runtime' > {SITE_CONFIG}", "cri", "unable to decode"),
    "missing monitor": ("rm /opt/crio/conmon", "cri", "/opt/crio/conmon"),
    "hanging daemon": ("echo hangs > /var/stub/crio-status", "runtime", "timed out"),
    "unknown default runtime": (f"""echo 'default_runtime = "kata"' > {SITE_CONFIG}""", "cri", "no runtime entry"),
    "missing runtime": ("rm /opt/crio/crun", "cri", "runtime_path"),
    "empty runtime": (": > /opt/crio/crun", "cri", "/opt/crio/crun"),
    "missing pinns": ("rm /usr/local/sbin/pinns", "cri", "pinns"),
    "stale socket": ("echo refuses > /var/stub/crio-status", "runtime", "does not respond"),
    "moved store": (
        f"""echo 2020-01-01 > /var/stub/runtime-started; echo 'root = "/tmp"' > {SITE_CONFIG}""",
        "cri",
        "has changed since crio.service started",
    ),
    "damaged layer": ("echo 'etcd: executable file not found' > /var/stub/refuse-container", "containers", "not found"),
}


@pytest.fixture
def payload(host, cri_o):
    host.path(SITE_CONFIG).parent.mkdir(parents=True)
    return Payload(conf={"RUNTIME_ENDPOINT": cri_o})


def read_preflight(host, payload):
    return {check["name"]: check for check in json.loads(host.install(payload, "preflight", "--json").stdout)["checks"]}


@pytest.mark.parametrize("fault", mark_long_except_sample(FAULTS, 3))
def test_host_is_not_ready_to_reboot_if_cri_o_would_not_start_etcd_again(host, payload, fault):
    command, check, text = FAULTS[fault]
    host.ensure_installed(payload)
    assert host.execute("/bin/sh", "-c", command).returncode == 0
    report = read_health_report(host, *BEFORE_REBOOT)
    assert (report.exit_code, report.problems) == (14, {check: "failed"}), report.messages
    assert text in report.messages[check]
    assert "Put the binary" not in "".join(report.messages.values())


def test_intact_cri_o_passes_even_without_an_oci_runtime_that_is_not_the_default(host, payload):
    host.path("/opt/crio/runc").unlink()
    checks = read_preflight(host, payload)
    for name in ("runtime", "cri", "cgroup-driver", "images", "sandbox-image"):
        assert (checks[name]["verdict"], checks[name]["state"]) == ("ok", "checked"), checks[name]
    assert "--root" not in host.read_stub("podman-calls")


@LONG
def test_cri_o_without_a_status_command_is_not_said_to_respond(host, payload):
    host.set_stub("crio-version", "1.27.4")
    assert read_preflight(host, payload)["runtime"]["state"] == "not-checked"


def test_every_podman_call_uses_the_image_store_of_cri_o(host, payload):
    host.path("/var/lib/images").mkdir()
    host.write(SITE_CONFIG, '[crio]\nroot = "/var/lib/images"\n')
    host.expect_exit(0, payload)
    options = (
        "--root=/var/lib/images --runroot=/run/containers/storage --storage-driver=overlay "
        "--storage-opt=overlay.mountopt=nodev "
    )
    calls = host.read_stub("podman-calls").splitlines()
    assert any(call.startswith(f"{options}images ") for call in calls)
    assert any(call.startswith(f"{options}--runtime=/opt/crio/crun run ") for call in calls)
    assert [call for call in calls if not call.startswith(options)] == []


def test_first_remedy_for_a_missing_sandbox_image_uses_the_one_on_the_host(host, payload):
    host.write("/etc/crio/crio.conf.d/10-crio.conf", 'pause_image = "registry.k8s.io/pause:3.10.1"\n')
    check = read_preflight(host, payload)["sandbox-image"]
    assert check["verdict"] == "failed"
    command = check["hint"].splitlines()[0].partition("run: ")[2]
    host.execute("/bin/bash", "-c", f"systemctl() {{ :; }}; {command}")
    assert read_preflight(host, payload)["sandbox-image"]["verdict"] == "ok"


@LONG
def test_first_remedy_for_a_missing_etcd_image_names_the_one_on_the_host(host):
    host.set_stub("images", "registry.example/k8s/etcd:3.5.21-0\nregistry.k8s.io/pause:3.10\n")
    lines = read_preflight(host, Payload())["images"]["hint"].splitlines()
    assert lines[1:3] == ["  imageRepository: registry.example/k8s", '  imageTag: "3.5.21-0"']


@pytest.mark.usefixtures("cri_o")
def test_preflight_gives_the_line_that_selects_the_runtime_of_the_host(host):
    host.path("/run/containerd/containerd.sock").unlink()
    host.path("/var/run").symlink_to("../run")
    line = f'kubelet: {{containerRuntimeEndpoint: "{ENDPOINT.replace("/run/", "/var/run/")}"}}'
    assert line in read_preflight(host, Payload())["runtime"]["hint"].splitlines()
