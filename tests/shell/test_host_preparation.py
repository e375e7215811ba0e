"""The manual's script that prepares a host from packages."""

import configparser
import json
import re

import pytest
import yaml

from bundlegen.kubernetes import NEWEST_MINOR, RELEASES_BY_MINOR
from bundlegen.spec.starter import ETCD_TAG, KUBERNETES_VERSION
from tests.support.manual import read_code_blocks, read_example
from tests.support.shell.payload import Payload
from tests.support.shell.preflight_cases import enable_swap

SCRIPT = read_example("prepare-host.sh")
DOCUMENTED_MINOR = int(KUBERNETES_VERSION.split(".")[1])
# The relevant part of the output of `containerd config default` on Debian 12 (containerd 1.6.20).
DEFAULT_CONTAINERD_CONFIG = """version = 2
disabled_plugins = []
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "registry.k8s.io/pause:3.6"
  [plugins."io.containerd.grpc.v1.cri".containerd]
    default_runtime_name = "runc"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
      SystemdCgroup = false
"""
# Stubs for the commands that need a network or would change the machine that runs the tests.
STUB_COMMANDS = {
    "apt-get": "",
    "apt-mark": 'echo "$*" > /var/stub/marked',
    "curl": "echo key",
    "gpg": 'cat > "${@: -1}"',
    "swapoff": "echo Filename Type Size Used Priority > /var/stub/swaps",
}


def run_script(host, arguments, script=SCRIPT):
    host.write("/media/prepare-host.sh", script)
    command = f"cd /media && bash prepare-host.sh {arguments}"
    result = host.execute("/bin/bash", "-c", command, env={"PATH": "/tmp/bin:/usr/local/sbin:/usr/bin:/bin"})
    assert result.returncode == 0, result.stderr


def install_stubs(host, stubs):
    """Put stubs into /tmp/bin, where the installer does not find them, and create the directories of the packages."""
    for name, text in (STUB_COMMANDS | stubs).items():
        host.write(f"/tmp/bin/{name}", f"#!/bin/bash\n{text}\n").chmod(0o755)
    for name in ("apt/keyrings", "apt/sources.list.d", "yum.repos.d", "crio/crio.conf.d", "containerd"):
        host.path(f"/etc/{name}").mkdir(parents=True, exist_ok=True)


def failed_checks(host):
    conf = {"ETCD_IMAGE": f"registry.k8s.io/etcd:{ETCD_TAG}", "ETCD_IMAGE_EXACT": "yes"}
    report = json.loads(host.install(Payload(mode="kubeadm", conf=conf), "preflight", "--json").stdout)
    return {check["name"] for check in report["checks"] if check["verdict"] == "failed"}


def test_new_host_passes_preflight_after_the_documented_commands(host):
    # The sandbox has an older Kubernetes version than the script, so substitute its pause image.
    script = SCRIPT.replace(f"pause:{RELEASES_BY_MINOR[DOCUMENTED_MINOR].pause_tag}\n", "pause:3.10\n")
    install_stubs(host, {})
    host.write("/etc/containerd/config.toml", DEFAULT_CONTAINERD_CONFIG)
    host.set_stub("containerd-default", DEFAULT_CONTAINERD_CONFIG)
    host.set_stub("images", "")
    enable_swap(host, None)
    assert failed_checks(host) == {"cgroup-driver", "images", "sandbox-image", "swap"}
    run_script(host, "debian containerd", script)
    assert failed_checks(host) == set()
    assert host.read_stub("marked") == "hold containerd kubelet kubeadm\n"


@pytest.mark.parametrize("family", ["debian", "rhel"])
def test_cri_o_host_passes_preflight_after_the_documented_steps(host, cri_o, family):
    install_stubs(
        host, dict.fromkeys(("dnf", "firewall-cmd", "systemctl"), "") | {"podman": 'echo "$2" >> /var/stub/images'}
    )
    host.path("/run/containerd/containerd.sock").unlink()
    host.path("/var/run").symlink_to("../run")
    host.set_stub("images", "")
    enable_swap(host, None)
    run_script(host, f"{family} cri-o")
    (fragment,) = (block.text for block in read_code_blocks("requirements.md") if block.kind == "yaml")
    conf = {
        "RUNTIME_ENDPOINT": yaml.safe_load(fragment)["kubelet"]["containerRuntimeEndpoint"],
        "ETCD_IMAGE": f"registry.k8s.io/etcd:{ETCD_TAG}",
        "ETCD_IMAGE_EXACT": "yes",
    }
    output = host.expect_exit(0, Payload(conf=conf), "preflight")
    assert f"has registry.k8s.io/pause:{RELEASES_BY_MINOR[DOCUMENTED_MINOR].pause_tag}\n" in output
    assert "Not checked" not in output


def test_signing_key_always_comes_from_the_newest_repository():
    """When the key was last extended, the repositories without new releases kept the expired copy."""
    assert re.findall(r"^readonly KEY_URL=.*/v1\.(\d+)$", SCRIPT, re.MULTILINE) == [str(NEWEST_MINOR)]


def test_distribution_commands_replace_the_key_and_add_the_rpm_repository(host):
    install_stubs(host, dict.fromkeys(("dnf", "firewall-cmd", "systemctl"), 'echo "${0##*/} $*" >> /var/stub/calls'))
    host.set_stub("containerd-default", DEFAULT_CONTAINERD_CONFIG)
    key = host.write("/etc/apt/keyrings/kubernetes.gpg", "expired")
    run_script(host, "debian containerd")
    assert key.read_text() == "key\n"
    run_script(host, "rhel containerd")
    repositories = configparser.ConfigParser()
    repositories.read(host.path("/etc/yum.repos.d/kubernetes.repo"))
    assert repositories["kubernetes"]["baseurl"].endswith(f"/v1.{DOCUMENTED_MINOR}/rpm/")
    assert "--disableexcludes=kubernetes kubelet kubeadm\n" in host.read_stub("calls")


def test_air_gap_commands_download_and_install_packages(host):
    """Like apt, the stub does not create the download directory, and fails if a package file is missing."""
    apt_get = """for word; do
      case "$word" in
        Dir::Cache::archives=*) cd "${word#*=}/partial" && touch ../kubelet.deb ../kubeadm.deb || exit ;;
        ./*) test -f "$word" || exit ;;
      esac
    done"""
    install_stubs(host, {"apt-get": apt_get, "ctr": "exit 1"})
    host.set_stub("containerd-default", DEFAULT_CONTAINERD_CONFIG)
    run_script(host, "debian containerd download")
    assert not host.path("/var/stub/marked").exists()
    run_script(host, "debian containerd offline")
    assert host.read_stub("marked") == "hold containerd kubelet kubeadm\n"
