"""The trial Pod: its manifest, its verdicts, and its removal. e2e/test_trial_pod.py runs it with the real kubelet."""

import pytest
import yaml

from bundlegen.bundle.install_script import build_install_script
from bundlegen.layout import STATIC_POD_DIR
from tests.support import fault_injection
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.functions import run_with_functions
from tests.support.shell.host_state_cache import HostCheckpoint
from tests.support.shell.payload import GUARD, HEALTH, PKI, Payload

SWAP = "Filename Type Size Used Priority\n/dev/zram0 partition 1 0 100\n"
EDITED_MANIFEST = r"""
metadata:
  labels: {component: etcd}
  name: etcd
spec:
  containers:
  - command:
    - etcd
    - --data-dir=/var/lib/etcd
    - --wal-dir=/var/lib/etcd/log
    - --name=infra0
    - '--listen-client-urls=https://[fd00::6]:2379'
    - --listen-metrics-urls=http://127.0.0.1:2381
    - --initial-cluster-state=existing
    - --initial-election-tick-advance=false
    - --log-outputs=/var/lib/etcd/etcd.log
    - --enable-log-rotation=true
    - --auth-token=jwt,priv-key=/var/lib/etcd/jwt.key
    - "--cors=\"a\": b" # A comment
    env:
    - name: GOMAXPROCS
      value: "2"
    image: registry.k8s.io/etcd:3.5.24-0
    livenessProbe:
      httpGet: {port: 2381}
    name: etcd
    resources:
      requests: {memory: 8Gi}
    securityContext:
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
    volumeMounts:
    - mountPath: /var/lib/etcd
      name: data
    - mountPath: /etc/kubernetes/pki/etcd
      name: certs
    - mountPath: /host
      name: parent
    - mountPath: /etc/ssl
      name: other
  - image: exporter:1
    name: sidecar
  priorityClassName: system-node-critical
  securityContext:
    runAsUser: 1000
  volumes:
  - hostPath:
      path: RELOCATED
    name: data
  - hostPath:
      path: /etc/kubernetes/pki/etcd
    name: certs
  - hostPath:
      path: /var/lib
    name: parent
  - hostPath:
      path: /etc/ssl
      type: Directory
    name: other
"""


def test_manifest_has_the_settings_of_the_member_but_none_of_its_data_or_addresses(tmp_path):
    (tmp_path / "jwt.key").touch()
    (tmp_path / "etcd.yaml").write_text(EDITED_MANIFEST.replace("RELOCATED", str(tmp_path)))
    script = f"""
    CONF+=([DATA_DIR]=/var/lib/etcd [PKI_DIR]=/etc/kubernetes/pki) LOCAL_WAL_DIR=/var/lib/etcd/log
    render_trial_manifest {tmp_path}/etcd.yaml trial-1 20000 /run/pki
    """
    pod = yaml.safe_load("\n".join(run_with_functions(build_install_script(), script)))
    assert pod["metadata"] == {"name": "trial-1", "namespace": "kube-system"}
    scratch, *volumes = pod["spec"].pop("volumes")
    assert scratch.keys() == {"name", "emptyDir"}
    host_paths = [(volume["hostPath"]["path"], volume["hostPath"]["type"]) for volume in volumes]
    assert host_paths == [("/run/pki", ""), (f"{tmp_path}/jwt.key", ""), ("/etc/ssl", "Directory")]
    client, peer = "https://127.0.0.1:20000", "https://127.0.0.1:20001"
    container = {
        "name": "trial",
        "image": "registry.k8s.io/etcd:3.5.24-0",
        "command": [
            *("etcd", "--name=trial-1", "--data-dir=/bundlegen-trial"),
            *(f"--initial-cluster=trial-1={peer}", "--initial-cluster-token=trial-1"),
            *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
            *(f"--listen-client-urls={client}", f"--advertise-client-urls={client}"),
            *("--log-outputs=/bundlegen-trial/0.log,stderr", "--initial-election-tick-advance=false"),
            *("--enable-log-rotation=true", "--auth-token=jwt,priv-key=/var/lib/etcd/jwt.key", '--cors="a": b'),
        ],
        "env": [{"name": "GOMAXPROCS", "value": "2"}],
        "securityContext": {"capabilities": {"drop": ["ALL"]}, "readOnlyRootFilesystem": True},
        "volumeMounts": [
            {"name": "scratch", "mountPath": "/bundlegen-trial"},
            {"name": "host-0", "mountPath": "/etc/kubernetes/pki/etcd", "readOnly": True},
            {"name": "host-1", "mountPath": "/var/lib/etcd/jwt.key", "readOnly": True},
            {"name": "host-2", "mountPath": "/etc/ssl", "readOnly": True},
        ],
    }
    assert pod["spec"] == {
        "containers": [container],
        "securityContext": {"runAsUser": 1000},
        "hostNetwork": True,
        "priority": -1,
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": 1,
    }


