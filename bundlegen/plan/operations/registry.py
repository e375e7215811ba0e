"""Every operation there is, as one table. A new one is a row, and a file each in ``templates/change/operations`` and
``templates/install/operations``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from bundlegen import layout
from bundlegen.plan.operations import upgrade_path
from bundlegen.plan.operations.operation import Operation

if TYPE_CHECKING:
    from bundlegen.spec.differences import SpecDifference
    from bundlegen.spec.model import Cluster


def _adopt_refusals(_before: Cluster, after: Cluster) -> Iterator[tuple[str, str]]:
    if after.pki.ca_files is None:
        yield (
            "pki.ca is not set, and members that are there already trust a CA that is theirs",
            "name the cluster's CA: pki.ca.certificate and pki.ca.key, such as copies of etcd/ca.crt and etcd/ca.key",
        )


def _restore_refusals(_before: Cluster, after: Cluster) -> Iterator[tuple[str, str]]:
    """Member and cluster ids follow from URLs and token: with the earlier token, old members could join."""
    if after.etcd.initial_cluster_token is not None:
        yield (
            "etcd.initialClusterToken is set, and a restored cluster needs a token that was never used",
            "take the field out of the specification: bundlegen makes one",
        )


_IN_TURN: Final = "one host after the other, each when the one before has ended with exit code 0"

OPERATIONS: Final = (
    Operation(
        layout.FIRST_CHANGE,
        "Check, carry and run, one host after the other:",
        runs_first="every host",
        creates_cluster=True,
    ),
    Operation(
        "adopt",
        "Check, carry and run, one host after the other; nothing is restarted but kubelet:",
        runs_first="every host",
        is_explicit=True,
        adopts_cluster=True,
        find_blockers=_adopt_refusals,
    ),
    Operation(
        "replace",
        "Check, carry and run, the replaced host first:",
        triggered_by="member moved",
        runs_first="hosts asked for",
        gets_new_keys="hosts asked for",
        is_explicit=True,
        replaces_member=True,
    ),
    Operation(
        "add",
        f"Check, carry and run, in this order, {_IN_TURN}:",
        triggered_by="member added",
        runs_first="added members",
        gets_new_keys="added members",
        can_be_skipped=True,
        adds_members=True,
    ),
    Operation(
        "remove",
        f"Check, carry and run, in this order, {_IN_TURN}:",
        triggered_by="member removed",
        runs_first="removed members",
        can_be_skipped=True,
        removes_members=True,
    ),
    Operation(
        "configure",
        f"Check, carry and run, {_IN_TURN}:",
        triggered_by="setting",
        can_be_skipped=True,
    ),
    Operation(
        "upgrade",
        f"Check, carry and run, {_IN_TURN}; the leader last:",
        triggered_by="version",
        find_blockers=upgrade_path.find_upgrade_blockers,
    ),
    Operation(
        "renew",
        "Check, carry and run, in any order; nothing is restarted:",
        runs_first="hosts asked for",
        gets_new_keys="hosts asked for",
        is_explicit=True,
        can_be_skipped=True,
        # When all certificates have expired, an upgrade cannot run any more until they are renewed.
        tolerates_skipped=("upgrade",),
    ),
    Operation(
        "rotate-ca",
        "Check, carry and run, each when the one before has ended with exit code 0; CHANGE.md says what is confirmed "
        "and in which order:",
        runs_first="every host",
        is_explicit=True,
        rotates_ca=True,
        confirmation_options={"2": "--control-planes-ready", "now": "--accept-downtime"},
    ),
    Operation(
        "restore",
        "Check and carry, with the snapshot beside each. Stop ALL members first (`-- stop` after each command), then "
        "run them in any order; CHANGE.md says what API servers need:",
        runs_first="every member",
        gets_new_keys="added members",
        is_explicit=True,
        restores_cluster=True,
        find_blockers=_restore_refusals,
    ),
)
"""Those that an edit asks for are in the order in which to do them, if there are several: first every member healthy,
then the members, then what they run."""
_BY_NAME: Final = {operation.name: operation for operation in OPERATIONS}
CREATE: Final = next(operation for operation in OPERATIONS if operation.creates_cluster)
REMOVE: Final = next(operation for operation in OPERATIONS if operation.removes_members)


def operations_for_differences(differences: Iterable[SpecDifference]) -> tuple[Operation, ...]:
    """The operations that the differences ask for, in the order in which to do them."""
    kinds = {each.kind for each in differences}
    return tuple(each for each in OPERATIONS if each.triggered_by in kinds)


def get_operation(name: str) -> Operation:
    """The operation ``name``; one that is nothing but unknown where this bundlegen does not have it."""
    return _BY_NAME.get(name, Operation(name, "", is_known=False))
