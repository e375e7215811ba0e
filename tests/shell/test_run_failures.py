"""Recovery from failed runs: they are rolled back, health is judged by the current etcd, and no data is deleted."""

import json
import signal
import subprocess
import time

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import configure_payload, renew_payload
from tests.support.shell.members import stop_local_member
from tests.support.shell.payload import (
    CLUSTER_STATE_DIR,
    KUBEADM_CONFIG,
    KUBELET_CONFIG,
    POD_MANIFEST,
    Payload,
    fast_install_script,
)
from tests.support.shell.restore import DATA_MARKER, snapshot_host_files

NEWER = Payload(etcd_argument="--snapshot-count=5000")
BROKEN = Payload(etcd_argument="--broken=yes")


@pytest.fixture
def member(host):
    """Return a host with a running member, whose kubelet is slow to notice a manifest and to start a Pod."""
    host.ensure_installed(Payload())
    host.set_stub("kubelet-pace", "1 1")
    return host


def etcd_command_line(host):
    return host.execute("/bin/cat", f"/proc/{host.read_stub('etcd-pid').strip()}/cmdline").stdout.replace("\0", " ")


def test_rollback_exits_with_status_14_when_etcd_does_not_recover(host):
    host.ensure_installed(Payload())
    change = configure_payload(etcd_argument="--snapshot-count=5000")
    host.expect_exit(0, change)
    host.set_stub("breaks-for-ever", "")
    host.set_stub("etcd-mode", "broken")
    host.expect_exit(14, change, "rollback")
    assert b"10000" in host.path(POD_MANIFEST).read_bytes()
    receipt = json.loads(host.receipts()[-1].read_text())
    assert (receipt["outcome"], receipt["exitCode"]) == ("rolled-back", 14)


def test_uninstall_refuses_when_a_journal_is_empty(host):
    """Skipping the journal would discard the backups of the original files in its directory."""
    host.ensure_installed(Payload())
    host.ensure_installed(renew_payload())
    host.path(f"{CLUSTER_STATE_DIR}/generations/0001/journal").write_text("")
    host.expect_refusal(renew_payload(), "uninstall")


@pytest.mark.long("rare: a new kubelet package needs files that only this bundle installs")
def test_install_stops_old_etcd_when_kubelet_is_crash_looping(member):
    member.execute("/usr/local/sbin/systemctl", "stop", "kubelet.service")
    member.set_stub("active", "activating\n")
    member.expect_exit(0, NEWER)
    assert "--snapshot-count=5000" in etcd_command_line(member)
    # No etcd process was restarted because its ports were still in use.
    assert list(member.path("/var/log/pods").rglob("1.log")) == []


@pytest.mark.long("e2e/test_cluster.py checks that a second run restarts nothing")
def test_equivalent_manifest_does_not_restart_etcd(host):
    """Newer kubeadm versions omit empty fields. kubelet keeps the Pod, so the installer must not wait for a restart."""
    host.ensure_installed(Payload(mode="kubeadm"))
    manifest, pid = host.path(POD_MANIFEST).read_text(), host.read_stub("etcd-pid")
    host.set_stub("kubeadm-version", "v1.34.2")
    payload = Payload(mode="kubeadm", conf={"KUBERNETES_VERSION": "v1.34.2"})
    for verb in ("install", "rollback"):
        host.expect_exit(0, payload, verb)
        assert host.read_stub("etcd-pid") == pid
        assert (host.path(POD_MANIFEST).read_text() == manifest) is (verb == "rollback")


