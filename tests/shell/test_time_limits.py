"""External commands that hang or fail: kubelet, kubeadm, ctr, podman, and the sync of uutils."""

import json
import re

import pytest

from bundlegen.bundle import install_script
from tests.support.shell.payload import KUBELET_CONFIG, Payload

LONG = pytest.mark.long("such hosts are rare")

# The real timeout, with a limit of one second for the commands that are listed in /var/stub/hangs.
IMPATIENT_TIMEOUT = """#!/bin/bash
if [[ $1 == --foreground ]] && grep -qxF -- "${4##*/} $5" /var/stub/hangs; then
  echo "${4##*/} $5" >> /var/stub/hung
  exec /usr/bin/timeout "$1" "$2" 1 /usr/bin/sleep 600
fi
exec /usr/bin/timeout "$@"
"""
# Like uutils, this is one program for several tools.
MULTICALL = """#!/bin/bash
[[ ${0##*/} != sync ]] || echo "$1" >> /var/stub/sync-options
exec "/usr/bin/${0##*/}" "$@"
"""


def make_hang(host, command):
    host.write("/usr/local/sbin/timeout", IMPATIENT_TIMEOUT).chmod(0o755)
    host.set_stub("hangs", f"{command}\n")


@LONG
@pytest.mark.parametrize("command", ["kubelet --version", "kubeadm version"])
def test_hanging_version_command_is_retried_once_and_reported_as_a_timeout(host, command):
    make_hang(host, command)
    report = json.loads(host.install(Payload(mode="kubeadm"), "preflight", "--json").stdout)
    (failed,) = (check for check in report["checks"] if check["verdict"] == "failed")
    assert (failed["name"], "timed out twice" in str(failed)) == (command.split()[0], True)
    assert host.read_stub("hung") == f"{command}\n" * 2


@LONG
def test_hanging_manifest_generation_is_rolled_back(host):
    make_hang(host, "unshare --mount")
    assert "timed out after 120 seconds" in host.expect_exit(13, Payload(mode="kubeadm"))
    assert not host.path(KUBELET_CONFIG).exists()


@LONG
def test_every_ctr_call_of_an_install_has_a_time_limit(host):
    host.expect_exit(0, Payload())
    calls = [call for call in host.read_stub("ctr-calls").splitlines() if not call.endswith(" version")]
    assert len(calls) > 3
    assert [call for call in calls if not re.fullmatch(r"[1-9]\d*s", re.findall(r"--timeout (\S+)", call)[-1])] == []


def test_podman_is_called_without_a_time_limit_only_for_etcdctl():
    """All other calls go through run_podman, which also selects CRI-O's image store."""
    direct_call = re.compile(r"""(?:^ *|[|&] |\$\(|(?:timeout|_limit) \S+ )podman (\S+)""", re.MULTILINE)
    parts = install_script.load_script_parts()
    assert {(name, word) for name, text in parts.items() for word in direct_call.findall(text)} == {
        ("effects/etcd_tools.sh", '"${PODMAN_OPTIONS[@]}"'),
        ("facts/crio.sh", '"${PODMAN_OPTIONS[@]}"'),
    }


def test_single_files_are_flushed_only_through_flush_paths():
    parts = install_script.load_script_parts()
    assert [name for name, text in parts.items() if re.search(r"(?<![-\w])sync -- ", text)] == ["effects/flush.sh"]


@LONG
def test_sync_of_uutils_is_never_left_to_flush_all_file_systems(host):
    host.write("/usr/local/sbin/coreutils", MULTICALL).chmod(0o755)
    for name in ("sync", "uname"):
        host.path(f"/usr/local/sbin/{name}").symlink_to("coreutils")
    host.expect_exit(0, Payload())
    assert set(host.read_stub("sync-options").split()) == {"-f"}
