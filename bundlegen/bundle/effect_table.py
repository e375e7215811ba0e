"""The effects that each task and verb may use. The installers refuse all others.

``tests/lint/test_effect_table.py`` compares every row with the call graph, in both directions.
``tests/shell/test_effect_use.py`` compares it with what real runs use.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple


class EffectRow(NamedTuple):
    """The effects that a task, a verb or a phase of a run may use.

    Attributes:
        subject: When the row applies.
        groups: The keys of ``EFFECT_GROUPS`` that it allows, separated by white space.
    """

    subject: str
    groups: str


_RENEWAL: Final = "leftovers records journal files keys timers"
_STOP: Final = f"""{_RENEWAL} unpack configuration profile images services runtime leadership stop-etcd pause-etcd
    snapshots"""
_RESTART: Final = f"{_STOP} trial-pod"
_NEW_MEMBER: Final = f"{_RESTART} new-data move-data temporary-etcd vote"

_SHARED_ROWS: Final[Mapping[str, EffectRow]] = {
    "start": EffectRow("Every run, before its verb", "lock leftovers records drive"),
    "checks": EffectRow("Every preflight check", ""),
    "preflight": EffectRow("The verb", "unpack"),
    "plan": EffectRow("The verb", ""),
    "identify": EffectRow("The verb", ""),
    "health": EffectRow("The verb, and the health timer", "records report"),
    "report": EffectRow("The verb, which also enrolls the host", "lock leftovers journal drive report keys verifier"),
    "enroll": EffectRow("The verb", "lock leftovers journal drive keys verifier"),
}

MEMBER_ROWS: Final[Mapping[str, EffectRow]] = {
    **_SHARED_ROWS,
    "before-reboot": EffectRow(
        "The part that health --before-reboot adds, which no timer runs", "leadership trial-pod"
    ),
    "maintain": EffectRow("The verb", "leadership alarms defragment snapshots etcdctl suspend-kubelet"),
    "scheduled-maintain": EffectRow("The defragmentation timer", "leadership alarms defragment snapshots etcdctl"),
    "scheduled-snapshot": EffectRow("The snapshot timer", "lock leftovers records snapshots backups etcdctl"),
    "snapshot": EffectRow("The verb", "lock leftovers records pause-etcd snapshots etcdctl temporary-etcd"),
    "etcdctl": EffectRow("The verb, which runs any command that the operator gives it", "etcdctl"),
    "shutdown": EffectRow("The shutdown of the host", "leadership stop-etcd pause-etcd snapshots"),
    "vote": EffectRow("The wait of a new member for its vote", "lock leftovers vote"),
    "install": EffectRow("Every install, until its task begins", "lock leftovers"),
    "resume": EffectRow(
        "Finishing an interrupted run", "leftovers records journal keys timers services leadership trial-pod"
    ),
    "repair": EffectRow(
        "A repeated run, which repairs lost images or a damaged store of the bundled containerd",
        "records timers images services runtime leadership stop-etcd pause-etcd alarms snapshots",
    ),
    "renew": EffectRow("Installing the files that need no restart", _RENEWAL),
    "remove-lost": EffectRow("The same, and removing lost members", f"{_RENEWAL} leadership members"),
    "revive": EffectRow("Starting an installed member that is not serving", f"{_NEW_MEMBER} etcdctl"),
    "configure": EffectRow("Changing a member's configuration", f"{_RESTART} new-data"),
    "upgrade": EffectRow("Changing a member's etcd version", f"{_RESTART} etcdctl"),
    "trust": EffectRow("Trusting only the new CA", f"{_RESTART} etcdctl"),
    "trust_now": EffectRow("Replacing the CA with downtime", _RESTART),
    "adopt": EffectRow(
        "Taking over a running member", f"{_RENEWAL} unpack configuration profile services leadership trial-pod"
    ),
    "create": EffectRow("Installing a new cluster, or reinstalling an uninstalled member", f"{_NEW_MEMBER} members"),
    "join": EffectRow("Adding a member", f"{_NEW_MEMBER} members"),
    "replace": EffectRow("Replacing a lost member", f"{_STOP} new-data move-data temporary-etcd members alarms vote"),
    "move": EffectRow("Changing a member's address", f"{_RESTART} members"),
    "restore": EffectRow("Restoring a snapshot", f"{_NEW_MEMBER} restore unseal alarms etcdctl"),
    "leave": EffectRow(
        "Removing this host's member, which a rollback then uninstalls",
        "records journal leadership trial-pod stop-etcd pause-etcd new-data members snapshots etcdctl",
    ),
    "prepare": EffectRow(
        "The verb", "leftovers unpack records journal files timers configuration profile images services unseal"
    ),
    "stop": EffectRow(
        "The verb",
        """lock leftovers unpack records journal files timers configuration services leadership stop-etcd pause-etcd
        snapshots trial-pod""",
    ),
    "rejoin": EffectRow(
        "The verb",
        """leftovers records journal timers profile services leadership stop-etcd pause-etcd new-data move-data rejoin
        members alarms snapshots temporary-etcd trial-pod vote""",
    ),
    "bake": EffectRow("The verb", "leftovers unpack journal files timers configuration golden-image"),
    "hygiene": EffectRow("The verb", ""),
    "firstboot": EffectRow(
        "The first boot of a golden image, around its install", "leftovers journal timers first-boot"
    ),
    "rollback": EffectRow(
        "Every rollback and uninstall. This row only informs, because a rollback is never refused",
        """lock leftovers unpack records journal files timers configuration profile images services runtime leadership
        stop-etcd pause-etcd new-data move-data members snapshots trial-pod""",
    ),
}

CONTROL_PLANE_ROWS: Final[Mapping[str, EffectRow]] = {
    **_SHARED_ROWS,
    "install": EffectRow(
        "Installing the files and images", "unpack records journal files keys timers configuration images services"
    ),
    "resume": EffectRow(
        "Finishing an interrupted run", "records journal keys timers images services manifests stop-kubernetes"
    ),
    "repair": EffectRow(
        "Repairing a damaged store of the bundled containerd", "records timers images services runtime"
    ),
    "switch": EffectRow(
        "Switching the API server from another etcd cluster",
        """unpack records journal files keys timers configuration images services stop-kubernetes stop-old-etcd
        kubeadm-config""",
    ),
    "link": EffectRow("The verb", "records journal services manifests stop-kubernetes kubeadm-config"),
    "apply-config": EffectRow("The verb", "records journal services manifests stop-kubernetes kubeadm-config"),
    "upgrade": EffectRow("The part that apply-config --upgrade adds", "records journal kubeadm-upgrade"),
    "join": EffectRow("The verb", "join-token"),
    "snapshot": EffectRow("The verb", "snapshots etcdctl"),
    "stop": EffectRow("The verb", "unpack records journal snapshots etcdctl services stop-kubernetes"),
    "rollback": EffectRow(
        "Every rollback and uninstall. This row only informs, because a rollback is never refused",
        """lock leftovers unpack records journal files timers images services runtime manifests stop-kubernetes
        kubeadm-config""",
    ),
}
