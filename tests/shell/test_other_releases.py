"""One host, and workstations with different releases. A release refuses the store, or its bundles work."""

import hashlib
import re
import shutil

import pytest

from tests.older import RELEASE_COMMITS, OldRelease
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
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
    "version",
    [pytest.param([*RELEASE_COMMITS][-2], marks=pytest.mark.long("the same for a release")), [*RELEASE_COMMITS][-1]],
)
def test_earlier_release_and_this_one_take_turns_on_a_host(host, tmp_path, version):
    release, site = OldRelease(tmp_path / "release", version), tmp_path / "site"
    site.mkdir()
    write_spec(site, make_spec_data(1, **SANDBOX_FIELDS))
    host.path("/var/run").symlink_to("/run")
    for snapshot in (site / "night.db", host.path("/media/night.db")):
        snapshot.write_bytes(VALID_SNAPSHOT)

    def run_bundle(change, *arguments):
        shutil.copy(site / f"out/prod/{change}/infra0.run", host.path("/media/infra0.run"))
        result = host.execute("/bin/sh", "/media/infra0.run", "--", *arguments)
        assert result.returncode == 0, result.stdout + result.stderr

    restore = ["restore", "cluster.yaml", "--snapshot", "night.db"]
    release.run(["build", "cluster.yaml"], site)
    release.run(restore, site)
    assert run_cli_in_process(site, "renew", "cluster.yaml").returncode == 0
    attempts = release.run_all([(site, ["renew", "cluster.yaml", "--new"]), (site, [*restore, "--new"])])
    assert [attempt.returncode for attempt in attempts] == [REFUSED_STORE] * 2

    # The bundles that the earlier release has already built work before this one's, and after its rollback.
    run_bundle("create")
    run_bundle("2-restore", "stop")
    run_bundle("2-restore")
    run_bundle("3-renew")
    run_bundle("3-renew", "rollback")
    run_bundle("2-restore", "rollback")
    run_bundle("2-restore", "stop")
    run_bundle("2-restore")
    run_bundle("3-renew")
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
