"""The time limits that kubelet and systemd put on bundlegen's work, beside bundlegen's own."""

import re
from functools import cache
from pathlib import Path

import pytest
import yaml

from bundlegen.bundle.install_script import build_install_script
from bundlegen.system.resources import list_templates, read_template
from tests.support.shell import payload as payload_module
from tests.support.shell.change_payloads import configure_payload, renew_payload
from tests.support.shell.functions import run_with_functions
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, POD_MANIFEST, Payload

KUBEADM_MANIFESTS = sorted((Path(__file__).parents[1] / "fixtures/kubeadm").glob("*-ipv4-infra1.yaml"))
SYSTEMD_DEFAULT = 90
KUBELET_GRACE_PERIOD = 30
UNLIMITED = float("inf")


def lengthen(text, probes="startup"):
    return "\n".join(run_with_functions(build_install_script(), 'lengthen_probes "$2" <<< "$1"', text, probes))


@cache
def read_probe_limit(kind, is_lengthened=True):
    """Return the shortest time after which a probe of any version of kubeadm can end etcd."""
    texts = (path.read_text() for path in KUBEADM_MANIFESTS)
    pods = (yaml.safe_load(lengthen(text) if is_lengthened else text) for text in texts)
    probes = (pod["spec"]["containers"][0][f"{kind}Probe"] for pod in pods)
    return min((probe["failureThreshold"] - 1) * probe["periodSeconds"] for probe in probes)


def read_unit_limit(name, action):
    """Return how long systemd lets a unit start or stop."""
    unit = read_template(f"{name}.j2")
    match = re.search(rf"^Timeout{action}Sec=(?:infinity|(\d+)(h|min|))$", unit, re.MULTILINE)
    if match is None:
        return UNLIMITED if action == "Start" and "Type=oneshot" in unit else SYSTEMD_DEFAULT
    return int(match[1]) * {"h": 3600, "min": 60, "": 1}[match[2]] if match[1] else UNLIMITED


SCHEDULED_MAINTENANCE = "2 * MAINTENANCE_TIMEOUT_SECONDS + RESUME_SECONDS + 2 * WRITE_TRIAL_WAIT_SECONDS"
# The work, its own limit as an expression of the installer's constants, and the supervisor's limit.
PROBE_LIMITS = [
    ("--full-hash with kubeadm's probe", "HASH_TIMEOUT_SECONDS", lambda: read_probe_limit("liveness", False)),
    ("start of etcd", "SECONDS_TO_WAIT", lambda: read_probe_limit("startup")),
    ("start after a rollback", "ROLLBACK_WAIT_SECONDS", lambda: read_probe_limit("startup", False)),
    ("clean exit of etcd", "ETCD_STOP_SECONDS", lambda: KUBELET_GRACE_PERIOD),
]
# The unit, whether it starts or stops, and the limit of what it does then. None stands for work without a limit.
UNIT_LIMITS = [
    (
        "bundlegen-maintain.service",
        "Start",
        f"3 * SNAPSHOT_TIMEOUT_SECONDS + 2 * MAINTENANCE_WAIT_SECONDS + {SCHEDULED_MAINTENANCE}",
    ),
    ("bundlegen-maintain.service", "Stop", "10 * REQUEST_TIMEOUT_SECONDS"),
    ("bundlegen-snapshot.service", "Start", None),
    ("bundlegen-snapshot.service", "Stop", "2 * CHILD_GRACE_SECONDS"),
    # A hanging container runtime, three attempts to compare the hashes, and a share that does not respond.
    (
        "bundlegen-health.service",
        "Start",
        "4 * COMMAND_TIME_LIMIT + 3 * HASH_TIMEOUT_SECONDS + 4 * PATH_READ_TIME_LIMIT",
    ),
    # Five requests of 2 s, and the wait before SIGKILL. The rescue of a database asks systemd for more time.
    # The mark for the cluster lock comes afterward, and may be cut short.
    ("bundlegen-shutdown.service", "Stop", "5 * 2 + ETCD_STOP_SECONDS"),
    ("firstboot/bundlegen-firstboot.service", "Start", None),
]


def evaluate(expression):
    if expression is None:
        return UNLIMITED
    return int(run_with_functions(build_install_script(), f"set -u; echo $(({expression}))")[0])


@pytest.mark.parametrize(("work", "ours", "read_theirs"), PROBE_LIMITS, ids=[row[0] for row in PROBE_LIMITS])
def test_kubelet_allows_more_time_than_the_work_may_take(work, ours, read_theirs):
    assert evaluate(ours) < read_theirs(), work


@pytest.mark.parametrize(("unit", "action", "ours"), UNIT_LIMITS, ids=[" ".join(row[:2]) for row in UNIT_LIMITS])
def test_systemd_allows_at_least_the_time_that_the_work_may_take(unit, action, ours):
    assert evaluate(ours) <= read_unit_limit(unit, action)


