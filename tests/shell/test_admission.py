"""A restart of kubelet with changed files beside a serving member, whose Pod the new kubelet may deny."""

from bundlegen.bundle.install_script import build_install_script
from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.functions import run_with_functions
from tests.support.shell.payload import KUBELET_CONFIG, Payload


def test_wait_succeeds_only_on_evidence():
    setup = "given has_kubelet_process; without find_pod_start_error; RETRY_ELAPSED_SECONDS=1"
    pending, unknown, later = (
        "prints classify_admission pending",
        "prints classify_admission unknown",
        "RETRY_ELAPSED_SECONDS=10",
    )
    table = {
        "prints classify_admission admitted": "0",
        pending: "1",
        f"{pending}; {later}": "1",
        f"{pending}; prints find_pod_start_error 'the Pod was not admitted: cpu'": "2",
        f"{pending}; {later}; given list_etcd_pids": "2",
        unknown: "1",
        f"{unknown}; {later}": "0",
        f"{unknown}; {later}; given list_etcd_pids": "2",
    }
    assert_decisions("status=0; has_kubelet_admitted_member || status=$?; show ${status}", setup, table)


def test_reservations_must_leave_what_etcd_requests(tmp_path):
    """The host has 2 CPUs and 1 GiB."""
    fits = {
        "systemReserved:\n  cpu: '1'\nkubeReserved:\n  cpu: 900m": True,
        "systemReserved:\n  cpu: '1'\nkubeReserved:\n  cpu: '0.95'": False,
        "reservedSystemCPUs: 0-1": False,
        "reservedSystemCPUs: '1'\nkubeReserved:\n  cpu: '4'": True,
        "kubeReserved:\n  memory: 800Mi": True,
        "kubeReserved:\n  memory: 900M": False,
        "kubeReserved:\n  memory: 900Mi\nevictionHard:\n  nodefs.available: 5%": True,
        "evictionHard:\n  memory.available: 95%": False,
        "evictionHard:\n  memory.available: 100%": True,
    }
    script = ""
    for number, text in enumerate(fits):
        (tmp_path / str(number)).write_text(f"{text}\n")
        script += f"describe_excessive_reservation {tmp_path}/{number} 2 1048576 || printf fits; echo\n"
    lines = run_with_functions(build_install_script(), script)
    assert dict(zip(fits, (line == "fits" for line in lines), strict=True)) == fits


def test_trial_pod_needs_a_free_place():
    setup = """
    real_programs mkdir; mkdir -p pods; : > pods/etcd.yaml; : > pods/other.yaml; POD_MANIFEST=pods/etcd.yaml
    prints count_cpus 2; maxPods=0 podsPerCore=0; stub get_kubelet_setting 'printf -v $3 ${!1}'
    """
    table = {"": "yes", "maxPods=3": "yes", "maxPods=2": "no", "podsPerCore=1": "no", "podsPerCore=2": "yes"}
    assert_decisions("ask has_room_for_another_pod", setup, table)


def test_denied_pod_is_refused_beforehand_or_rolled_back(host):
    host.ensure_installed(Payload())
    before = host.tree()
    change = configure_payload(etcd_argument="--snapshot-count=10000")
    mode, config = change.files[KUBELET_CONFIG]
    change.files[KUBELET_CONFIG] = (mode, config + b'kubeReserved:\n  cpu: "1000"\n')
    assert host.expect_refusal(change) == {"kubelet-host"}
    host.write("/usr/local/sbin/journalctl", "#!/bin/sh\n/bin/cat /var/stub/kubelet.log\n").chmod(0o755)
    output = host.expect_exit(13, change, "--ignore", "kubelet-host")
    assert "not admitted: not enough cpu" in output
    assert "etcd is running with its previous configuration" in output
    assert host.tree() == before