def test_trial_passes_only_on_an_answer_and_blames_only_what_concerns_the_member():
    setup = """
    given create_trial_dir provide_next_certificates render_trial_manifest start_trial_pod wait_for_cgroup_exit
    given has_kubelet_process kubelet_log print_pod_start_remedy does_trial_etcd_answer; prints choose_trial_port 20000
    given has_room_for_another_pod; without find_pod_start_error find_stalled_dir; prints print_trial_link /proc/self
    running() { stub find_named_etcd_processes 'ETCD_PIDS=(7) ETCD_CONTAINERS=(pod/container)'; }
    stub find_named_etcd_processes 'ETCD_PIDS=()'
    exited() { stub retry 'TRIAL_CGROUP=pod/container; "${@:3}"'; prints last_etcd_error "$1"; }
    """
    table = {
        "running": "stop_trial_pod yes",
        "": "stop_trial_pod no kubelet",
        "running; without does_trial_etcd_answer": "stop_trial_pod no kubelet",
        "running; without start_trial_pod": "stop_trial_pod no kubelet",
        "running; without provide_next_certificates": "stop_trial_pod no kubelet",
        "running; without has_room_for_another_pod; spy start_trial_pod": "stop_trial_pod no trial",
        "running; without render_trial_manifest": "stop_trial_pod no trial",
        "exited 'invalid value \"x\"'": "stop_trial_pod no etcd",
        "exited 'bind: address already in use'": "stop_trial_pod no trial",
        "exited terminated; prints print_trial_link missing": "stop_trial_pod no kubelet",
        "prints find_pod_start_error 'the Pod was not admitted: [(res: pods, q: 1), ]'": "stop_trial_pod no trial",
    }
    assert_decisions("ask try_next_pod; show ${TRIAL_FAULT}", setup, table)


def test_log_files_move_to_the_scratch_space_and_other_outputs_stay(tmp_path):
    outputs = {
        "systemd/journal": "systemd/journal",
        "default,stderr": "default,stderr",
        "/dev/stdout": "/dev/stdout",
        "stdout,/etc/a.log,/etc/b.log": "stdout,/bundlegen-trial/1.log,/bundlegen-trial/2.log",
        "/missing/etcd.log": "/bundlegen-trial/missing/etcd.log,stderr",
    }
    script = f"""
    for value in {" ".join(outputs)}; do
      printf 'command:\\n- --log-outputs=%s\\n' "${{value}}" > {tmp_path}/etcd.yaml
      print_trial_log_flag {tmp_path}/etcd.yaml; echo
    done
    """
    flags = [line.strip() for line in run_with_functions(build_install_script(), script)]
    assert flags == [f"--log-outputs={value}" for value in outputs.values()]


def test_timeout_names_a_stalled_directory_or_the_port_that_does_not_answer():
    setup = "given kubelet_log image_store_dir; without find_stalled_dir; HEALTH_REASON=waiting"
    table = {
        "": "waiting",
        "TRIAL_CGROUP=pod/container": "waiting at 127.0.0.1:20000",
        "prints find_stalled_dir /var/log/pods": "waiting, and /var/log/pods has not accepted a write for 30 seconds",
    }
    assert_decisions('note_trial_timeout 20000; show "${TRIAL_ERROR#*, }"', setup, table)


def test_volume_that_kubelet_cannot_mount_is_quoted():
    cause = "hostPath type check failed: /etc/a.pem is not a file"
    script = f"""
    kubelet_log() {{ echo 'Error: MountVolume.SetUp failed for volume "a" pod "etcd-m1" (UID: "1") : {cause}'; }}
    find_pod_start_error etcd 40; echo; find_pod_start_error trial 40 || echo none
    """
    assert run_with_functions(build_install_script(), script) == [f"cannot mount a volume: {cause}", "none"]


def test_error_of_kubelet_ends_the_trial_at_once_unless_it_is_due_to_load():
    setup = "given has_kubelet_process print_pod_start_remedy; without find_pod_start_error; HEALTH_REASON="
    table = {
        "": "ok",
        "without has_kubelet_process": "kubelet",
        "prints find_pod_start_error 'runc: no such file or directory'": "kubelet",
        "prints find_pod_start_error 'context deadline exceeded'": "ok",
        "prints find_pod_start_error 'name x is reserved for y'": "ok",
    }
    assert_decisions("note_kubelet_refusal; show ${TRIAL_FAULT}", setup, table)