def test_etcd_exits_are_counted_from_container_logs(member):
    """kubelet numbers a Pod's log files consecutively, and keeps only those of the current and the previous container.

    A log file can appear seconds before its process. It is empty until then, and does not count as an exit.
    """
    script = """
    source <(sed '$d' "$1")
    PAYLOAD_DIR=${1%/*}
    load_bundle
    log_dir=/var/log/pods/kube-system_etcd-infra0_back/etcd
    record_running_etcd
    mkdir -p "$log_dir"
    echo output > "$log_dir/3.log"
    print_exit_count() { count_etcd_exits; printf %d "$ETCD_EXIT_COUNT"; }
    print_exit_count
    echo output | tee "$log_dir/4.log" > "$log_dir/5.log"
    print_exit_count
    rm "$log_dir"/[34].log
    touch "$log_dir/6.log"
    print_exit_count
    has_fatal_etcd_error || printf ' starting'
    echo output > "$log_dir/6.log"
    print_exit_count
    has_fatal_etcd_error && printf ' ended'
    """
    result = member.execute("/bin/bash", "-p", "-c", script, "judge", f"{CLUSTER_STATE_DIR}/bundle/install.sh")
    assert result.stdout == "0223 ended"


def test_rollback_leaves_no_data_when_etcd_starts_after_manifest_is_removed(host):
    """Data left by that etcd would later be mistaken for the data of a member."""
    host.set_stub("starts-late", "")
    directory = host.unpack(Payload())
    host.execute(
        "/bin/sh", "-c", f"bash {directory}/install.sh & until [ -e {POD_MANIFEST} ]; do :; done; sleep 0.1; kill -9 $!"
    )
    host.expect_exit(0, Payload(), "rollback", "--yes")
    time.sleep(0.5)
    assert not host.path("/var/lib/etcd").exists()


@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGTERM, pytest.param(signal.SIGHUP, marks=LONG)])
def test_signal_during_etcd_request_rolls_back_the_install(host, signal_number):
    """Bash runs the trap inside `IFS= read`, where word splitting is disabled."""
    host.set_stub("etcd-mode", "silent")
    before, directory = snapshot_host_files(host), host.unpack(Payload())
    start = f'echo $$ > /var/stub/group; exec /bin/bash -p "{directory}/install.sh" install'
    # Use a new session, because background jobs of a shell ignore SIGINT.
    command = host.command(["/usr/bin/setsid", "--wait", "/bin/bash", "-c", start])
    running = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    host.wait_until(lambda: host.path("/var/stub/asked").exists())
    host.execute("/bin/kill", f"-{signal_number.name.removeprefix('SIG')}", "--", f"-{host.read_stub('group').strip()}")
    assert running.wait(timeout=60) == 13
    assert snapshot_host_files(host) == before


@pytest.mark.parametrize("stub", ["fail-enable", "forget---initial-cluster", pytest.param("kubeadm", marks=LONG)])
def test_install_rolls_back_when_a_tool_fails(host, stub):
    before, settings = snapshot_host_files(host), host.kubelet_state()
    payload = Payload(mode="kubeadm")
    if stub == "kubeadm":
        payload.files[KUBEADM_CONFIG] = ("0600", b"# fail\n")  # Preflight also runs kubeadm, and must still pass.
    else:
        host.set_stub(stub, "")
    host.expect_exit(13, payload)
    assert (snapshot_host_files(host), host.kubelet_state()) == (before, settings)


@pytest.mark.long("test_killed.py covers a full disk during a rollback")
@pytest.mark.parametrize("stub", ["fail-daemon-reload", "fail-restart"])
def test_failed_automatic_rollback_can_be_completed_later(host, stub):
    before, settings = snapshot_host_files(host), host.kubelet_state()
    host.set_stub(stub, "")
    host.expect_exit(13, Payload())
    host.path(f"/var/stub/{stub}").unlink()
    host.install(Payload(), "rollback", "--yes")
    assert (snapshot_host_files(host), host.kubelet_state()) == (before, settings)


def test_uninstall_keeps_copies_of_locally_edited_files(host):
    host.ensure_installed(Payload())
    for path in (KUBELET_CONFIG, POD_MANIFEST):
        with host.path(path).open("a") as file:
            file.write("# by hand\n")
    host.expect_exit(0, Payload(), "uninstall")
    assert {path.name for path in host.path(f"{CLUSTER_STATE_DIR}/edited").rglob("*") if path.is_file()} == {
        "kubelet.conf",
        "etcd.yaml",
    }
    assert not host.path(POD_MANIFEST).exists()


