"""The changes to a host or a cluster, grouped by what they mean to an operator.

Every function in ``effects/`` that changes anything starts with ``require_effect GROUP``. A function that names several
groups is a helper of those groups, and any of them admits it. :mod:`bundlegen.bundle.effect_table` says which groups
each task and verb may use.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

EFFECT_GROUPS: Final[Mapping[str, str]] = {
    "files": "place certificates and bundlegen's own files",
    "keys": "generate private keys",
    "verifier": "install the command that verifies signatures",
    "timers": "reload systemd and switch bundlegen's timers",
    # The functions of `files` ask for this group too, depending on the path.
    "configuration": "replace binaries and configuration",
    "profile": "set accounts, owners and kernel parameters",
    "images": "import images",
    "services": "stop and start kubelet and containerd",
    "runtime": "delete the containers and images of the bundled containerd",
    "leadership": "take the cluster lock and move the leadership",
    "trial-pod": "let kubelet start a trial Pod without the member's data",
    "stop-etcd": "stop etcd",
    "pause-etcd": "suspend etcd while its database is copied",
    "new-data": "create and mark the data directory",
    "move-data": "set data aside or move it back",
    "vote": "let a new member vote",
    "restore": "restore a snapshot",
    "unseal": "unseal a snapshot onto the local disk",
    "rejoin": "withhold the Pod manifest during a rejoin",
    "members": "change the member list",
    "alarms": "clear alarms",
    "defragment": "ask etcd to compact its history and to defragment",
    "suspend-kubelet": "suspend kubelet during a defragmentation",
    "snapshots": "save snapshots",
    "backups": "delete old scheduled snapshots, and run backup.afterSnapshot",
    "etcdctl": "run etcdctl",
    "temporary-etcd": "run a temporary etcd or its restore tool",
    "golden-image": "prepare a golden image",
    "first-boot": "find and run a bundle at the first boot",
    "manifests": "edit the control plane's manifests and their files",
    "stop-kubernetes": "stop the control plane's components",
    "stop-old-etcd": "stop the stacked etcd",
    "kubeadm-config": "edit the kubeadm-config ConfigMap",
    "kubeadm-upgrade": "upgrade Kubernetes",
    "join-token": "issue a join token",
    # The remaining groups change only what bundlegen keeps for itself.
    "lock": "take the host's lock",
    "leftovers": "delete bundlegen's temporary files and containers",
    "unpack": "unpack and verify binaries in a temporary directory",
    "records": "write receipts, metrics and bundlegen's records",
    "journal": "keep backups for a rollback",
    "drive": "write receipts or an enrollment file for the workstation",
    "report": "write a report",
}
"""What each group does, as the end of the sentence "A run can ...", in the order in which an approver reads them."""
