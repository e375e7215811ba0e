"""An install whose Pod cannot start names the cause, and does not wait for its whole time limit."""

import json

import pytest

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