@pytest.mark.long("a disk is rarely mounted there after the install")
def test_uninstall_moves_data_aside_within_a_disk_that_was_mounted_later(host):
    host.ensure_installed(Payload())
    host.write(DATA_MARKER, "x")
    stop_local_member(host)
    copy = "cp -a /var/lib/etcd /var/copy && mount -t tmpfs disk /var/lib/etcd && cp -a /var/copy/. /var/lib/etcd"
    host.execute("/bin/sh", "-c", f"{copy}; /usr/local/sbin/systemctl start kubelet.service")
    host.expect_exit(0, Payload(), "uninstall")
    (aside,) = host.path("/var/lib/etcd").iterdir()
    assert aside.name.startswith("member.bundlegen-")
    host.expect_exit(0, Payload())
    assert host.path(DATA_MARKER).exists()


@pytest.mark.parametrize("before", ["", "infra0=10.0.0.6"])
@pytest.mark.parametrize(("removes", "ca_round"), [("", "1"), ("infra0", "2"), ("infra1", "now")])
def test_every_task_lists_only_defined_checks_and_steps(tmp_path, before, removes, ca_round):
    script = f"""
        CONF=([HOST]=infra0 [ADDRESS]=10.0.0.6 [MEMBERS_BEFORE]='{before}' [REMOVES]='{removes}'
          [REPLACED]='{removes}' [INITIAL_STATE]=existing [PEER_PORT]=2380)
        load_members infra0=10.0.0.6
    """
    script += """
        for name in create configure renew upgrade add remove replace restore adopt rotate-ca; do
          CONF[OPERATION]=${name} CONF[CA_ROUND]=
          [[ ${CONF[OPERATION]} != rotate-ca ]] || CONF[CA_ROUND]=ROUND_VALUE
          derive_task_from_bundle
          [[ -n ${CHECKS[${TASK}]} && (${TASK} == leave || -n ${TASK_STEPS[${TASK}]}) ]] || echo "${CONF[OPERATION]}"
        done
        for name in ${CHECKS[*]}; do declare -F "check_${name//-/_}" > /dev/null || echo "${name}"; done
        for name in ${TASK_STEPS[*]}; do declare -F "${name}" > /dev/null || echo "${name}"; done
        echo end
        """.replace("ROUND_VALUE", ca_round)
    program = tmp_path / "program"
    program.write_text(fast_install_script().removesuffix('\nmain "$@"\n') + script)
    result = subprocess.run(["/bin/bash", program], capture_output=True, text=True, check=False)
    assert (result.stdout, result.stderr) == ("end\n", "")


@pytest.mark.parametrize(
    "line",
    ["absent relative", *(pytest.param(value, marks=LONG) for value in ("undone /x", "rm -rf /", "commit now", ""))],
)
def test_uninstall_refuses_journal_with_an_invalid_line(host, line):
    host.ensure_installed(Payload())
    with host.path(f"{CLUSTER_STATE_DIR}/generations/0001/journal").open("a") as journal:
        journal.write(f"{line}\n")
    assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "uninstall").returncode == 11
    assert host.path(POD_MANIFEST).exists()


@pytest.mark.long("affects only hosts of version 0.1 that already had a data directory")
def test_uninstall_accepts_journal_of_version_0_1(host):
    """Version 0.1 wrote `member` instead of `emptydata` for an empty data directory."""
    host.path("/var/lib/etcd").mkdir(mode=0o700)
    host.ensure_installed(Payload())
    journal = host.path(f"{CLUSTER_STATE_DIR}/generations/0001/journal")
    assert "\nemptydata /var/lib/etcd\n" in journal.read_text()
    journal.write_text(journal.read_text().replace("\nemptydata ", "\nmember "))
    assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "uninstall").returncode == 0
    assert [path.name[:16] for path in host.path("/var/lib/etcd").iterdir()] == ["member.bundlegen"]
