"""Scenarios that together use every entry of the table of allowed effects.

A scenario is a function that takes a :class:`Site`. Its decorator names the rows that it is there for.
"""

from collections import defaultdict

from bundlegen import layout
from tests.support.shell.bare_host import BINARY_DIR, with_binaries
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    add_payload,
    adopt_payload,
    configure_payload,
    remove_payload,
    renew_payload,
    replace_payload,
    restore_payload,
    rotate_ca_payload,
    upgrade_payload,
)
from tests.support.shell.control_plane import ControlPlanePayload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.image_baking import KUBELET_UNIT
from tests.support.shell.linked_control_plane import LinkedControlPlane, add_flags, make_change
from tests.support.shell.manual_install import install_member_manually
from tests.support.shell.member_data import DATA_DIR, IDENTITY, WAL_FILE, write_member_data
from tests.support.shell.members import (
    LOCAL_MEMBER,
    LOCAL_MEMBER_ID,
    PEER_NAMES,
    kill_peers,
    member_list_json,
    stop_local_member,
)
from tests.support.shell.old_control_plane import API_MANIFEST, SETTINGS, OldControlPlane, make_move_in_payload
from tests.support.shell.operation_scenarios import CONTROL_PLANES_READY, simulate_peer_rotation, start_peers
from tests.support.shell.payload import CLUSTER_STATE_DIR, DROP_IN, HEALTH, BasePayload, Payload
from tests.support.shell.restore import put_sealed_snapshot, put_snapshot

SCENARIOS = defaultdict(list)
"""The scenarios, by installer and row."""

EVERYTHING = ("binaries", "cis", "host-keys")
ETCD_IMAGE = "registry.k8s.io/etcd:3.5.15-0"
NEW_RUNTIME = {"containerd": "# newer\n"}
SAME_POD = {"members": THREE_MEMBERS, "etcd_argument": Payload.etcd_argument}
IGNORE_RESTART = ("--ignore", "restart")
WITHOUT_ETCD = ("--ignore", "etcd", "--ignore", "forwarding")
REFUSED, UNHEALTHY = 11, 14
START_ETCD_WITHOUT_KUBELET = """
rm /var/stub/etcd-pid; systemctl start kubelet.service
for _ in $(seq 100); do [[ -s /var/stub/etcd-pid ]] || sleep 1; done
systemctl stop kubelet.service
"""


def scenario(*, member="", control_plane=""):
    def register(function):
        for installer, rows in (("member", member), ("control-plane", control_plane)):
            for row in rows.split():
                SCENARIOS[installer, row].append(function)
        return function

    return register


def run_on_failing_member(site, payload, *arguments):
    """Run a bundle on a leader whose database was replaced, and which then crashes and loses its image layers."""
    site.lead()
    site.replace_open_database()
    site.damage_image_store(effect="write_files")
    site.run(payload, *IGNORE_RESTART, *arguments)


def repair_leader(site, payload, *arguments, member_id=LOCAL_MEMBER_ID):
    """Repeat an installed bundle on a leader whose database was replaced, and whose manifest was edited."""
    site.lead(member_id)
    site.edit_manifest()
    site.stop_kubelet()
    site.replace_open_database()
    site.run(payload, *IGNORE_RESTART, "--ignore", "edits", *arguments)


def undo_edit_of_manifest(site, payload, *arguments):
    """Repeat an installed bundle on a serving member whose manifest was edited, which passes the whole gate."""
    site.edit_manifest()
    site.run(payload, "--ignore", "edits", *arguments)


def wake_up_during_the_run(site, mode):
    site.host.set_stub("etcd-mode", mode)
    site.before("create_journal", "rm /var/stub/etcd-mode")


@scenario(member="create configure upgrade leave")
def pass_the_gate(site):
    site.start_cluster()
    undo_edit_of_manifest(site, Payload(members=THREE_MEMBERS))
    site.run(configure_payload(members=THREE_MEMBERS))
    site.run(upgrade_payload("3-upgrade", ETCD_IMAGE, after="2-configure", members=THREE_MEMBERS))
    site.run(remove_payload("infra0", "4-remove", conf={"AFTER_CHANGE": "3-upgrade"}))


@scenario(member="trust")
def pass_the_gate_for_a_new_ca(site):
    site.start_cluster()
    site.run(rotate_ca_payload("1"))
    for name in PEER_NAMES:
        simulate_peer_rotation(site.host, name, "1")
    site.run(rotate_ca_payload("2"), CONTROL_PLANES_READY)


