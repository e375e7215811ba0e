"""README.md and docs/air-gap.md prepare a host, with a network and without: their commands are typed as printed."""

import json

from tests.support.manual import read_code_blocks
from tests.support.shell.payload import Payload
from tests.support.shell.preflight_cases import enable_swap

# What counts of what `containerd config default` prints in Debian 12 (1.6.20).
DEFAULT = """version = 2
disabled_plugins = []
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "registry.k8s.io/pause:3.6"
  [plugins."io.containerd.grpc.v1.cri".containerd]
    default_runtime_name = "runc"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
      SystemdCgroup = false
"""
# Those that need a network, or would change this machine.
STAND_INS = {
    "apt-get": "",
    "curl": "echo key",
    "gpg": 'cat > "${@: -1}"',
    "swapoff": "echo Filename Type Size Used Priority > /var/stub/swaps",
}


def objections(host):
    report = json.loads(host.install(Payload(mode="kubeadm"), "preflight", "--json").stdout)
    return {check["name"] for check in report["checks"] if check["verdict"] == "failed"}


def test_a_new_host_is_ready_after_the_printed_commands(host):
    (printed,) = (block.text for block in read_code_blocks("README.md") if block.kind == "sh online")
    for name, text in STAND_INS.items():
        host.write(f"/usr/local/sbin/{name}", f"#!/bin/bash\n{text}\n").chmod(0o755)
    for name in ("keyrings", "sources.list.d"):
        host.path(f"/etc/apt/{name}").mkdir(parents=True)
    host.write("/etc/containerd/config.toml", DEFAULT)
    host.set_stub("containerd-default", DEFAULT)
    host.set_stub("images", "")
    enable_swap(host, None)
    assert objections(host) == {"cgroup-driver", "images", "sandbox-image", "swap"}
    done = host.execute("/bin/bash", "-euc", printed, env={"PATH": "/usr/local/sbin:/usr/bin:/bin"})
    assert done.returncode == 0, done.stderr
    assert objections(host) == set()


def test_packages_are_carried_to_a_host_without_a_network(host):
    """apt itself is as strict: it makes no folder for what it fetches, and names no file that is missing."""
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
    fetching, installing, _ = (
        block.text for block in read_code_blocks("air-gap.md") if block.kind in ("sh online", "sh host")
    )
    env = {"PATH": "/usr/local/sbin:/usr/bin:/bin"}
    done = host.execute("/bin/bash", "-euc", f"cd /media\n{fetching}\n{installing}", env=env)
    assert done.returncode == 0, done.stderr
