"""Health names running and unfinished work first, and its first advice leads to a healthy host."""

import json
import re
import shlex

import pytest

from bundlegen.bundle.install_script import build_control_plane_script, build_install_script
from bundlegen.record.visit import name_drive_directory
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, restore_payload
from tests.support.shell.decision_tables import assert_decisions, extract_function
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.linked_control_plane import LinkedControlPlane, make_change
from tests.support.shell.member_data import set_peer_statuses, write_member_data
from tests.support.shell.members import LOCAL_MEMBER, PEER_NAMES, kill_peers, member_list_json
from tests.support.shell.old_control_plane import OldControlPlane, make_move_in_payload
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH
from tests.support.shell.restore import put_snapshot
from tests.support.shell.sandbox import BUNDLE_PATH

COPY_DIR = f"{CLUSTER_STATE_DIR}/bundle"
POINTER = 'First follow the advice of the check "unfinished".'


def read_checks(host):
    result = host.execute(HEALTH, "--json")
    return result.returncode, json.loads(result.stdout)["checks"]


def kill(host, directory, *arguments, at):
    result = host.run_with_fault(directory, *arguments, at=at)
    assert result.fault_injected, "\n".join(result.calls)


def follow_first_advice(host, code, payload):
    """Run the first command in health's report, with ``payload`` as the bundle on the drive, and check the result."""
    _, (first, *others) = read_checks(host)
    verdict = "failed" if code == "suspended-kubelet" else "warning"
    assert (first["name"], first["verdict"], first.get("code")) == ("unfinished", verdict, code)
    symptoms = ("files", "kubelet", "container", "member", "data", "api-server")
    assert {check["hint"] for check in others if check["name"] in symptoms and check["verdict"] != "ok"} <= {POINTER}
    command = shlex.split(first["hint"].splitlines()[0].rpartition(": ")[2])
    if command[0] == "sh":
        drive = f"/mnt/usb/{payload.conf['CLUSTER']}-{payload.conf['CHANGE']}"
        assert command[1] in (f"{drive}/{host.name}.run", f"{host.name}.run", BUNDLE_PATH)
        result = host.install(payload, *command[3:], env={"USER_PWD": "/media/stick"})
    else:
        result = host.execute("/bin/bash", "-c", shlex.join(command))
    assert result.returncode == 0, result.stdout + result.stderr
    exit_code, checks = read_checks(host)
    assert (exit_code, checks[0]["verdict"]) == (0, "ok"), checks


def kill_install(host, at="/.etcd.yaml.bundlegen /"):
    payload = configure_payload(members=THREE_MEMBERS)
    kill(host, host.unpack(payload), at=at)
    return payload


def kill_committed_install(host):
    return kill_install(host, at="/generations/0002")


def kill_rollback(host):
    payload = configure_payload(members=THREE_MEMBERS)
    host.ensure_installed(payload)
    kill(host, COPY_DIR, "rollback", at="/manifests/etcd.yaml")
    return payload


def stop_for_restore(host):
    payload = restore_payload(VALID_SNAPSHOT)
    put_snapshot(host)
    host.expect_exit(0, payload, "stop")
    kill_peers(host, *PEER_NAMES)
    return payload


def kill_rejoin(host, at="--initial-cluster-state=existing"):
    set_peer_statuses(host)
    write_member_data(host)
    kill(host, COPY_DIR, "rejoin", at=at)


def kill_rejoin_before_promotion(host):
    kill_rejoin(host, at="systemctl is-enabled kubelet")
    host.execute("/usr/local/sbin/systemctl", "restart", "kubelet")
    host.wait_until(lambda: host.is_listening(host.address, 2379))


def kill_repair_of_images(host):
    payload = configure_payload(members=THREE_MEMBERS)
    payload.add_image("images/pause.tar", "registry.k8s.io/pause:3.10")
    host.expect_exit(0, payload)
    host.set_stub("images", re.sub(r".*/pause:.*\n", "", host.read_stub("images")))
    kill(host, host.unpack(payload), at=f"rm -f -- {CLUSTER_STATE_DIR}/importing")
    return payload


def kill_trial(host):
    kill(host, COPY_DIR, "stop", "--local", at="rm -rf -- /etc/kubernetes/manifests/bundlegen-trial-pod")


def kill_maintenance_and_its_child(host):
    assert host.execute("/bin/sh", "-c", "kill -STOP $(cat /var/stub/pid)").returncode == 0


MEMBER_CASES = [
    ("suspended-kubelet", kill_maintenance_and_its_child),
    ("unfinished-install", kill_install),
    ("unfinished-install", kill_committed_install),
    ("unfinished-rollback", kill_rollback),
    ("stopped-for-restore", stop_for_restore),
    ("unfinished-rejoin", kill_rejoin),
    ("unfinished-rejoin", kill_rejoin_before_promotion),
    ("unfinished-import", kill_repair_of_images),
    ("unfinished-trial", kill_trial),
]