def test_every_unit_of_bundlegen_is_listed():
    units = {name.removesuffix(".j2") for name in list_templates() if re.search(r"bundlegen-.*\.service\.j2", name)}
    assert units == {unit for unit, _, _ in UNIT_LIMITS}


def test_kubelet_restarts_a_hung_etcd_within_three_minutes():
    for path in KUBEADM_MANIFESTS:
        probe = yaml.safe_load(lengthen(path.read_text()))["spec"]["containers"][0]["livenessProbe"]
        assert probe["failureThreshold"] * max(probe["periodSeconds"], probe["timeoutSeconds"]) + 30 <= 180


def test_only_the_thresholds_change_in_both_kinds_of_manifest():
    for text in (read_template("manifests/etcd.yaml.j2"), *(path.read_text() for path in KUBEADM_MANIFESTS)):
        assert lengthen(text) == re.sub(r"failureThreshold: 24\n", "failureThreshold: 100\n", text)


def test_liveness_limit_is_that_of_the_shortest_manifest_that_kubelet_may_run(tmp_path):
    def read_limit():
        return run_with_functions(build_install_script(), "POD_MANIFEST=$1/etcd.yaml; print_liveness_limit", tmp_path)

    original = KUBEADM_MANIFESTS[0].read_text()
    (tmp_path / "etcd.yaml").write_text(lengthen(original, "liveness"))
    (tmp_path / ".hidden.yaml").write_text(original)
    (tmp_path / "other.yaml").write_text(original.replace("  name: etcd\n", "  name: other\n"))
    assert read_limit() == ["990"]
    (tmp_path / "etcd.yaml.bak").write_text(original)
    assert read_limit() == ["70"]


PROBE = "    startupProbe:\n      failureThreshold: 24\n"


def test_probes_are_lengthened_unless_that_alone_would_change_the_pod(tmp_path):
    def render(installed):
        (tmp_path / "etcd.yaml").write_text(installed)
        script = """CONF[HOST]=infra1 INITIAL_PEER_URL[infra1]=url POD_MANIFEST=$1/etcd.yaml
            render_restart_manifest "$2" """
        return "\n".join(run_with_functions(build_install_script(), script, tmp_path, KUBEADM_MANIFESTS[0]))

    new = render("")
    kubeadms, both_long = new.replace("Threshold: 100", "Threshold: 24"), new.replace("Threshold: 8", "Threshold: 100")
    assert len({new, kubeadms, both_long}) == 3
    for installed in (new, kubeadms, both_long):
        assert (render(installed), render(installed.replace("100Mi", "1Gi"))) == (installed, new)


def test_comparison_of_pods_ignores_longer_probes_but_no_other_edit(tmp_path):
    def describe(text):
        (tmp_path / "etcd.yaml").write_text(text)
        return run_with_functions(build_install_script(), 'print_comparable_pod "$1"', tmp_path / "etcd.yaml")

    kubeadms = KUBEADM_MANIFESTS[0].read_text()
    assert describe(kubeadms) == describe(lengthen(kubeadms)) == describe(lengthen(kubeadms, "liveness|startup"))
    assert describe(kubeadms) != describe(kubeadms.replace("100Mi", "1Gi"))


@pytest.mark.long("test_probes_are_lengthened_unless_that_alone_would_change_the_pod covers the decision")
@pytest.mark.parametrize("mode", ["kubeadm", "rendered"])
def test_short_probe_of_an_earlier_release_stays_until_the_pod_changes_anyway(host, monkeypatch, mode):
    def add_probe(payload):
        if mode == "rendered":
            file_mode, text = payload.files[POD_MANIFEST]
            payload.files[POD_MANIFEST] = (file_mode, text + PROBE.encode())
        return payload

    stub = host.path("/usr/local/sbin/kubeadm")
    stub.write_text(stub.read_text().replace("printf '    image: ", f"printf '{PROBE}    image: "))
    script = payload_module.fast_install_script()
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(
            payload_module, "fast_install_script", lambda: script.replace("THRESHOLD=100", "THRESHOLD=24")
        )
        host.expect_exit(0, add_probe(Payload(mode=mode)))
    before = host.path(POD_MANIFEST).read_text(), host.read_stub("etcd-pid")
    assert PROBE in before[0]

    # Without its record, the manifest is compared with a generated one, and is generated again.
    host.path(f"{CLUSTER_STATE_DIR}/manifest.record").unlink()
    host.expect_exit(0, add_probe(Payload(mode=mode)))
    host.expect_exit(0, add_probe(renew_payload(mode=mode)))
    assert (host.path(POD_MANIFEST).read_text(), host.read_stub("etcd-pid")) == before

    host.expect_exit(0, add_probe(configure_payload("3-configure", after="2-renew", mode=mode)))
    assert "failureThreshold: 100\n" in host.path(POD_MANIFEST).read_text()
    assert "modified since" not in host.execute(HEALTH).stdout
