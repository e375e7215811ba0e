"""The faults of the recovery model, composed at random on real hosts under a writer.

The operator only executes what ``diagnose --json`` prints, and never deletes a report. Run pytest with -s to see the
faults and the steps. The seeds share one site for as long as each leaves it healthy.
"""

from __future__ import annotations

import random
import re
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import pytest

from tests.e2e.rig.writer import Writer, keys_of
from tests.support.e2e.diagnosed_site import ETCDCTL, MEMBERS, STATE_DIR, DiagnosedSite
from tests.support.recovery import faults as model_faults

pytestmark = pytest.mark.long("tests/unit/test_recovery_model.py composes the same faults on the model")

MEMBER_DIR = "/var/lib/etcd/member"
PEER_KEY = "/etc/kubernetes/pki/etcd/peer.key"
KILL_ETCD = "systemctl stop kubelet; pkill -9 -x etcd; while pgrep -x etcd > /dev/null; do sleep 0.2; done"
MAX_DIAGNOSES = 6


def edit_data(script: str) -> Callable[[DiagnosedSite, str], None]:
    """Return a fault that runs ``script`` while the member is down, and then waits until etcd has tried to start."""

    def strike(site: DiagnosedSite, host: str) -> None:
        site.on(host, f"{KILL_ETCD}; {script}; systemctl start kubelet --no-block; sleep 8")

    return strike


def overwrite(files: str, text: str, offset: int, content: str) -> str:
    """Return a script that writes ``content`` near each occurrence of ``text``."""
    return (
        f"for file in {files}; do for at in $(grep -abo {text} $file | cut -d: -f1); do "
        f"printf '{content}' | dd of=$file bs=1 seek=$((at + {offset})) conv=notrunc status=none; done; done"
    )


def swap_disks(site: DiagnosedSite, host: str) -> None:
    exchange_data(site, host, "db1" if host != "db1" else "db2")


def exchange_data(site: DiagnosedSite, first: str, second: str) -> None:
    for name in (first, second):
        site.on(name, KILL_ETCD)
    disks = [site.copy_files(name, "var/lib/etcd") for name in (first, second)]
    for name, attach in zip((second, first), disks, strict=True):
        site.on(name, f"rm -rf {MEMBER_DIR}")
        attach(name)
        site.on(name, "chown -R etcd: /var/lib/etcd; systemctl start kubelet --no-block")


FAULTS: dict[str, Callable[[DiagnosedSite, str], object]] = {
    "member_stopped": lambda site, host: site.on(host, KILL_ETCD),
    "host_switched_off": lambda site, host: site.remove_machine(host),
    "host_replaced_by_blank_machine": lambda site, host: site.wipe(host),
    "wal_damaged": edit_data(overwrite(f"{MEMBER_DIR}/wal/*.wal", "the-marker", 0, "XXXX")),
    "wal_deleted": edit_data(f"rm -rf {MEMBER_DIR}/wal"),
    "database_damaged": edit_data(f"dd if=/dev/zero of={MEMBER_DIR}/snap/db bs=4096 count=2 conv=notrunc status=none"),
    # The byte is the protobuf tag in front of the key.
    "unknown_crash_in_the_data": edit_data(overwrite(f"{MEMBER_DIR}/snap/db", "the-marker", -2, r"\377")),
    "data_deleted": edit_data(f"rm -rf {MEMBER_DIR}"),
    "data_moved_elsewhere": edit_data(f"rm -rf /srv/old; mkdir -p /srv/old; mv {MEMBER_DIR} /srv/old/"),
    "key_overwritten": edit_data(f"openssl ecparam -name prime256v1 -genkey -noout > {PEER_KEY}"),
    "disk_reverted": edit_data(f"rm -rf {MEMBER_DIR}; tar -C / -xf /root/earlier.tar"),
    "disks_swapped": swap_disks,
    "snapshot_taken": lambda site, host: site.on(host, f"bash {STATE_DIR}/bundle/install.sh snapshot"),
    "clock_far_ahead": lambda site, host: site.machines[host].set_clock("+1h"),
}


def do_by_hand(site: DiagnosedSite, step: Mapping[str, Any], done: set[str]) -> None:
    if step["description"].startswith("Provide a new machine"):
        site.add_machine(step["host"], step["address"])
    elif owner := re.search(r"move the data disk of this machine back to (\w+)", step["description"]):
        if owner[1] not in done:
            exchange_data(site, step["host"], owner[1])
        done.add(step["host"])
    elif step["description"].startswith("Put this member's own data back. It is in /srv/old/member,"):
        site.on(step["host"], f"rm -rf {MEMBER_DIR}; mv /srv/old/member {MEMBER_DIR}")
    else:
        pytest.fail(f"only a person could do this: {step}")


