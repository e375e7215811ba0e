"""Host preparation commands from the manual, run exactly as printed."""

import configparser
import json
import re

import pytest
import yaml

from bundlegen.kubernetes import NEWEST_MINOR, RELEASES_BY_MINOR
from bundlegen.spec.starter import ETCD_TAG, KUBERNETES_VERSION
from tests.support.manual import PAGES, read_code_blocks
from tests.support.parametrization import LONG
from tests.support.shell.payload import Payload
from tests.support.shell.preflight_cases import enable_swap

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


def read_online_blocks(section):
    return [block.text for block in read_code_blocks("requirements.md", section) if block.kind == "sh online"]


def failed_checks(host):
    report = json.loads(host.install(Payload(mode="kubeadm"), "preflight", "--json").stdout)
    return {check["name"] for check in report["checks"] if check["verdict"] == "failed"}


def test_new_host_passes_preflight_after_the_documented_commands(host):
    printed = "".join(read_online_blocks("Debian and Ubuntu"))
    # The sandbox has an older Kubernetes version than the page, so substitute its pause image as the page instructs.
    printed = printed.replace(f"pause:{RELEASES_BY_MINOR[DOCUMENTED_MINOR].pause_tag}/", "pause:3.10/")
    for name, text in STUB_COMMANDS.items():
        host.write(f"/usr/local/sbin/{name}", f"#!/bin/bash\n{text}\n").chmod(0o755)
    for name in ("keyrings", "sources.list.d"):
        host.path(f"/etc/apt/{name}").mkdir(parents=True)
    host.write("/etc/containerd/config.toml", DEFAULT_CONTAINERD_CONFIG)
    host.set_stub("containerd-default", DEFAULT_CONTAINERD_CONFIG)
    host.set_stub("images", "")
    enable_swap(host, None)
    assert failed_checks(host) == {"cgroup-driver", "images", "sandbox-image", "swap"}
    result = host.execute("/bin/bash", "-euc", printed, env={"PATH": "/usr/local/sbin:/usr/bin:/bin"})
    assert result.returncode == 0, result.stderr
    assert failed_checks(host) == set()
    assert host.read_stub("marked") == "hold containerd kubelet kubeadm\n"
    assert f"registry.k8s.io/etcd:{ETCD_TAG}" in host.read_stub("images").split()


@pytest.mark.parametrize("family", ["Debian", pytest.param("RHEL", marks=LONG)])
def test_cri_o_host_passes_preflight_after_the_documented_steps(host, cri_o, family):
    stubs = STUB_COMMANDS | dict.fromkeys(("dnf", "firewall-cmd", "systemctl"), "")
    stubs["podman"] = 'echo "$2" >> /var/stub/images'
    for name, text in stubs.items():
        host.write(f"/tmp/bin/{name}", f"#!/bin/bash\n{text}\n").chmod(0o755)
    for name in ("apt/keyrings", "apt/sources.list.d", "yum.repos.d", "crio/crio.conf.d"):
        host.path(f"/etc/{name}").mkdir(parents=True)
    host.path("/run/containerd/containerd.sock").unlink()
    host.path("/var/run").symlink_to("../run")
    host.set_stub("images", "")
    enable_swap(host, None)
    debian, rhel, *others = read_online_blocks("CRI-O")
    printed = "".join([debian if family == "Debian" else rhel, *others])
    result = host.execute("/bin/bash", "-euc", printed, env={"PATH": "/tmp/bin:/usr/bin:/bin"})
    assert result.returncode == 0, result.stderr
    (fragment,) = (block.text for block in read_code_blocks("requirements.md", "CRI-O") if block.kind == "yaml")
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
    text = "".join(page.read_text() for page in PAGES.values())
    minors = re.findall(r"/v1\.(\d+)/(?:deb/Release|rpm/repodata/repomd\.xml)\.key", text)
    assert set(minors) == {str(NEWEST_MINOR)}


@pytest.mark.long("only stubs of dnf and firewalld are available")
def test_distribution_commands_replace_the_key_and_add_the_rpm_repository(host):
    logging_stubs = dict.fromkeys(("dnf", "firewall-cmd", "systemctl"), 'echo "${0##*/} $*" >> /var/stub/calls')
    for name, text in (STUB_COMMANDS | logging_stubs).items():
        host.write(f"/usr/local/sbin/{name}", f"#!/bin/bash\n{text}\n").chmod(0o755)
    key = host.write("/etc/apt/keyrings/kubernetes.gpg", "expired")
    host.path("/etc/apt/sources.list.d").mkdir()
    host.path("/etc/yum.repos.d").mkdir()
    printed = "".join(read_online_blocks("Debian and Ubuntu")[:1] + read_online_blocks("The RHEL family"))
    result = host.execute("/bin/bash", "-euc", printed, env={"PATH": "/usr/local/sbin:/usr/bin:/bin"})
    assert result.returncode == 0, result.stderr
    assert key.read_text() == "key\n"
    repositories = configparser.ConfigParser()
    repositories.read(host.path("/etc/yum.repos.d/kubernetes.repo"))
    assert repositories["kubernetes"]["baseurl"].endswith(f"/v1.{DOCUMENTED_MINOR}/rpm/")
    assert "--disableexcludes=kubernetes kubelet kubeadm\n" in host.read_stub("calls")


@pytest.mark.long("it checks commands of the manual against stubs")
def test_air_gap_commands_download_and_install_packages(host):
    """Like apt, the stub does not create the download directory, and fails if a package file is missing."""
    host.write(
        "/usr/local/sbin/apt-get",
        """#!/bin/bash
        for word; do
          case "$word" in
            Dir::Cache::archives=*) cd "${word#*=}/partial" && touch ../kubelet.deb ../kubeadm.deb || exit ;;
            ./*) test -f "$word" || exit ;;
          esac
        done
        """,
    ).chmod(0o755)
    host.write("/usr/local/sbin/apt-mark", "#!/bin/sh\n").chmod(0o755)
    download, install = read_online_blocks("Hosts without internet access")
    env = {"PATH": "/usr/local/sbin:/usr/bin:/bin"}
    result = host.execute("/bin/bash", "-euc", f"cd /media\n{download}\n{install}", env=env)
    assert result.returncode == 0, result.stderr
