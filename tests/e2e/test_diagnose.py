"""Every failure, recovered on real hosts after one diagnosis by an operator who only executes the printed steps.

The tests share one site for as long as each leaves it intact. Run pytest with -s to see the steps and the visits.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

import pytest

from tests.e2e.rig.session import at_once
from tests.support import company_pki, enrollment, fault_injection
from tests.support.e2e.diagnosed_site import ETCDCTL, MEMBERS, STATE_DIR, STOP_ETCD, DiagnosedSite
from tests.support.e2e.fault_recovery import kill_installer
from tests.support.e2e.running_cluster import HEALTH, wait_until
from tests.support.e2e.site_preparation import lengthen_raft_log

long = pytest.mark.long("the model in tests/unit/test_recovery_model.py covers the plan, and a restore runs daily")
SECONDS_TO_EXPIRY = 150  # Must cover a build and its installation on all hosts, on a busy machine.


@pytest.fixture(scope="module")
def intact_sites() -> list[DiagnosedSite]:
    return []


@pytest.fixture
def site(intact_sites, session, binaries, tmp_path_factory) -> Iterator[DiagnosedSite]:
    """Provide the site of the previous test, or a new one if that test failed or removed members."""
    if intact_sites:
        site = intact_sites.pop()
    else:
        session.discard(session.hosts)
        site = DiagnosedSite.create(tmp_path_factory.mktemp("site"), session, binaries)
    site.has_recovered = False
    yield site
    if site.has_recovered and len(site.spec["hosts"]) == len(MEMBERS):
        intact_sites.append(site)


def reinstall(site: DiagnosedSite, name: str) -> None:
    """Reinstall a member's system, and keep its data disk."""
    site.on(name, STOP_ETCD)
    put_back = site.copy_files(name, "var/lib/etcd")
    site.wipe(name)
    put_back(name)


def keep_first_member(site: DiagnosedSite) -> None:
    site.edit(hosts=site.spec["hosts"][:1])
    change = site.build()
    for name in ("db2", "db3", "db1", "cp1"):
        site.apply_change(name, change)
    site.remove_machine("db2")
    site.remove_machine("db3")


def move(site: DiagnosedSite, *names: str) -> None:
    """Cut the power of these members, and boot them with other addresses."""
    machines = [site.machines[name] for name in names]
    at_once([machine.power_off for machine in machines])
    for machine in machines:
        last_byte = int(machine.spec.addresses[0].removesuffix("/24").rpartition(".")[2])
        machine.spec = replace(machine.spec, addresses=(f"10.0.0.{last_byte + 10}/24",))
    at_once([machine.boot for machine in machines])


@contextmanager
def expiring(site: DiagnosedSite, command: str, *arguments: str) -> Iterator[None]:
    """Install certificates that expire soon. Then, in the block, let them expire and restart the members."""
    expiry = int(time.time()) + SECONDS_TO_EXPIRY
    change = site.build(*command.split(), "--new", "--source-date", SOURCE_DATE_EPOCH=str(expiry - 48 * 3600))
    at_once([partial(site.apply_change, name, change, *arguments) for name in MEMBERS])
    site.apply_change("cp1", change)
    time.sleep(max(0, expiry + 2 - time.time()))
    site.on_members(f"{STOP_ETCD}; systemctl start kubelet")
    yield


def test_majority_lost_on_a_site_without_a_control_plane(intact_sites, session, binaries, tmp_path):
    intact_sites.clear()
    session.discard(session.hosts)
    site = DiagnosedSite.create(tmp_path, session, binaries, has_control_plane=False)
    with site.recovering("restore"):
        at_once([partial(site.wipe, name) for name in ("db2", "db3")])


@long
def test_new_machine_lost_as_a_learner(intact_sites, session, binaries, tmp_path):
    intact_sites.clear()
    session.discard(session.hosts)
    site = DiagnosedSite.create(tmp_path, session, binaries, has_control_plane=False)
    members, address = site.spec["hosts"], "10.0.0.44"
    with site.recovering("repair", "--lost db4"):
        site.edit(hosts=[*members, {"name": "db4", "address": address}])
        enrollment.write_enrollment(tmp_path, "db4", enrollment.generate_keys("db4"), cluster="shop")
        site.type("bundlegen enroll cluster.yaml db4.enroll.json")
        site.build()
        # etcd accepts a member only after it has been connected to all others for five seconds.
        add = f"{ETCDCTL} member add db4 --learner --peer-urls https://{address}:2380"
        site.on("db1", f"{add} || {{ sleep 6; {add}; }}")
        site.edit(hosts=members)
    assert address not in site.on("db1", f"{ETCDCTL} member list")


@long
def test_reinstalled_member_returns_with_its_data_although_the_downloads_are_lost(site):
    downloads = site.directory / "downloads"
    with site.recovering("repair"):
        reinstall(site, "db2")
        downloads.rename(site.directory / "lost")
    (site.directory / "lost").rename(downloads)


@long
def test_majority_lost(site):
    with site.recovering("restore"):
        at_once([partial(site.wipe, name) for name in ("db2", "db3")])


@long
def test_one_host_lost(site):
    address = site.spec["hosts"][2]["address"]
    with site.recovering("replace", "--lost db3", by_hand=lambda _: site.add_machine("db3", address)):
        site.remove_machine("db3")


@long
def test_one_host_at_a_new_address(site):
    with site.recovering("replace"):
        move(site, "db2")


@long
def test_all_hosts_at_new_addresses(site):
    with site.recovering("restore"):
        move(site, *MEMBERS)


@long
def test_all_members_uninstalled(site):
    with site.recovering("repair"):
        site.on_members(STOP_ETCD)
        site.on_members(f"bash {STATE_DIR}/bundle/install.sh uninstall --yes")