def recover(site: DiagnosedSite) -> list[dict[str, Any]]:
    """Diagnose and follow the steps until there are none. Return the diagnoses."""
    diagnoses, lost = [], set()
    for _ in range(MAX_DIAGNOSES):
        diagnosis = site.diagnose(*(f"--lost={name}" for name in lost), keeps_earlier=True)
        diagnoses.append(diagnosis)
        print(diagnosis["outcome"], diagnosis["claim"], diagnosis["loss"])
        if diagnosis["outcome"] in ("healthy", "no-data") or diagnosis["findings"][-1]["kind"] == "no-plan":
            return diagnoses
        lost |= set(diagnosis["missingReports"]) - site.machines.keys()
        # The next diagnosis collects all reports anyway.
        steps = [step for step in diagnosis["steps"] if not re.match("Write a report|Diagnose", step["description"])]
        steps = [step for step in steps if step["host"] in (None, *site.machines) or diagnosis["claim"]]
        done: set[str] = set()
        try:
            site.follow_diagnosis({**diagnosis, "steps": steps}, lambda step, done=done: do_by_hand(site, step, done))
        except AssertionError as error:
            # "If a result differs, write new reports."
            print(f"a step has failed: {error}")
        lost -= site.machines.keys()
        # That archive is older than any data on a disk, so the operator rules it out as the question describes.
        for host in re.findall(r"/root/earlier.tar on (\w+)", diagnosis["findings"][-1]["message"]):
            site.on(host, "mv earlier.tar earlier.tar.bundlegen-done")
        if choice := re.search("To restore it in place of .*", diagnosis["findings"][-1]["message"]):
            lost |= set(re.findall(r"--lost (\w+)", choice[0]))
    pytest.fail(f"the recovery does not end: {diagnoses[-1]}")


def test_model_has_the_same_faults():
    assert FAULTS.keys() <= model_faults.FAULTS.keys()


@pytest.fixture(scope="module")
def healthy_sites() -> list[DiagnosedSite]:
    return []


@pytest.fixture
def site(healthy_sites, session, binaries, tmp_path_factory) -> Iterator[DiagnosedSite]:
    if healthy_sites:
        site = healthy_sites.pop()
    else:
        session.discard(session.hosts)
        site = DiagnosedSite.create(tmp_path_factory.mktemp("site"), session, binaries, has_control_plane=False)
    site.has_recovered = False
    yield site
    if site.has_recovered:
        healthy_sites.append(site)


def test_newest_data_is_found_beneath_a_mount_and_in_parts_elsewhere(site, session, tmp_path):
    with Writer(session, site.endpoints, keys_of(site.machines["db1"], tmp_path / "client")) as writer:
        time.sleep(2)
        site.on_members(KILL_ETCD)
        site.on("db1", f"mv {MEMBER_DIR}/wal '/srv/#11'")
        site.on("db2", f"mv {MEMBER_DIR}/snap/db '/srv/#12'")
        site.on("db3", "mount -t tmpfs tmpfs /var/lib/etcd")
        diagnoses = recover(site)
    assert [diagnosis["strategy"] for diagnosis in diagnoses] == ["none", "repair", "none"]
    assert (diagnoses[-1]["outcome"], writer.report.acknowledged > 0, writer.report.lost) == ("healthy", True, [])
    site.on_members("rm -rf /srv/#1?")
    site.assert_clean()
    site.has_recovered = True


@pytest.mark.parametrize("is_restored", [False, True], ids=["created", "restored"])
def test_members_that_keep_their_leader_with_unusable_certificates_are_repaired_in_turn(is_restored, site):
    if is_restored:
        for host in ("db2", "db3"):
            FAULTS["data_deleted"](site, host)
        assert "restore" in [diagnosis["strategy"] for diagnosis in recover(site)]
    with site.recovering("repair"):
        site.on_members("cd /etc/kubernetes/pki/etcd; cat ca.crt > peer.crt; cat ca.crt > server.crt")
        edit_data("true")(site, "db1")


@pytest.mark.parametrize("survivors", [["db1", "db2"], ["db1"]], ids=["with-leader", "without-leader"])
def test_no_write_is_lost_after_a_backup_was_unpacked_over_running_members(survivors, site, session, tmp_path):
    site.on_members("pkill -STOP -x etcd; tar -S -C / -cf earlier.tar var/lib/etcd; pkill -CONT -x etcd")
    credentials = keys_of(site.machines["db1"], tmp_path / "client")
    with Writer(session, site.endpoints, credentials) as writer:
        site.on_members("sleep 2; tar -C / -xf earlier.tar")
        for host in sorted(MEMBERS.keys() - survivors):
            FAULTS["data_deleted"](site, host)
        diagnoses = recover(site)
        keys_of(site.machines["db1"], credentials)
    assert (diagnoses[-1]["outcome"], writer.report.acknowledged > 0, writer.report.lost) == ("healthy", True, [])
    site.assert_clean()
    site.has_recovered = True