@pytest.mark.parametrize(("code", "interrupt"), MEMBER_CASES, ids=[case[1].__name__ for case in MEMBER_CASES])
def test_first_advice_leads_to_a_healthy_member(three, code, interrupt):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    follow_first_advice(three, code, interrupt(three))


def kill_link(host):
    site = LinkedControlPlane(host)
    site.add_member("10.0.0.22")
    payload = make_change(2, "add", MEMBERS="etcd0=10.0.0.7 etcd1=10.0.0.22")
    host.expect_exit(0, payload)
    kill(host, COPY_DIR, "link", at=f"rm -f -- {CLUSTER_STATE_DIR}/pending-")
    return payload


def kill_switch(host):
    site, payload = OldControlPlane(host), make_move_in_payload()
    host.expect_exit(0, payload, "stop", "--accept-downtime", "--snapshot", "/media/final.db")
    site.restore("/media/final.db")
    kill(host, host.unpack(payload), at="/switch-finished")
    return payload


CONTROL_PLANE_CASES = [("unfinished-edit", kill_link), ("unfinished-switch", kill_switch)]


@pytest.mark.long("the member's cases cover the check, and test_link_edits.py and test_switch.py the repairs")
@pytest.mark.parametrize(("code", "interrupt"), CONTROL_PLANE_CASES)
def test_first_advice_leads_to_a_healthy_control_plane(host, code, interrupt):
    follow_first_advice(host, code, interrupt(host))


def test_every_kind_of_record_has_a_case():
    scripts = (build_install_script() + build_control_plane_script()).decode()
    tables = "".join(re.findall(r"readonly UNFINISHED_WORK='([^']*)", scripts))
    in_progress = {"running", "defragmenting"}
    covered = {code for code, _ in (*MEMBER_CASES, *CONTROL_PLANE_CASES)}
    assert set(re.findall(r"^\S+", tables, re.MULTILINE)) == covered | in_progress


def test_advice_names_the_path_from_which_the_unfinished_bundle_was_run():
    setup = """
    real_programs mkdir rm; given write_journal flush_paths; SUDO= CONF[CLUSTER]=c CONF[CHANGE]=2-configure
    JOURNAL_DIR=${HOST_STATE_DIR}/transaction change=2-configure
    """
    table = {
        "BUNDLE_FILE='/root/my copy.run'": r"sh /root/my\ copy.run",
        "BUNDLE_FILE=/root/copy.run change=3-renew": "sh /mnt/usb/c-3-renew/m1.run",
        "BUNDLE_FILE=/root/copy.run change=3-create": f"sh {name_drive_directory('c', '3-create')}/m1.run",
        "BUNDLE_FILE=/run/bundlegen-firstboot.1/m1.run": "sh /mnt/usb/c-2-configure/m1.run",
    }
    setup += "\n".join(map(extract_function, ("print_other_bundle_command", "print_drive_directory_name")))
    call = 'create_journal begin; BUNDLE_FILE=; show "$(print_other_bundle_command ${change})"'
    assert_decisions(call, setup, table, real_effects=True)


def test_remedy_for_a_logged_error_comes_after_the_advice_on_unfinished_work():
    call = "record_verdict diagnosis failed error remedy; point_to_unfinished_work; set -- ${CHECK_HINT}; show $1 ${!#}"
    assert_decisions(call, "", {"": "remedy remedy", "DISRUPTING_WORK=rejoin": "First remedy"})


def test_run_in_progress_is_named_instead_of_its_journal(three):
    reports = []
    directory = three.unpack(configure_payload(members=THREE_MEMBERS))
    result = three.run_with_fault(
        directory, at="/.etcd.yaml.bundlegen /", strike=lambda host: reports.append(read_checks(host)[1])
    )
    assert result.returncode == 0, result.output
    (problem,) = (check for check in reports[0] if check["name"] == "unfinished")
    assert problem["code"] == "running"


def test_defragmentation_without_a_run_is_named_blocks_changes_and_can_be_given_up(three):
    three.set_stub("etcd-mode", "mute")
    script = """import time; copy = open("/var/lib/etcd/member/snap/db.tmp.123", "w"); time.sleep(300)"""
    three.spawn("etcd", "-c", script, "--name=infra0", "--data-dir=/var/lib/etcd")
    three.wait_until(three.path("/var/lib/etcd/member/snap/db.tmp.123").exists)
    result = three.execute(HEALTH)
    assert result.returncode == 14
    assert "defragmenting" in result.stdout.splitlines()[0]
    assert "defragmenting" in result.stdout.splitlines()[-1]
    assert not re.search("firewall|MTU", result.stdout), result.stdout

    refusal = three.execute("/bin/bash", f"{COPY_DIR}/install.sh", "rollback", "--yes")
    assert (refusal.returncode, "defragmenting" in refusal.stderr) == (15, True), refusal.stderr
    result = three.execute("/bin/bash", "-c", refusal.stderr.rpartition("Run: ")[2])
    assert result.returncode == 0, result.stdout + result.stderr
    assert "defragmenting" not in three.execute(HEALTH).stdout