@scenario(member="revive")
def pass_the_gate_after_waking_up(site):
    site.start_cluster()
    wake_up_during_the_run(site, "waiting")
    site.run(configure_payload("3-configure", after="2-add", required="2-add", members=THREE_MEMBERS))


@scenario(member="move")
def pass_the_gate_for_a_move(site):
    site.run(prepare_move(site, etcd_argument="--snapshot-count=2000"))


@scenario(member="configure")
def configure(site):
    site.start_cluster(*EVERYTHING)
    run_on_failing_member(site, site.build(configure_payload(**SAME_POD), **NEW_RUNTIME))


@scenario(member="upgrade")
def upgrade(site):
    site.start_cluster(*EVERYTHING)
    payload = upgrade_payload(image=ETCD_IMAGE, **SAME_POD)
    run_on_failing_member(site, site.build(payload, **NEW_RUNTIME))


@scenario(member="trust")
def finish_ca_rotation(site):
    site.start_cluster(*EVERYTHING)
    site.run(site.build(rotate_ca_payload("1")))
    for name in PEER_NAMES:
        simulate_peer_rotation(site.host, name, "1")
    run_on_failing_member(site, site.build(rotate_ca_payload("2"), **NEW_RUNTIME), CONTROL_PLANES_READY)


@scenario(member="trust_now")
def replace_ca(site):
    site.start_cluster(*EVERYTHING)
    run_on_failing_member(site, site.build(rotate_ca_payload("now"), **NEW_RUNTIME), "--accept-downtime")


@scenario(member="trust_now")
def repair_leader_after_ca_replacement(site):
    site.start_cluster()
    site.run(rotate_ca_payload("now"), "--accept-downtime")
    for name in PEER_NAMES:
        simulate_peer_rotation(site.host, name, "now")
    repair_leader(site, rotate_ca_payload("now"), "--accept-downtime")


@scenario(member="revive")
def revive_member_that_missed_a_change(site):
    site.start_cluster(*EVERYTHING)
    wake_up_during_the_run(site, "waiting")
    payload = upgrade_payload("3-upgrade", ETCD_IMAGE, after="2-add", required="2-add", **SAME_POD)
    run_on_failing_member(site, site.build(payload, **NEW_RUNTIME))


@scenario(member="revive")
def revive_member_with_an_empty_wal(site):
    site.start_cluster()
    stop_local_member(site.host)
    site.shell(f"truncate --size=128 {WAL_FILE}")
    site.run(configure_payload(members=THREE_MEMBERS))


@scenario(member="create")
def create_and_repair(site):
    site.use(*EVERYTHING)
    start_peers(site.host)
    payload = site.build(Payload(members=THREE_MEMBERS))
    site.run(payload)
    site.host.path(f"{BINARY_DIR}/runc").unlink()
    run_on_failing_member(site, payload)


@scenario(member="join create")
def repair_and_reinstall_new_member(site):
    start_peers(site.host)
    site.host.set_stub("members", member_list_json())
    site.run(add_payload())
    undo_edit_of_manifest(site, add_payload())
    repair_leader(site, add_payload(), member_id=site.edit_member())
    site.edit_member(isLearner=True)
    stop_local_member(site.host)
    site.shell(f"rm -r {CLUSTER_STATE_DIR} /etc/kubernetes/*")
    site.run(add_payload())


def use_machine_with_damaged_store(site):
    """Prepare a new machine on which an earlier containerd has left a damaged image store."""
    site.use(*EVERYTHING)
    start_peers(site.host)
    site.damage_image_store()
    site.host.set_stub("images", f"{ETCD_IMAGE}\nregistry.k8s.io/pause:3.10\n")


@scenario(member="join")
def join(site):
    use_machine_with_damaged_store(site)
    site.host.set_stub("members", member_list_json())
    site.run(site.build(add_payload()))


@scenario(member="replace")
def replace(site):
    use_machine_with_damaged_store(site)
    site.host.set_stub("members", member_list_json(LOCAL_MEMBER))
    site.host.set_stub("alarms", f"{LOCAL_MEMBER_ID} CORRUPT\n")
    site.run(site.build(replace_payload()))


@scenario(member="replace")
def replace_leader_that_wakes_up(site):
    site.start_cluster()
    site.lead()
    site.replace_open_database()
    site.stop_kubelet()
    wake_up_during_the_run(site, "mute")
    site.run(replace_payload())


def prepare_move(site, *options, **changes):
    """Start a cluster that lists the member at another address, and return the payload that moves it here."""
    site.start_cluster(*options)
    site.edit_member(peerURLs=["https://10.0.0.66:2380"])
    return replace_payload(conf={"MEMBERS_BEFORE": "infra0=10.0.0.66 infra1=10.0.0.7 infra2=10.0.0.8"}, **changes)