def test_writes_of_a_member_that_a_reverted_majority_has_overtaken_can_be_saved(site):
    def write(host, key):
        site.on(host, f"timeout 90 sh -c 'until {ETCDCTL} put {key} value; do sleep 1; done'")

    site.on_members(KILL_ETCD)
    site.on_members(f"tar -S -cPf earlier.tar {MEMBER_DIR} {STATE_DIR}/member; systemctl start kubelet")
    write("db1", "only-on-db1")
    time.sleep(1)
    site.on_members(KILL_ETCD)
    for host in ("db2", "db3"):
        site.on(host, f"rm -r {MEMBER_DIR}; tar -xPf earlier.tar; systemctl start kubelet")
    for number in range(10):
        write("db2", f"later-{number}")
    site.on("db1", "systemctl start kubelet; sleep 15")

    question = site.diagnose()
    assert (question["outcome"], question["steps"]) == ("needs-input", []), question
    (command,) = re.findall("such writes, run (.*?) there", question["findings"][-1]["message"])
    (snapshot,) = re.findall(r"Snapshot: (\S+)", site.on("db1", command))
    diagnosis = site.diagnose("--accept-loss")
    assert diagnosis["claim"]["loss"] == "unknown"
    site.follow_diagnosis(diagnosis)
    assert site.on("db1", f"{ETCDCTL} get only-on-db1") == ""
    site.on("db1", f"grep -q only-on-db1 {snapshot}")
    site.assert_clean()
    site.has_recovered = True


def test_member_whose_certificate_directory_was_replaced_is_restarted(site):
    site.on("db1", "cd /etc/kubernetes/pki && cp -a etcd new && rm -r etcd && mv new etcd")
    remedy = site.diagnose()["steps"][0]["description"]
    stop, start = re.findall(r'(?:Stop etcd|Then run): ([^;"]+)', remedy)
    site.on("db1", f"{stop} && {start} && /usr/local/sbin/bundlegen-health --cluster --wait 120")
    site.assert_clean()
    site.has_recovered = True


def test_majority_that_serves_with_an_earlier_ca_gets_the_current_one(site):
    site.on(
        "db2",
        "mkdir -p earlier && openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=earlier -keyout earlier/key "
        f"-out earlier/crt -addext subjectAltName=IP:127.0.0.1,IP:{MEMBERS['db2']},IP:{MEMBERS['db3']}",
    )
    site.copy_files("db2", "root/earlier")("db3")
    with site.recovering("repair"):
        for host in ("db2", "db3"):
            edit_data('for file in /etc/kubernetes/pki/etcd/*; do cat "earlier/${file##*.}" > $file; done')(site, host)
        site.on("db2", f"timeout 90 sh -c 'until {ETCDCTL} put x y; do sleep 1; done'")


@pytest.mark.parametrize("seed", range(8))
def test_random_faults_are_recovered_without_a_false_claim(seed, site, session, tmp_path):
    site.on("db1", f"{ETCDCTL} put the-marker {seed} && sleep 1")
    # A copy of a running member's files is what a snapshot of its virtual machine would hold.
    site.on_members("pkill -STOP -x etcd; tar -S -C / -cf earlier.tar var/lib/etcd; pkill -CONT -x etcd")
    chance, credentials = random.Random(seed), keys_of(site.machines["db1"], tmp_path / "client")
    faults = list(zip(chance.sample(sorted(FAULTS), 2), chance.sample(sorted(MEMBERS), 2), strict=True))
    # A swap needs both machines and their data.
    faults.sort(key=lambda fault: fault[0] not in ("disks_swapped", "snapshot_taken"))
    with Writer(session, site.endpoints, credentials, may_lose_writes=True) as writer:
        site.collect_reports()
        for fault, host in faults:
            time.sleep(1)
            print(f"fault: {fault} on {host}")
            FAULTS[fault](site, host)
        diagnoses = recover(site)
        assert diagnoses[-1]["outcome"] == "healthy", diagnoses[-1]
        keys_of(site.machines["db1"], credentials)
    print(f"{len(diagnoses) - 1} diagnoses, {writer.report.acknowledged} writes, {len(writer.report.lost)} lost")
    claims = {diagnosis["claim"]["loss"] for diagnosis in diagnoses if diagnosis["claim"]}
    assert writer.report.acknowledged > 0
    assert writer.report.lost == [] or claims - {"none"}
    for name in MEMBERS:
        assert site.on(name, f"{ETCDCTL} get the-marker --print-value-only").strip() == str(seed)
        # libfaketime also shifts the times of files, which would then seem newer than their services.
        site.machines[name].set_clock("+0")
    site.assert_clean()
    site.has_recovered = True
