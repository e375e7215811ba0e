"""The rollback of an upgrade, which depends on the etcd versions before and after it.

etcd does not start on data whose cluster version is newer than its own, and raises that version seconds after the last
member has a new minor version. From 3.6, a downgrade lowers it again, but only while every member answers (etcd
``server/etcdserver/version/monitor.go``). Meanwhile, etcd admits no new member (``allowedVersionRange`` in
``server/etcdserver/cluster_util.go``). It ends the downgrade once every member runs the previous version.

A specification cannot request etcd 3.4, so every upgrade has a rollback that keeps all writes.
"""

from __future__ import annotations

from typing import Final

from bundlegen import layout
from bundlegen.kubernetes import parse_etcd_version
from bundlegen.procedure.outline import Outline
from bundlegen.procedure.rollback import roll_back
from bundlegen.procedure.steps import do_on_hosts, expect_line, wait_for_members
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.procedure import Step
from bundlegen.record.visit import format_visit

CANCEL_COMMAND: Final = f"{layout.ETCDCTL_COMMAND} downgrade cancel"


def find_downgrade_target(change: Outline) -> str:
    """Return the cluster version that a rollback must first go back to, such as ``3.5``, or an empty string."""
    old, new = (parse_etcd_version(tag) for tag in (change.previous_etcd_tag, change.etcd_tag))
    return f"{old[0]}.{old[1]}" if old and new and old[:2] < new[:2] else ""


def roll_back_upgrade(change: Outline) -> list[Step]:
    """Return the steps that bring back the previous versions, and leave no downgrade enabled."""
    target = find_downgrade_target(change)
    steps = [_mention_packages(change, step) for step in roll_back(change)]
    if not target:
        return steps
    return [*_lower_cluster_version(change, target), *steps, *_confirm_end_of_downgrade(change, target)]


def _mention_packages(change: Outline, step: Step) -> Step:
    """Add to a step that runs the bundles' ``rollback`` what they cannot do for a member that uses packages."""
    if step.bundle_verb != "rollback" or not change.upgrades_packages:
        return step
    note = (
        "Immediately before you roll back a member, reinstall kubelet and kubeadm "
        f"{change.previous_kubernetes_version} there if you have upgraded them."
    )
    return step.model_copy(update={"note": f"{note} {step.note}".strip()})


def _lower_cluster_version(change: Outline, target: str) -> list[Step]:
    member = change.member_hosts[:1]
    repair_note = (
        "If a member has not been upgraded, start with the rollback of the hosts instead. etcd lowers its version only "
        "while every member answers, and admits no new member during a downgrade. So repair a broken member first: "
        "`bundlegen diagnose` prints the steps, and a member that rejoins gets all writes from the others. If it "
        "cannot be repaired, see `bundlegen help operations/roll-back-an-upgrade`."
    )
    wait_note = (
        f"Repeat the command until it shows the storage version {target}.0 for every member, which takes about ten "
        f"seconds. If a member has failed meanwhile, run `{format_visit(CANCEL_COMMAND)}`, and start again."
    )
    return [
        *wait_for_members(
            change, member, "If every member has been upgraded, check that all are healthy.", repair_note
        ),
        *do_on_hosts(
            member,
            f"Then lower the cluster version to {target}.",
            f"{layout.ETCDCTL_COMMAND} downgrade enable {target}",
            expected_output=expect_line(f"Downgrade enable success{WILDCARD}"),
        ),
        *do_on_hosts(
            member,
            "Then wait until every member has converted its data.",
            f"{layout.ETCDCTL_COMMAND} endpoint status --cluster -w table",
            note=wait_note,
        ),
    ]


def _confirm_end_of_downgrade(change: Outline, target: str) -> list[Step]:
    note = (
        f"etcd ends the downgrade once every member answers with version {target}. If you stop earlier, run "
        f"`{format_visit(CANCEL_COMMAND)}` on a member that still has the new version."
    )
    return wait_for_members(change, change.member_hosts[:1], "Check that all members are healthy again.", note)