@scenario(member="move")
def move(site):
    run_on_failing_member(site, site.build(prepare_move(site, *EVERYTHING), **NEW_RUNTIME))


@scenario(member="move")
def move_leader(site):
    payload = prepare_move(site, etcd_argument="--snapshot-count=2000")
    site.lead()
    site.stop_kubelet()
    site.run(payload, *IGNORE_RESTART)


@scenario(member="restore stop repair")
def restore(site):
    site.start_cluster(*EVERYTHING)
    payload = site.build(restore_payload(VALID_SNAPSHOT, members={"infra0": "10.0.0.6"}), **NEW_RUNTIME)
    snapshot = put_sealed_snapshot(site.host, members=["infra0"])
    site.lead()
    site.interrupt("remove_files", payload, "stop")
    site.replace_open_database()
    site.stop_kubelet()
    site.run(payload, "stop", *IGNORE_RESTART)
    kill_peers(site.host, *PEER_NAMES)
    site.damage_image_store()
    for name in ("members", "status"):
        site.host.path(f"/var/stub/{name}").unlink()
    site.host.set_stub("alarms", "77 CORRUPT\n")
    site.run(payload, *snapshot)
    site.host.set_stub("alarms", "77 CORRUPT\n")
    site.run(payload)
    undo_edit_of_manifest(site, payload, "--accept-downtime")
    repair_leader(site, payload, "--accept-downtime")


@scenario(member="restore")
def restore_on_a_new_machine(site):
    site.use()
    site.run(site.build(restore_payload(VALID_SNAPSHOT)), "--snapshot", put_snapshot(site.host))


@scenario(member="vote")
def wait_for_the_vote(site):
    site.host.set_stub("etcd-mode", "waiting")
    site.run(Payload(members=THREE_MEMBERS))
    site.run(Payload(members=THREE_MEMBERS), "vote", "--ignore", "silence")


@scenario(member="restore")
def restore_test(site):
    site.use()
    payload = restore_payload(
        VALID_SNAPSHOT, "1-restore", before={}, members={"infra0": "10.0.0.6"}, conf={"RESTORE_TEST": "7 500"}
    )
    # The fake etcd has no keys.
    site.run(site.build(payload), "--snapshot", put_snapshot(site.host), expect=13)


@scenario(member="stop")
def stop_locally(site):
    site.start_cluster()
    site.run(Payload(members=THREE_MEMBERS), "stop", "--local", "--yes")


@scenario(member="prepare")
def prepare(site):
    site.use(*EVERYTHING)
    payload = site.build(restore_payload(VALID_SNAPSHOT))
    site.interrupt("write_files", payload, "prepare")
    site.run(payload, "prepare", *put_sealed_snapshot(site.host))


@scenario(member="repair")
def repair_image_store(site):
    site.start_cluster(*EVERYTHING)
    site.lead()
    site.replace_open_database()
    site.damage_image_store()
    site.run(site.build(Payload(members=THREE_MEMBERS)), *IGNORE_RESTART)


@scenario(member="start renew")
def renew(site):
    site.start_cluster(*EVERYTHING)
    payload = site.build(renew_payload(members=THREE_MEMBERS))
    site.interrupt("write_files", payload)
    site.run(payload)


@scenario(member="remove-lost")
def remove_lost_member(site):
    site.start_cluster(*EVERYTHING)
    kill_peers(site.host, "infra2")
    payload = site.build(remove_payload("infra2"))
    site.interrupt("remove_member", payload)
    site.run(payload)


@scenario(member="adopt")
def adopt(site):
    start_peers(site.host)
    install_member_manually(site.host)
    site.use("cis", "host-keys")
    payload = site.build(adopt_payload())
    site.interrupt("write_files", payload)
    site.run(payload)


@scenario(member="adopt")
def adopt_again_with_another_runtime(site):
    """This would need a restart, so it is rolled back."""
    site.start_cluster()
    site.host.socket("/run/other.sock")
    site.run(adopt_payload(conf={"RUNTIME_ENDPOINT": "unix:///run/other.sock"}), "--ignore", "history", expect=13)


@scenario(member="adopt preflight")
def adopt_with_other_binaries(site):
    """The preflight unpacks the binaries before it finds that the member runs other ones."""
    site.start_cluster(*EVERYTHING)
    payload = site.build(adopt_payload(), **NEW_RUNTIME)
    for verb in ("preflight", "install"):
        site.run(payload, verb, expect=REFUSED)


