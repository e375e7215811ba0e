"""An install whose Pod cannot start names the cause, and does not wait for its whole time limit."""

import json

import pytest

from bundlegen.kubernetes import RELEASES_BY_MINOR
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.payload import Payload

# Like kubelet, it has a new error each time. The installer looks once a second.
JOURNALCTL = r"""#!/bin/bash
[[ $* == *kubelet* && -e /etc/kubernetes/manifests/etcd.yaml ]] || exit 0
echo "E0102 $(date +%T.%N) \"Error syncing pod, skipping\" err=\"desc = CAUSE\" pod=\"kube-system/etcd-infra0\""
"""
# This kubelet never starts a container.
IDLE_KUBELET = '#!/bin/bash\n[[ $1 == --run ]] && exec /usr/bin/sleep 600\nexec /usr/local/sbin/real-kubelet "$@"\n'


@pytest.mark.parametrize(
    ("cause", "options"),
    [
        ("cannot pull registry.k8s.io/pause:3.10", ()),
        pytest.param("context deadline exceeded", ("--wait", "3"), marks=pytest.mark.long("it waits for a time limit")),
    ],
)
def test_first_error_quotes_what_kubelet_has_logged(host, cause, options):
    host.write("/usr/local/sbin/journalctl", JOURNALCTL.replace("CAUSE", cause)).chmod(0o755)
    host.path("/usr/local/sbin/kubelet").rename(host.path("/usr/local/sbin/real-kubelet"))
    host.write("/usr/local/sbin/kubelet", IDLE_KUBELET).chmod(0o755)
    output = host.expect_exit(13, Payload(), *options)
    reason = f"etcd did not become healthy: kubelet cannot start the etcd Pod: {cause}"
    assert f"First error: {reason}" in output
    assert reason in json.dumps(json.loads(host.receipts()[-1].read_text()))
    assert " 60 s: " not in output


POD = 'pod="kube-system/etcd-m1"'
DENIAL = f'"Pod admission denied" podUID="1" {POD} reason="OutOfcpu" message="no \\"cpu\\""'
# The forms of kubelet's denial by their first minor version, from pkg/kubelet/lifecycle/predicate.go, kubelet.go and
# allocation/allocation_manager.go at each release.
DENIALS = {
    22: f'"Failed to admit pod, unexpected error while attempting to recover" {POD} err="no cpu"',
    31: DENIAL,
    36: f'{DENIAL} operation="add"',
}
# The fields that follow the error in pkg/kubelet/pod_workers.go. klog quotes a UID only in later versions.
FAILURES = {22: f"{POD} podUID=1", 28: f'{POD} podUID="1"'}


def select_form(forms, minor):
    return forms[max(first for first in forms if first <= minor)]


def test_reason_is_read_from_the_log_of_every_supported_kubelet():
    error = '"Error syncing pod, skipping" err="failed to \\"StartContainer\\": rpc error: desc = no image"'
    table = {}
    for minor in RELEASES_BY_MINOR:
        table[f"log='I0102 {select_form(DENIALS, minor)}'"] = "the Pod was not admitted: no cpu"
        table[f"log='E0102 {error} {select_form(FAILURES, minor)}'"] = "no image"
    table[f"""log='E0102 "Error syncing pod, skipping" {POD} new="x" err="no image" newer="y"'"""] = "no image"
    table[f"log='I0102 {DENIAL.replace('etcd-m1', 'other-m1')}'"] = "none"
    setup = """stub kubelet_log 'printf "%s\\n" "${log}"'"""
    assert_decisions('show "$(find_pod_start_error etcd 9 || echo none)"', setup, table)