def test_kubelet_has_come_back_only_if_it_has_completed_a_new_start():
    setup = "given has_kubelet_process is_port_open get_kubelet_setting; prints print_kubelet_start_mark new; mark=old"
    table = {
        "": "yes",
        "mark=": "yes",
        "mark=new": "no",
        "given print_kubelet_start_mark": "no",
        "without has_kubelet_process": "no",
        "stub get_kubelet_setting port=1; given print_kubelet_start_mark; mark=": "yes",
        "stub get_kubelet_setting port=1; given print_kubelet_start_mark; mark=; without is_port_open": "no",
    }
    for control_plane in (False, True):
        assert_decisions('ask wait_for_kubelet_return "${mark}"', setup, table, control_plane=control_plane)


def list_remains(host):
    files = [*host.path(STATIC_POD_DIR).glob("bundlegen-trial*"), *host.path("/run").glob("bundlegen-trial*")]
    return files + host.execute("/usr/bin/pgrep", "-f", "^etcd .*--name=bundlegen-trial").stdout.split()


def read_pids(host):
    return host.read_stub("etcd-pid"), host.read_stub("pid")


def test_install_does_not_stop_a_member_with_an_alarm_for_a_flag_that_etcd_rejects(host):
    host.ensure_installed(Payload())
    host.set_stub("etcd-mode", "alarm")
    etcd_pid = host.read_stub("etcd-pid")
    output = host.expect_exit(13, configure_payload(etcd_argument="--broken=yes"))
    assert "flag provided but not defined: -broken" in output
    assert (host.read_stub("etcd-pid"), list_remains(host)) == (etcd_pid, [])


@pytest.mark.parametrize("obstacle", ["key", pytest.param("certificate", marks=LONG), pytest.param("swap", marks=LONG)])
def test_rollback_refuses_before_any_change(host, obstacle):
    change = configure_payload(etcd_argument="--snapshot-count=5000")
    host.ensure_installed(Payload())
    host.ensure_installed(change)
    kubelet_pid = host.read_stub("pid")
    if obstacle == "swap":
        host.path("/proc/swaps").write_text(SWAP)
    elif obstacle == "key":
        host.write(f"{PKI}/etcd/peer.key", host.path(f"{PKI}/etcd/server.key").read_text())
    else:
        foreign = Payload(ca="two")
        for name in ("peer.crt", "peer.key"):
            host.path(f"{PKI}/etcd/{name}").write_bytes(foreign.files[f"{PKI}/etcd/{name}"][1])
    host.expect_refusal(change, "rollback")
    assert list_remains(host) == []
    assert (host.read_stub("pid") == kubelet_pid) == (obstacle == "swap")


@LONG
def test_only_the_check_before_a_reboot_starts_a_trial_and_it_restarts_nothing(host):
    host.ensure_installed(Payload())
    pids = read_pids(host)
    host.execute(HEALTH)
    assert not host.path("/sys/trials").exists()
    result = host.execute(HEALTH, "--before-reboot", "--accept-downtime")
    assert "its etcd has answered" in result.stdout, result.stdout
    assert (read_pids(host), list_remains(host)) == (pids, [])


def cut_power(host):
    """Kill the run and the trial's etcd, and empty /run, as far as the trial is concerned."""
    fault_injection.kill_run(host)
    fault_injection.run_script(host, "pkill -9 -f '^etcd .*--name=bundlegen-trial'; /bin/rm -rf /run/bundlegen-trial*")


def restart_kubelet(host):
    host.execute("/usr/local/sbin/systemctl", "restart", "kubelet.service")


@pytest.mark.parametrize(
    "strike",
    [
        pytest.param(strike, marks=LONG)
        for strike in (fault_injection.kill_run, fault_injection.interrupt_run, cut_power, restart_kubelet)
    ],
)
def test_nothing_remains_of_a_trial_that_is_disturbed_at_any_step(host, strike):
    host.ensure_installed(Payload())
    directory = host.unpack(configure_payload(etcd_argument="--snapshot-count=5000"), "/run/trial")
    argv, checkpoint = ["/bin/bash", "-p", f"{directory}/install.sh"], HostCheckpoint(host)
    for step in ("mkdir -- /run/bundlegen-trial", "ln -s -- /run/bundlegen-trial", "rm -rf -- " + STATIC_POD_DIR):
        checkpoint.restore(host)
        etcd_pid = host.read_stub("etcd-pid")
        result = fault_injection.run_with_fault(host, argv, step, strike, more=["ln"])
        assert result.fault_injected
        if strike is restart_kubelet:
            assert result.returncode == 0, result.output
        else:
            assert host.read_stub("etcd-pid") == etcd_pid
            if strike is cut_power:
                assert (host.execute(GUARD).returncode, list_remains(host)) == (0, [])
            assert host.run(directory).returncode == 0
        assert list_remains(host) == []