@scenario(member="leave")
def leave_with_replaced_database(site):
    site.start_cluster()
    site.lead()
    site.replace_open_database()
    site.run(remove_payload("infra0"))


@scenario(member="leave")
def leave_from_uninstalled_host(site):
    start_peers(site.host)
    site.host.set_stub("members", member_list_json(LOCAL_MEMBER))
    site.run(remove_payload("infra0"))


@scenario(member="rejoin")
def rejoin(site):
    site.start_cluster(*EVERYTHING)
    payload = site.build(renew_payload(members=THREE_MEMBERS))
    site.interrupt("archive_journal", payload)
    site.shell(f"chown root: {DATA_DIR}")
    write_member_data(site.host)
    site.lead()
    site.replace_open_database()
    site.host.set_stub("NeedDaemonReload", "yes")
    site.before("remove_member", f"echo {LOCAL_MEMBER_ID} CORRUPT > /var/stub/alarms")
    site.before("withhold_manifest", START_ETCD_WITHOUT_KUBELET)
    site.run(payload, "rejoin", "--expect-data", IDENTITY)


@scenario(member="resume")
def finish_interrupted_install_and_rollback(site):
    site.start_cluster("host-keys")
    payload = site.build(configure_payload(members=THREE_MEMBERS))
    site.interrupt("archive_journal", payload)
    site.run(payload)
    site.interrupt("restore_original_file", payload, "rollback")
    site.host.set_stub("NeedDaemonReload", "yes")
    site.run(site.build(Payload(members=THREE_MEMBERS)))


@scenario(member="health before-reboot snapshot scheduled-snapshot etcdctl maintain scheduled-maintain shutdown")
def operate(site):
    site.start_cluster()
    site.lead()
    backup = {"BACKUP_SCHEDULE": "daily", "BACKUP_DIR": "/var/backups", "AFTER_SNAPSHOT": "/usr/bin/true"}
    payload = Payload(members=THREE_MEMBERS, conf=backup)
    site.run(payload, "health", "--metrics", "/run/health.prom", "--report", "/run/report.txt")
    site.host.install(payload, "health", "--before-reboot")
    site.run(payload, "etcdctl", "member", "list")
    site.run(payload, "snapshot", "--scheduled")
    site.run(payload, "snapshot", "--output", "/var/manual.db")
    site.keep_database_busy()
    # Only a real etcd can verify the copy.
    site.run(payload, "snapshot", "--without-wal", expect=UNHEALTHY)
    site.assume("is_defragmentation_risky")
    for options in ((), ("--scheduled",)):
        site.host.set_stub("alarms", f"{LOCAL_MEMBER_ID} NOSPACE\n")
        for name, text in (("compaction", "{}"), ("defragment", "{}")):
            site.host.set_stub(name, text)
        site.run(payload, "maintain", *options)
    site.replace_open_database()
    site.host.set_stub("system", "stopping")
    site.run(payload, "shutdown")


@scenario(member="bake")
def bake(site):
    site.use("binaries")
    payload = site.build(BasePayload())
    site.interrupt("write_files", payload, "bake")
    site.run(payload, "bake")
    del payload.files[HEALTH]
    site.run(payload, "bake")


@scenario(member="firstboot install")
def boot_golden_image(site):
    site.host.write("/etc/systemd/system/kubelet.service", KUBELET_UNIT)
    site.interrupt("discard_journals", Payload(), "bake")
    site.host.set_stub("first-boot", "activating\n")
    assert site.host.run(f"{CLUSTER_STATE_DIR}/bundle", "firstboot").returncode == 0


def enroll_and_report(site, payload):
    """Run both verbs from a drive, on a machine that has the allowed signers of an earlier cluster."""
    site.use("host-keys")
    payload.files |= dict.fromkeys((layout.ALLOWED_SIGNERS, layout.APPLY_COMMAND), ("0644", b"new\n"))
    site.build(payload)
    for verb in ("enroll", "report"):
        site.host.write(layout.ALLOWED_SIGNERS, "earlier\n")
        site.run(payload, verb, env={"USER_PWD": "/media", "BUNDLEGEN_SCRIPT": verb})


@scenario(member="enroll report")
def enroll_member(site):
    enroll_and_report(site, Payload())


def make_control_plane_payload(site, **conf):
    payload = site.build(ControlPlanePayload(mode="kubeadm", with_image_script=False, conf=conf))
    return payload.drop_member_parts("infra0=10.0.0.6")


@scenario(control_plane="enroll report")
def enroll_control_plane(site):
    enroll_and_report(site, make_control_plane_payload(site))


