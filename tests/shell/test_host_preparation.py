"""Host preparation commands from docs/getting-started.md and docs/air-gap.md, run exactly as printed."""

import json

from bundlegen.kubernetes import RELEASES_BY_MINOR
from bundlegen.spec.starter import KUBERNETES_VERSION
from tests.support.manual import read_code_blocks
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
    "curl": "echo key",
    "gpg": 'cat > "${@: -1}"',
    "swapoff": "echo Filename Type Size Used Priority > /var/stub/swaps",
}


def failed_checks(host):
    report = json.loads(host.install(Payload(mode="kubeadm"), "preflight", "--json").stdout)
    return {check["name"] for check in report["checks"] if check["verdict"] == "failed"}


def test_new_host_passes_preflight_after_the_documented_commands(host):
    printed = "".join(block.text for block in read_code_blocks("getting-started.md") if block.kind == "sh online")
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
    download, install, _ = (
        block.text for block in read_code_blocks("air-gap.md") if block.kind in ("sh online", "sh host")
    )
    env = {"PATH": "/usr/local/sbin:/usr/bin:/bin"}
    result = host.execute("/bin/bash", "-euc", f"cd /media\n{download}\n{install}", env=env)
    assert result.returncode == 0, result.stderr
