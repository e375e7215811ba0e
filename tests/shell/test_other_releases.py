"""A host that has run the bundles of other releases."""

import hashlib
import json
import re
from pathlib import Path

import pytest

from tests.older import OldRelease
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen
from tests.support.frozen import FROZEN_RELEASES, thaw_site
from tests.support.operator import Operator
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, renew_payload, restore_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.payload import CLUSTER_STATE_DIR

SANDBOX_FIELDS = {
    "kubernetesVersion": "v1.31.4",
    "etcd": {"imageTag": "3.5.15-0"},
    "manifest": "rendered",
    "kubelet": {"binary": "/usr/local/sbin/kubelet"},
}
REFUSED_STORE = 4


@pytest.mark.parametrize(
    "version", [pytest.param(version, marks=() if version == "0.1.0" else LONG) for version in FROZEN_RELEASES]
)
def test_host_of_a_release_is_renewed_rolled_back_and_uninstalled(host, tmp_path, version):
    site = thaw_site(version, "plain", tmp_path)
    operator = Operator(site, [host])
    host.path("/var/run").symlink_to("/run")
    # Unlike the earlier releases, 0.11 does not default to kubeadm's etcd.
    host.set_stub("images", host.read_stub("images") + "registry.k8s.io/etcd:3.6.17-0\n")
    certificate, key = (host.path(f"/etc/kubernetes/pki/etcd/server.{suffix}") for suffix in ("crt", "key"))
    operator.run_bundle("create")
    if (site / "out/prod/2-renew").exists():
        operator.run_bundle("2-renew")
    original = certificate.read_bytes(), key.read_bytes()
    renewal = Path(json.loads(run_bundlegen(site, "renew", "cluster.yaml", "--json").stdout)["folder"]).name

    checks = json.loads(operator.run_bundle(renewal, "preflight", "--json").stdout)["checks"]
    assert {check["verdict"] for check in checks if check["name"] in ("edits", "history")} == {"ok"}
    operator.run_bundle(renewal)
    assert (certificate.read_bytes(), key.read_bytes()) != original
    operator.run_bundle(renewal, "rollback")
    assert (certificate.read_bytes(), key.read_bytes()) == original
    assert host.is_listening("10.0.0.6", 2379)

    # This version's installer must also undo the journals that the release has written.
    operator.run_bundle(renewal, "uninstall")
    assert not host.is_listening("10.0.0.6", 2379)
    assert not host.path("/etc/kubernetes/pki/etcd").exists()
    assert list(host.path("/var/lib").glob("etcd*/**/snap"))


def test_latest_release_and_this_version_take_turns_on_a_host(host, tmp_path):
    release, site = OldRelease(tmp_path / "release"), tmp_path / "site"
    site.mkdir()
    write_spec(site, make_spec_data(1, **SANDBOX_FIELDS))
    operator = Operator(site, [host])
    host.path("/var/run").symlink_to("/run")
    for snapshot in (site / "night.db", host.path("/media/night.db")):
        snapshot.write_bytes(VALID_SNAPSHOT)

    restore = ["restore", "cluster.yaml", "--snapshot", "night.db"]
    release.run(["build", "cluster.yaml"], site)
    release.run(restore, site)
    assert run_cli_in_process(site, "renew", "cluster.yaml").returncode == 0
    attempts = release.run_all([(site, ["renew", "cluster.yaml", "--new"]), (site, [*restore, "--new"])])
    assert [attempt.returncode for attempt in attempts] == [REFUSED_STORE] * 2

    # The bundles that the earlier release has already built work before this one's, and after its rollback.
    operator.run_bundle("create")
    operator.run_bundle("2-restore", "stop")
    operator.run_bundle("2-restore")
    operator.run_bundle("3-renew")
    operator.run_bundle("3-renew", "rollback")
    operator.run_bundle("2-restore", "rollback")
    operator.run_bundle("2-restore", "stop")
    operator.run_bundle("2-restore")
    operator.run_bundle("3-renew")
    assert host.is_listening("10.0.0.6", 2379)


def test_bundle_refuses_before_it_stops_a_host_that_has_a_file_of_a_later_release(three):
    later_file = three.write("/etc/systemd/system/later.slice")
    with three.path(f"{CLUSTER_STATE_DIR}/bundle/MANIFEST").open("a") as manifest:
        manifest.write(f"0644 root:root {hashlib.sha256().hexdigest()} /etc/systemd/system/later.slice\n")
    conf = three.path(f"{CLUSTER_STATE_DIR}/bundle/bundle.conf")
    conf.write_text(re.sub(r"BUNDLEGEN_VERSION=.*", "BUNDLEGEN_VERSION='0.100.0'", conf.read_text()))
    assert three.expect_refusal(restore_payload(VALID_SNAPSHOT), "stop") == {"release"}
    three.expect_exit(0, renew_payload(members=THREE_MEMBERS), "--ignore", "release", "--ignore", "edits")
    assert later_file.exists()