@scenario(control_plane="start preflight install repair health")
def install_control_plane(site):
    site.use("binaries", "host-keys")
    payload = make_control_plane_payload(site)
    site.run(payload, "preflight", *WITHOUT_ETCD)
    site.run(payload, *WITHOUT_ETCD)
    site.damage_image_store()
    site.run(payload)
    site.run(payload, "health", "--metrics", "/run/health.prom", "--report", "/run/report.txt", expect=UNHEALTHY)


@scenario(control_plane="resume")
def finish_interrupted_first_install(site):
    site.use("binaries", "host-keys")
    payload = make_control_plane_payload(site)
    site.interrupt("import_archive", payload, *WITHOUT_ETCD)
    site.host.write(API_MANIFEST, "spec:\n  containers:\n  - command:\n    - --etcd-servers=https://10.0.0.6:2379\n")
    site.run(payload, *WITHOUT_ETCD)


@scenario(control_plane="snapshot stop switch")
def move_in(site):
    control_plane = OldControlPlane(site.host)
    # A large database is saved with etcdctl.
    tls = "--cacert=/tmp/old/ca.crt --cert=/tmp/old/server.crt --key=/tmp/old/server.key"
    etcdctl = f"/tmp/etcdctl --endpoints={control_plane.old_url} --command-timeout=60s {tls}"
    site.shell(f"for key in $(seq 9); do seq 170000 | {etcdctl} put $key; done")
    site.use("host-keys")
    payload, with_runtime = site.build(make_move_in_payload()), site.build(make_move_in_payload())
    payload.add_image("images/pause.tar", "registry.k8s.io/pause:3.10")
    with_runtime.files[DROP_IN] = ("0644", b"")
    del with_binaries(with_runtime).files[DROP_IN]
    site.run(payload, "snapshot", "/media/rehearsal.db")
    # The preflight unpacks the binaries before it finds that the host has its own.
    site.run(with_runtime, "stop", "--accept-downtime", expect=REFUSED)
    site.host.write("/etc/kubernetes/kube-apiserver.yaml", "a copy that an operator has left\n")
    site.run(payload, "stop", "--accept-downtime", "--snapshot", "/media/final.db")
    control_plane.restore("/media/final.db")
    site.run(with_runtime, expect=REFUSED)
    site.run(payload)


@scenario(control_plane="stop")
def stop_api_server_that_kubelet_keeps(site):
    OldControlPlane(site.host)
    payload = make_move_in_payload()
    site.run(payload, "stop", "--accept-downtime")
    site.assume("has_outdated_api_server_pod", "is_kubelet_healthy", "can_restart_kubelet")
    site.run(payload, "stop", "--accept-downtime")


@scenario(control_plane="link apply-config upgrade join")
def change_control_plane(site):
    site.host.set_stub("api-drains", "")
    control_plane = LinkedControlPlane(site.host)
    control_plane.add_member("10.0.0.22")
    settings = add_flags("apiServer", "profiling=false", settings=SETTINGS | {"kubernetesVersion": "v1.35.0"})
    settings["apiServer"]["certSANs"] = ["new.example.com"]
    payload = make_change(
        2, "upgrade", settings, MEMBERS="etcd0=10.0.0.7 etcd1=10.0.0.22", KUBERNETES_VERSION="v1.35.0"
    )
    # kubelet is restarted only on a sole control plane, and only if systemd has started it.
    payload.conf["CONTROL_PLANES"] = "infra0=10.0.0.6"
    site.assume("can_restart_kubelet", "wait_for_kubelet_return", "let_kubelet_adopt_pods")
    site.shell("sed -i '1a [[ $1 != version ]] || exec echo v1.35.0' /var/stub/bin/kubeadm")
    site.run(payload)
    site.run(payload, "link")
    site.host.set_stub("new-version", "v1.35.0")
    site.run(payload, "apply-config", "--upgrade")
    # The real kubeadm would need a real API server.
    site.host.write("/var/stub/bin/kubeadm", "#!/bin/sh\necho done\n")
    payload.conf["CONTROL_PLANES"] += " cp1=10.0.0.22"
    site.run(payload, "join", "cp1")


@scenario(control_plane="resume")
def revert_interrupted_edit(site):
    site.host.set_stub("api-drains", "")
    LinkedControlPlane(site.host)
    payload = make_change(2, "configure", add_flags("apiServer", "misspelled=1"))
    site.run(payload)
    site.interrupt("signal_host_processes", payload, "apply-config")
    site.run(payload, "link")
