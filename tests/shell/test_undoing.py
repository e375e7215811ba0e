"""Failures are rolled back, what is judged is the etcd that runs then, and data is never deleted."""

import json
import signal
import subprocess
import time

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import renew_payload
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
    """A host whose member runs, with a kubelet that takes its time from now on: to see a manifest, to start a Pod."""
    host.ensure_installed(Payload())
    host.set_stub("kubelet-pace", "1 1")
    return host


def command_line(host):
    return host.execute("/bin/cat", f"/proc/{host.read_stub('etcd-pid').strip()}/cmdline").stdout.replace("\0", " ")


def test_a_rollback_whose_etcd_does_not_come_back(host):
    host.ensure_installed(Payload())
    host.expect_exit(0, NEWER)
    host.set_stub("breaks-for-ever", "")
    host.set_stub("etcd-mode", "broken")
    host.expect_exit(14, NEWER, "rollback")
    assert b"10000" in host.path(POD_MANIFEST).read_bytes()
    receipt = json.loads(host.receipts()[-1].read_text())
    assert (receipt["outcome"], receipt["exitCode"]) == ("rolled-back", 14)


def test_a_lost_journal_is_not_passed_over(host):
    """Its folder keeps the files of before, which would go with it."""
    host.ensure_installed(Payload())
    host.ensure_installed(renew_payload())
    host.path(f"{CLUSTER_STATE_DIR}/generations/0001/journal").write_text("")
    host.expect_refusal(renew_payload(), "uninstall")


@pytest.mark.long("after another package of kubelet, whose files only this bundle brings")
def test_the_old_etcd_ends_where_kubelet_cannot_start(member):
    member.execute("/usr/local/sbin/systemctl", "stop", "kubelet.service")
    member.set_stub("active", "activating\n")
    member.expect_exit(0, NEWER)
    assert "--snapshot-count=5000" in command_line(member)
    # none ended because its ports were taken
    assert list(member.path("/var/log/pods").rglob("1.log")) == []


@pytest.mark.long("e2e/test_cluster.py: a second run restarts nothing")
def test_another_text_of_the_same_pod_restarts_nothing(host):
    """A newer kubeadm writes fewer fields without a value; kubelet does not mind, and nobody waits for another etcd."""
    host.ensure_installed(Payload(mode="kubeadm"))
    manifest, pid = host.path(POD_MANIFEST).read_text(), host.read_stub("etcd-pid")
    host.set_stub("kubeadm-version", "v1.34.2")
    payload = Payload(mode="kubeadm", conf={"KUBERNETES_VERSION": "v1.34.2"})
    for verb in ("install", "rollback"):
        host.expect_exit(0, payload, verb)
        assert host.read_stub("etcd-pid") == pid
        assert (host.path(POD_MANIFEST).read_text() == manifest) is (verb == "rollback")


def test_each_start_of_etcd_brings_a_log(member):
    """kubelet throws the logs of a Pod away with it, and gives those of one that comes back the next numbers.

    Of what has ended it keeps the last log. A log may be there some seconds before its process is; until then it is
    empty, and nothing has ended.
    """
    words = """
    source <(sed '$d' "$1")
    PAYLOAD_DIR=${1%/*}
    load_bundle
    folder=/var/log/pods/kube-system_etcd-infra0_back/etcd
    record_running_etcd
    mkdir -p "$folder"
    echo says > "$folder/3.log"
    ended() { count_etcd_exits; printf %d "$ETCD_EXIT_COUNT"; }
    ended
    echo says | tee "$folder/4.log" > "$folder/5.log"
    ended
    rm "$folder"/[34].log
    touch "$folder/6.log"
    ended
    has_fatal_etcd_error || printf ' starting'
    echo says > "$folder/6.log"
    ended
    has_fatal_etcd_error && printf ' ended'
    """
    done = member.execute("/bin/bash", "-p", "-c", words, "judge", f"{CLUSTER_STATE_DIR}/bundle/install.sh")
    assert done.stdout == "0223 ended"


def test_an_etcd_that_kubelet_is_just_starting_leaves_nothing(host):
    """Its manifest goes before it runs; it comes all the same, and its data would be taken for that of a member."""
    host.set_stub("starts-late", "")
    folder = host.unpack(Payload())
    host.execute(
        "/bin/sh", "-c", f"bash {folder}/install.sh & until [ -e {POD_MANIFEST} ]; do :; done; sleep 0.1; kill -9 $!"
    )
    host.expect_exit(0, Payload(), "rollback")
    time.sleep(0.5)
    assert not host.path("/var/lib/etcd").exists()