@long
def test_all_members_stopped_and_unable_to_start(site):
    with site.recovering("repair"):
        site.on_members(STOP_ETCD)
        site.on("db1", "rm /opt/bundlegen/bin/kubelet")
        site.on("db2", "rm /etc/kubernetes/manifests/etcd.yaml")
        site.on("db3", "sed -i 's/- --name=/- --nmae=/' /etc/kubernetes/manifests/etcd.yaml; systemctl start kubelet")


@long
def test_diverged_data(site):
    # Before its first Raft snapshot, a starting etcd knows no peers to compare its data with.
    lengthen_raft_log(site.session, site.machines["db3"], f"https://{site.machines['db3'].address}:2379")
    with site.recovering("replace", "--accept-loss"):
        site.on("db3", f"{ETCDCTL} put order the-correct-value && sleep 1; {STOP_ETCD}")
        site.on("db3", "sed -i s/the-correct-value/a-different-value/g /var/lib/etcd/member/snap/db")
        site.on("db3", "chown etcd: /var/lib/etcd/member/snap/db; systemctl start kubelet")
        wait_until(lambda: "data inconsistency" in site.on("db3", HEALTH, (0, 14)))


@long
def test_cloned_member(site):
    with site.recovering("repair"):
        paths = "etc/bundlegen etc/kubernetes etc/systemd/system opt usr/local var/lib/bundlegen var/lib/etcd"
        put_copy = site.copy_files("db2", paths)
        site.add_machine("clone", "10.0.0.99")
        put_copy("clone")
    site.remove_machine("clone")


@long
def test_change_ran_on_one_host_and_was_interrupted_on_another(site):
    with site.recovering("repair"):
        site.edit(etcd={"extraArgs": {"quota-backend-bytes": str(64 << 20)}})
        change = site.build()
        site.apply_change("db1", change)
        site.copy_change("db2", change)
        run = fault_injection.run_with_fault(site.machines["db2"], ["sh", "/root/db2.run"], "etcd.yaml", kill_installer)
        assert run.fault_injected, run.output


@long
def test_full_database(site):
    with site.recovering("repair"):
        site.edit(etcd={"extraArgs": {"quota-backend-bytes": str(64 << 20)}})
        change = site.build()
        for name in MEMBERS:
            if (site.directory / f"out/shop/{change}/{name}.run").exists():
                site.apply_change(name, change)
        fill = f"for _ in $(seq 100); do head -c 1000000 /dev/urandom | base64 | {ETCDCTL} put large || exit 0; done"
        assert "database space exceeded" in site.on("db1", fill)


@long
def test_restore_built_before_the_new_machines_enrolled(site):
    with site.recovering("restore"):
        at_once([partial(site.wipe, name) for name in ("db2", "db3")])
        site.on("db1", f"rm -f early.db; bash {STATE_DIR}/bundle/install.sh snapshot --output /root/early.db")
        shutil.copy(site.machines["db1"].path("/root/early.db"), site.directory)
        change = site.build("restore", "--snapshot", "early.db", "--thin")
        site.apply_change("db1", change, "stop")
        site.apply_change("db1", change)


@long
def test_certificates_expired_while_the_ca_was_renewed_for_the_same_key(site):
    with site.recovering("repair"), expiring(site, "renew"):
        site.renew_ca()


@long
def test_ca_expired(site):
    with site.recovering("repair", by_hand=lambda _: site.renew_ca()):
        site.renew_ca(days=(SECONDS_TO_EXPIRY + 5) / 86400)
        with expiring(site, "rotate-ca --now", "--accept-downtime"):
            time.sleep(5)


@long
def test_store_outdated(site):
    backup = shutil.copytree(site.directory / "pki", site.directory / "backup")
    with site.recovering("repair"):
        site.apply_change("db1", site.build("renew", "db1", "--new"))
        shutil.rmtree(site.directory / "pki")
        backup.rename(site.directory / "pki")


@long
def test_store_lost_restarts_no_member(site):
    pids = [site.on(name, "pgrep -x etcd") for name in MEMBERS]
    with site.recovering("repair"):
        shutil.rmtree(site.directory / "pki")
    assert [site.on(name, "pgrep -x etcd") for name in MEMBERS] == pids


@long
def test_store_lost_while_the_ca_was_renewed_for_the_same_key(site):
    with site.recovering("repair"):
        shutil.rmtree(site.directory / "pki")
        site.renew_ca()


@long
def test_passphrase_lost(site):
    with site.recovering("repair", "--lost-passphrase", by_hand=lambda _: site.export_ca()):
        company_pki.write_private_file(site.directory / "passphrase", "a new passphrase\n")


@long
def test_control_plane_reinstalled(site):
    put_back = site.copy_files("cp1", "/etc/kubernetes/pki/{ca.*,front-proxy-ca.*,sa.*}")
    with site.recovering("repair", by_hand=lambda _: put_back("cp1")):
        site.wipe("cp1")


@long
def test_only_member_reinstalled(site):
    keep_first_member(site)
    with site.recovering("repair"):
        reinstall(site, "db1")


@long
def test_only_member_serves_from_a_replaced_database(site):
    keep_first_member(site)
    with site.recovering("restore"):
        site.on("db1", "cd /var/lib/etcd/member/snap && cp -p db db.copy && mv db.copy db")
        lengthen_raft_log(site.session, site.machines["db1"], f"https://{site.machines['db1'].address}:2379")
        site.on("db1", f"{ETCDCTL} put late-write kept")
        site.follow_diagnosis(site.diagnose())
    assert site.on("db1", f"{ETCDCTL} get late-write --print-value-only").strip() == "kept"
