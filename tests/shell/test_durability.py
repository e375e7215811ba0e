"""What other programs write for the installer reaches the disk before it counts as done."""

import pytest

from tests.support.shell.payload import Payload

ETCD = "registry.k8s.io/etcd:3.5.15-0"
PAUSE = "registry.k8s.io/pause:3.10"
FLUSH_STORE = "sync -f -- /var/stub"
EXPIRING = "2026-12-25T00:00:00Z containerd.io/gc.expire=2026-12-26T00:00:00Z"

# Like the sync of uutils, this one flushes nothing if an operand is missing. It logs the flushes that it performs.
LOGGING_SYNC = """#!/bin/bash
for path; do [[ $path == -* || -e $path ]] || exit 1; done
[[ ! -e /var/stub/fail-flush || $* != '-f -- /var/stub' ]] || exit 1
echo "sync $*" >> /var/stub/flushes
"""


def make_payload(host, **conf):
    host.set_stub("images", f"{PAUSE}\n")
    payload = Payload(conf=conf)
    payload.add_image("images/etcd.tar", ETCD)
    return payload


def cut_power_before_flush(host, directory):
    assert host.run_with_fault(directory, at=FLUSH_STORE).fault_injected
    assert ETCD in host.read_stub("images")


def list_import_marks(host):
    return list(host.path("/var/lib/bundlegen").glob("*/importing"))


def test_unflushed_import_is_removed_with_its_lease_and_done_again(host):
    directory = host.unpack(make_payload(host))
    host.set_stub("leases", f"earlier {EXPIRING}\n")
    cut_power_before_flush(host, directory)
    host.set_stub("leases", f"earlier {EXPIRING}\nimport {EXPIRING}\ncontainer 2026-12-25T00:00:00Z\n")
    host.set_stub("on-import", "cp /var/stub/images /var/stub/images-at-import\n")
    result = host.run(directory)
    assert result.returncode == 0, result.stderr
    assert host.read_stub("images-at-import").split() == [PAUSE]
    assert [line.split()[0] for line in host.read_stub("leases").splitlines()] == ["earlier", "container"]
    assert list_import_marks(host) == []


@pytest.mark.long("the same behavior is tested with containerd")
def test_unflushed_import_is_done_again_with_cri_o(host, cri_o):
    directory = host.unpack(make_payload(host, RUNTIME_ENDPOINT=cri_o))
    cut_power_before_flush(host, directory)
    assert host.run(directory).returncode == 0
    assert host.read_stub("imported").split() == [ETCD, ETCD]


@pytest.mark.long("the same recovery is tested for a first install")
def test_unflushed_repair_of_an_installed_bundle_is_done_again(host):
    directory = host.unpack(make_payload(host))
    assert host.run(directory).returncode == 0
    host.set_stub("images", f"{PAUSE}\n")
    cut_power_before_flush(host, directory)
    assert host.run(directory).returncode == 0
    assert host.read_stub("imported").split() == [ETCD] * 3


@pytest.mark.long("flushes rarely fail")
def test_failed_flush_rolls_back_the_import(host):
    host.write("/usr/local/sbin/sync", LOGGING_SYNC).chmod(0o755)
    host.set_stub("fail-flush", "")
    host.expect_exit(13, make_payload(host))
    assert (host.read_stub("images").split(), list_import_marks(host)) == ([PAUSE], [])


@pytest.mark.long("it matters only after a power cut")
def test_unit_links_moved_data_and_restored_files_are_flushed(host):
    host.write("/usr/local/sbin/sync", LOGGING_SYNC).chmod(0o755)
    payload = Payload()
    host.expect_exit(0, payload)
    assert "sync -f -- /etc/systemd/system\n" in host.read_stub("flushes")
    host.set_stub("flushes", "")
    host.expect_exit(0, payload, "rollback", "--yes")
    assert "sync -- /var/lib/ /var/lib/\n" in host.read_stub("flushes")
    assert "sync -f -- /etc /usr /var/lib" in host.read_stub("flushes")
