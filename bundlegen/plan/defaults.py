"""The defaults for snapshots, the health timer and the CA key, and how an existing cluster comes to have them.

The history omits unset fields, so in a recorded specification, an absent section or timer means that it is off. The
planner therefore writes these defaults out. The lack of one is not an edit, so it never blocks an operation.
"""

from __future__ import annotations

from typing import Final

from bundlegen.plan.recorded_spec import with_ca_key_host
from bundlegen.spec.model import Cluster
from bundlegen.spec.sections import Backup, HealthSpec
from bundlegen.spec.types import NO_HOST

_LOCAL_TIME_SCHEDULE: Final = "*-*-* 02:00:00"
"""The schedule that the history has for a ``backup`` section that was written without one before 0.11."""
_PULL_POLICY: Final = "imagePullCredentialsVerificationPolicy"


def apply_defaults(spec: Cluster) -> Cluster:
    """Return ``spec`` with the default for each protection that it does not mention."""
    backup = spec.backup if _mentions_backup(spec) else Backup()
    if backup is not None:
        # Mark the schedule as set, so that postpone_defaults keeps it.
        backup = backup.model_copy(update={"schedule": backup.schedule})
    timed = spec if _mentions_timer(spec) else _with_health_timer(spec, timer=True)
    return with_ca_key_host(timed, spec.pki.ca_key_host or NO_HOST).model_copy(update={"backup": backup})


def postpone_defaults(spec: Cluster, previous: Cluster) -> Cluster:
    """Return ``spec`` with its defaults, except for those that the cluster does not have in ``previous``."""
    cluster = with_service_defaults(apply_defaults(spec), previous)
    if previous.backup is None and not _mentions_backup(spec):
        cluster = cluster.model_copy(update={"backup": None})
    has_schedule = spec.backup is not None and "schedule" in spec.backup.model_fields_set
    if cluster.backup and not has_schedule and previous.backup and previous.backup.schedule == _LOCAL_TIME_SCHEDULE:
        backup = cluster.backup.model_copy(update={"schedule": _LOCAL_TIME_SCHEDULE})
        cluster = cluster.model_copy(update={"backup": backup})
    if previous.health_timer is None and not _mentions_timer(spec):
        cluster = cluster.model_copy(update={"health": spec.health})
    if spec.pki.ca_key_host is None and previous.ca_key_host in {host.name for host in spec.hosts}:
        cluster = with_ca_key_host(cluster, previous.ca_key_host)
    return cluster


def with_service_defaults(cluster: Cluster, previous: Cluster | None = None) -> Cluster:
    """Return ``cluster`` with the defaults that restart a service. With ``previous``, only those that it has."""
    return with_containerd_defaults(with_kubelet_defaults(cluster, previous), previous)


def with_containerd_defaults(cluster: Cluster, previous: Cluster | None = None) -> Cluster:
    """Return ``cluster`` with the setting that keeps the bundled containerd from loading other files than its own.

    Args:
        cluster: The specification.
        previous: The cluster before the change, which must already have the setting. None brings it in any case.
    """
    if cluster.binaries is None or cluster.image_store.load_drop_ins is not None:
        return cluster
    if previous is not None and previous.image_store.load_drop_ins is not False:
        return cluster
    return cluster.model_copy(update={"containerd": cluster.image_store.model_copy(update={"load_drop_ins": False})})


def with_kubelet_defaults(cluster: Cluster, previous: Cluster | None = None) -> Cluster:
    """Return ``cluster`` with the setting that keeps an imported image usable without a registry.

    After an interrupted pull, kubelet asks the registry at every start of that image whether the Pod may use it
    (pkg/kubelet/images/pullmanager). That separates tenants, which a member does not have.

    Args:
        cluster: The specification.
        previous: The cluster before the change, which must already have the setting. None brings it in any case.
    """
    settings = cluster.kubelet.extra_config
    gates = settings.get("featureGates")
    is_gate_off = isinstance(gates, dict) and gates.get("KubeletEnsureSecretPulledImages") is False
    if not cluster.kubernetes.verifies_image_pulls or is_gate_off or _PULL_POLICY in settings:
        return cluster
    if previous is not None and _PULL_POLICY not in previous.kubelet.extra_config:
        return cluster
    kubelet = cluster.kubelet.model_copy(update={"extra_config": {**settings, _PULL_POLICY: "NeverVerify"}})
    return cluster.model_copy(update={"kubelet": kubelet})


def adopt_defaults(cluster: Cluster, spec: Cluster) -> Cluster:
    """Return ``cluster``, which is the target of a change, with the defaults of ``spec`` that it still lacks."""
    safe = apply_defaults(spec)
    cluster = with_ca_key_host(cluster, safe.pki.ca_key_host)
    return cluster.model_copy(update={"backup": safe.backup, "health": safe.health})


def apply_first_release_defaults(spec: Cluster) -> Cluster:
    """Return what ``spec`` meant to bundlegen 0.1, whose stores do not record it."""
    cluster = with_ca_key_host(spec, spec.pki.ca_key_host or spec.hosts[0].name)
    pki = cluster.pki.model_copy(update={"seal": bool(spec.pki.seal)})
    cluster = _with_health_timer(cluster, timer=spec.health_timer)
    return cluster.model_copy(update={"pki": pki, "backup": spec.backup})


def _mentions_backup(spec: Cluster) -> bool:
    """Return whether ``spec`` has a ``backup`` section or turns it off, which leaves the field set to None."""
    return "backup" in spec.model_fields_set


def _mentions_timer(spec: Cluster) -> bool:
    return spec.health is not None and "timer" in spec.health.model_fields_set


def _with_health_timer(cluster: Cluster, *, timer: bool | None) -> Cluster:
    health = (cluster.health or HealthSpec()).model_copy(update={"timer": timer})
    return cluster.model_copy(update={"health": health})
