"""The check that a control plane's controller manager and scheduler act, with which every end-to-end test ends."""

from __future__ import annotations

import json
import time
import uuid
from subprocess import CompletedProcess

from tests.e2e.rig import kubernetes
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session

# Seconds. A controller exits when it loses its lease, and kubelet waits up to five minutes before it restarts one.
_PATIENCE = 360
_ADMIN_CONF = "/etc/kubernetes/admin.conf"
_COMPONENTS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
_REPLICA_SETS = "/apis/apps/v1/namespaces/default/replicasets"


def assert_controllers_act(session: Session) -> None:
    """Assert that a ReplicaSet gets a Pod, and that the scheduler judges it. Do nothing without a ready API server."""
    ready_hosts = (host for host in session.hosts if _is_control_plane(host) and _is_ready(session, host))
    if (host := next(ready_hosts, None)) is None:
        return
    name = f"closing-check-{uuid.uuid4().hex[:8]}"
    deadline = time.monotonic() + _PATIENCE
    try:
        while problem := _find_problem(session, host, name):
            assert time.monotonic() < deadline, f"on {host.name}: {problem}"
            time.sleep(0.5)
    finally:
        _request(session, host, "delete", f"{_REPLICA_SETS}/{name}")


def _is_control_plane(host: Host) -> bool:
    files = (_ADMIN_CONF, *(f"/etc/kubernetes/manifests/{component}.yaml" for component in _COMPONENTS))
    return host.is_up and all(host.path(file).exists() for file in files)


def _is_ready(session: Session, host: Host) -> bool:
    return _request(session, host, "get", "/readyz").returncode == 0


def _find_problem(session: Session, host: Host, name: str) -> str:
    """Create the ReplicaSet unless it exists, and return what has not happened yet."""
    created = _request(session, host, "create", _REPLICA_SETS, _describe_replica_set(name))
    if created.returncode != 0 and "AlreadyExists" not in created.stderr:
        return f"the API server does not create a ReplicaSet: {created.stderr}"
    listed = _request(session, host, "get", f"/api/v1/namespaces/default/pods?labelSelector=app={name}")
    if listed.returncode != 0:
        return f"the API server does not list Pods: {listed.stderr}"
    pods = json.loads(listed.stdout)["items"]
    if not pods:
        return "the controller manager creates no Pod for a ReplicaSet"
    if not any(condition["type"] == "PodScheduled" for condition in pods[0]["status"].get("conditions", ())):
        return "the scheduler ignores a new Pod"
    return ""


def _describe_replica_set(name: str) -> str:
    """Return a ReplicaSet whose Pod fits no node. The scheduler records that, and no container has to start."""
    pod = {"nodeSelector": {"absent": "label"}, "containers": [{"name": "none", "image": "none"}]}
    spec = {
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
    }
    return json.dumps({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": name}, "spec": spec})


def _request(session: Session, host: Host, verb: str, path: str, body: str | None = None) -> CompletedProcess[str]:
    """Send a request to the host's own API server, as its administrator."""
    address = host.spec.addresses[0].partition("/")[0]
    options = (
        f"--kubeconfig={host.shared_path(_ADMIN_CONF)}",
        f"--server=https://{f'[{address}]' if ':' in address else address}:6443",
        "--request-timeout=15s",
    )
    argv = [kubernetes.kubectl(kubernetes.NEWEST) / "kubectl", *options, verb, f"--raw={path}"]
    return session.run([*argv, *(["--filename=-"] if body else [])], stdin=body, check=False)