@pytest.mark.parametrize(
    "number", [signal.SIGINT, *(pytest.param(each, marks=LONG) for each in (signal.SIGHUP, signal.SIGTERM))]
)
def test_a_signal_while_it_waits_for_an_answer(host, number):
    """bash runs the trap inside of `IFS= read`, where words are not split."""
    host.set_stub("etcd-mode", "silent")
    before, folder = snapshot_host_files(host), host.unpack(Payload())
    start = f'echo $$ > /var/stub/group; exec /bin/bash -p "{folder}/install.sh" install'
    # the group has its own session: an interrupt must not be ignored there, as in the background of a shell
    words = host.command(["/usr/bin/setsid", "--wait", "/bin/bash", "-c", start])
    running = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    host.wait_until(lambda: host.path("/var/stub/asked").exists())
    host.execute("/bin/kill", f"-{number.name.removeprefix('SIG')}", "--", f"-{host.read_stub('group').strip()}")
    assert running.wait(timeout=60) == 13
    assert snapshot_host_files(host) == before


@pytest.mark.parametrize("stub", ["fail-enable", "forget---initial-cluster", pytest.param("kubeadm", marks=LONG)])
def test_a_tool_that_fails(host, stub):
    before, settings = snapshot_host_files(host), host.kubelet_state()
    payload = Payload(mode="kubeadm")
    if stub == "kubeadm":
        payload.files[KUBEADM_CONFIG] = ("0600", b"# fail\n")  # the preflight asks it as well
    else:
        host.set_stub(stub, "")
    host.expect_exit(13, payload)
    assert (snapshot_host_files(host), host.kubelet_state()) == (before, settings)


@pytest.mark.long("test_killed.py: a full disk meets the undoing as well")
@pytest.mark.parametrize("stub", ["fail-daemon-reload", "fail-restart"])
def test_a_tool_that_fails_in_the_undoing_as_well(host, stub):
    before, settings = snapshot_host_files(host), host.kubelet_state()
    host.set_stub(stub, "")
    host.expect_exit(13, Payload())
    host.path(f"/var/stub/{stub}").unlink()
    host.install(Payload(), "rollback")
    assert (snapshot_host_files(host), host.kubelet_state()) == (before, settings)


def test_what_somebody_changed_afterwards_is_kept(host):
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


@pytest.mark.long("few mount a disk there after the install")
def test_a_disk_that_was_mounted_since_stays(host):
    """The data folder was the installer's, and somebody has moved the data to a larger disk, which is mounted there."""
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
@pytest.mark.parametrize(("removes", "turn"), [("", "1"), ("infra0", "2"), ("infra1", "now")])
def test_every_task_has_its_functions(before, removes, turn):
    """Whatever bundle.conf asks for, what is to be checked and done for it stands in a table, and each of it exists."""
    asked = f"""
        CONF=([HOST]=infra0 [ADDRESS]=10.0.0.6 [MEMBERS_BEFORE]='{before}' [REMOVES]='{removes}'
          [REPLACED]='{removes}' [INITIAL_STATE]=existing)
    """
    asked += """
        for one in create configure renew upgrade add remove replace restore adopt rotate-ca; do
          CONF[OPERATION]=${one} CONF[CA_ROUND]=
          [[ ${CONF[OPERATION]} != rotate-ca ]] || CONF[CA_ROUND]=TURN
          derive_task_from_bundle
          [[ -n ${CHECKS[${TASK}]} && (${TASK} == leave || -n ${TASK_STEPS[${TASK}]}) ]] || echo "${CONF[OPERATION]}"
        done
        for one in ${CHECKS[*]}; do declare -F "check_${one//-/_}" > /dev/null || echo "${one}"; done
        for one in ${TASK_STEPS[*]}; do declare -F "${one}" > /dev/null || echo "${one}"; done
        echo end
        """.replace("TURN", turn)
    asked = fast_install_script().removesuffix('\nmain "$@"\n') + asked
    done = subprocess.run(["/bin/bash", "-s"], input=asked, capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("end\n", "")


@pytest.mark.parametrize(
    "line",
    ["undone /x", "absent relative", *(pytest.param(each, marks=LONG) for each in ("rm -rf /", "commit now", ""))],
)
def test_a_journal_with_a_line_that_is_none_is_not_undone(host, line):
    host.ensure_installed(Payload())
    with host.path(f"{CLUSTER_STATE_DIR}/generations/0001/journal").open("a") as journal:
        journal.write(f"{line}\n")
    assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "uninstall").returncode == 11
    assert host.path(POD_MANIFEST).exists()


@pytest.mark.long("hosts of version 0.1 that had a data folder before")
def test_a_journal_of_version_0_1(host):
    """It calls a data directory without a member in it `member`."""
    host.path("/var/lib/etcd").mkdir(mode=0o700)
    host.ensure_installed(Payload())
    journal = host.path(f"{CLUSTER_STATE_DIR}/generations/0001/journal")
    assert "\nemptydata /var/lib/etcd\n" in journal.read_text()
    journal.write_text(journal.read_text().replace("\nemptydata ", "\nmember "))
    assert host.run(f"{CLUSTER_STATE_DIR}/bundle", "uninstall").returncode == 0
    assert [path.name[:16] for path in host.path("/var/lib/etcd").iterdir()] == ["member.bundlegen"]
