"""The procedures of the operations that go from host to host, and never stop the whole cluster on purpose."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.procedure import control_planes, unlisted_control_planes
from bundlegen.procedure.outline import BundleHost, Outline, OutlineHost
from bundlegen.procedure.preparation import deliver_files, prepare_machines, run_preflight
from bundlegen.procedure.rollback import roll_back, roll_back_with_bundles
from bundlegen.procedure.steps import ROLLED_BACK_LINE, do_at, do_on_hosts, make_optional, run_bundles, wait_for_members
from bundlegen.procedure.way_back import roll_back_upgrade
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.bundle_commands import format_installed_command
from bundlegen.record.formatting import quorum_size
from bundlegen.record.procedure import Procedure, Step

_RUN: Final = "Run the members' bundles."
_ANY_ORDER: Final = "Any order works."
_ROTATION_OPTIONS: Final = {"2": ("--control-planes-ready",), "now": ("--accept-downtime",)}
"""The option with which the operator confirms a round of a CA rotation on each member."""


def format_stop_command(cluster: str, *, has_verifier: bool = False) -> str:
    """Return the command that stops a member on its host, unless the cluster cannot spare it."""
    return format_installed_command(cluster, "stop", "--local", has_verifier=has_verifier)


def _format_old_machine_stop(change: Outline) -> str:
    """Return the line that stops the first member of the change on the machine that has been installed so far."""
    return f"sudo {format_stop_command(change.cluster, has_verifier=bool(change.previous_signer))}"


def list_create_steps(change: Outline) -> Procedure:
    """Return the procedure of a new cluster."""
    quorum = quorum_size(len(change.members))
    note = f"etcd starts to serve when {quorum} members run." if quorum > 1 else ""
    steps = run_bundles(change, change.member_hosts, _RUN, note=note)
    # Only the last member has a quorum while the operator is still there.
    steps += _prove_backup(change, change.member_hosts[-1:])
    if change.control_planes:
        steps += make_optional(wait_for_members(change, change.member_hosts[-1:], "Check that the members are ready."))
        return _assemble(change, steps, new_machines=change.member_hosts)
    connection = do_at(
        "control-planes",
        "Then connect the API servers, if any.",
        kind="copy-credentials",
        copies_client_key=True,
        note="See `bundlegen help control-plane`.",
    )
    procedure = _assemble(change, steps, new_machines=change.member_hosts)
    return procedure.model_copy(update={"verification": (*procedure.verification, *connection)})


def list_adopt_steps(change: Outline) -> Procedure:
    """Return the procedure that takes over a running cluster."""
    steps = run_bundles(change, change.member_hosts, _RUN, note=f"{_ANY_ORDER} Only kubelet restarts.")
    return _assemble(change, steps)


def list_configure_steps(change: Outline) -> Procedure:
    """Return the procedure that applies new settings."""
    note = f"{_ANY_ORDER} If you skip a host, its next bundle either applies this change too, or asks you to run it."
    return _assemble(change, run_bundles(change, change.member_hosts, _RUN, note=note))


def list_upgrade_steps(change: Outline) -> Procedure:
    """Return the procedure that installs new versions."""
    note = "Upgrade the leader last; a bundle's `-- preflight` reports which member it is. Do not skip any host."
    preflight_note = ""
    if change.upgrades_packages:
        note += (
            f" Immediately before a host runs its bundle, install kubelet and kubeadm {change.kubernetes_version} "
            "there, and wait until the member is healthy again. Never do this on two hosts at once, because a kubelet "
            "of another minor version restarts etcd."
        )
        preflight_note = "The checks fail while kubeadm is too old, so repeat them after you upgrade it on the host."
    steps = run_bundles(change, change.member_hosts, _RUN, note=note)
    return _assemble(change, steps, preflight_note=preflight_note, rollback=roll_back_upgrade(change))


def list_renew_steps(change: Outline) -> Procedure:
    """Return the procedure that installs new certificates."""
    note = f"{_ANY_ORDER} Nothing restarts."
    if len(change.member_hosts) == 1:
        note = (
            "Nothing restarts. If a new machine takes over the host's address and data disk, first stop the member "
            f"with `{_format_old_machine_stop(change)}` and switch the old machine off. The bundle then "
            "starts the member on the new machine, where you run it like a first bundle."
        )
    steps = run_bundles(change, change.member_hosts, _RUN, note=note)
    return _assemble(change, [*steps, *unlisted_control_planes.renew_credentials(change)])


def list_rotate_ca_steps(change: Outline) -> Procedure:
    """Return the procedure of one round of a CA rotation."""
    options = () if change.control_planes_ready else _ROTATION_OPTIONS.get(change.ca_round, ())
    note = _describe_rotation_round(change)
    steps = run_bundles(change, change.member_hosts, _RUN, "install", *options, note=note)
    if change.ca_round in ("1", "now", "renewal"):
        steps += unlisted_control_planes.replace_ca(change)
    rollback = [*roll_back(change), *unlisted_control_planes.revert_ca(change)]
    return _assemble(change, steps, preflight_options=options, rollback=rollback)


def _describe_rotation_round(change: Outline) -> str:
    """Return what to know about the members' bundles of a CA rotation."""
    if change.ca_round == "now":
        return "THE DOWNTIME BEGINS HERE, and lasts until an API server has restarted with the new CA. Do not pause."
    if change.ca_round == "1":
        note = (
            f"{_ANY_ORDER} Nothing restarts on the members. The bundles of the second round refuse to run until every "
            "member has completed this one, but they cannot check the control planes."
        )
        if change.control_planes:
            note += " If you import the receipts, the build of that round does."
        return note
    if change.ca_round == "2" and not change.control_planes_ready:
        return f"{_ANY_ORDER} The option confirms that every API server has its client certificate from the new CA."
    return _ANY_ORDER


def list_add_steps(change: Outline) -> Procedure:
    """Return the procedure in which members join."""
    joining = [host for host in change.member_hosts if not change.was_member(host)]
    existing = [host for host in change.member_hosts if change.was_member(host)]
    steps = [
        *run_bundles(change, joining, "Add the new members, which copy the data from the others."),
        *_prove_backup(change, joining),
        *_update_member_lists(change, existing),
        *unlisted_control_planes.set_endpoints(change),
    ]
    rollback = [*unlisted_control_planes.revert_endpoints(change), *roll_back_with_bundles(change)]
    return _assemble(change, steps, new_machines=joining, checked_hosts=[*joining[:1], *existing], rollback=rollback)


def list_remove_steps(change: Outline) -> Procedure:
    """Return the procedure in which members leave, or in which a remaining member removes those that are lost."""
    removed_names = {member.name for member in change.removed_members}
    leaving = [host for host in change.member_hosts if host.name in removed_names]
    remaining = [host for host in change.member_hosts if host.name not in removed_names]
    steps = unlisted_control_planes.set_endpoints(change)
    if leaving:
        note = "If one of these hosts no longer exists, skip it. The next bundle removes its member."
        steps += run_bundles(
            change,
            leaving,
            "Remove the members from the cluster, and uninstall them.",
            note=note if len(leaving) > 1 else "",
            expected_output=(WILDCARD, ROLLED_BACK_LINE),
        )
        steps += _update_member_lists(change, remaining)
    else:
        steps += run_bundles(change, remaining[:1], "Remove the lost members from the cluster.")
        steps += _update_member_lists(change, remaining[1:])
    rollback = unlisted_control_planes.revert_endpoints(change, "If no member has been removed yet, point")
    procedure = _assemble(change, steps, checked_hosts=[*leaving[:1], *remaining], rollback=rollback)
    checks = control_planes.check_before_removal(change) if leaving else []
    return procedure.model_copy(update={"preparation": (*procedure.preparation, *checks)})


def list_replace_steps(change: Outline) -> Procedure:
    """Return the procedure that re-creates one member, or moves it to another address."""
    replaced, *others = change.member_hosts
    confirmation = do_on_hosts(
        [replaced],
        f"Make sure that the old member on {replaced.name} is lost or stopped.",
        kind="confirm",
        stops_member=True,
        note=f"Do this in the change window. If it is running, stop it with `{_format_old_machine_stop(change)}`, "
        "which refuses if the cluster cannot spare it. If a new machine takes its place, then switch the old one off "
        "for good, and give the new one its address. If the member is down only because its disk is not mounted, "
        "mount the disk and do not run this change.",
    )
    steps = [
        *run_bundles(change, [replaced], "Replace the member, which copies any data that it lacks from the others."),
        *_prove_backup(change, [replaced]),
        *_update_member_lists(change, others),
        *unlisted_control_planes.set_endpoints(change),
    ]
    restart = do_on_hosts(
        [replaced],
        "If you have stopped the old member, and the bundle has not removed it, start it again.",
        note="Run `systemctl start kubelet` on the machine that has its data.",
    )
    rollback = [*unlisted_control_planes.revert_endpoints(change), *roll_back_with_bundles(change), *restart]
    procedure = _assemble(change, steps, new_machines=[replaced], rollback=rollback)
    return procedure.model_copy(update={"preparation": (*confirmation, *procedure.preparation)})


def _prove_backup(change: Outline, hosts: Sequence[BundleHost]) -> list[Step]:
    """Return the step that shows that the snapshots of new machines leave them, if the site has a program for that."""
    return do_on_hosts(
        hosts if change.after_snapshot else (),
        "Take a snapshot, and check that its copy has reached the backup storage.",
        f"{layout.SNAPSHOT_COMMAND} --scheduled",
        kind="take-snapshot",
    )


def _update_member_lists(change: Outline, hosts: Sequence[BundleHost]) -> list[Step]:
    # The next bundle of these hosts requires a replacement, but includes an addition or a removal.
    deadline = "time before the next change" if change.operation == "replace" else "later time"
    note = f"Nothing restarts, so you can do this at any {deadline}."
    return run_bundles(change, hosts, "Update the member list on the other members.", note=note)


def _assemble(
    change: Outline,
    member_steps: Sequence[Step],
    *,
    new_machines: Sequence[BundleHost] = (),
    checked_hosts: Sequence[BundleHost] | None = None,
    preflight_options: Sequence[str] = (),
    preflight_note: str = "",
    rollback: Sequence[Step] | None = None,
) -> Procedure:
    """Surround the steps of an operation with those that all of them have.

    Args:
        change: The change.
        member_steps: The steps that precede the control planes' bundles.
        new_machines: The members that may have nothing installed.
        checked_hosts: The hosts whose preflight checks can pass before any bundle has run. By default, these are the
            members. The checks of a control plane contact the members, so they may depend on the members' bundles.
        preflight_options: The options that those checks need.
        preflight_note: What to know about those checks.
        rollback: The steps of the rollback, if :func:`roll_back` does not apply.
    """
    new_control_planes = [host for host in change.control_plane_hosts if not host.after and change.operation != "adopt"]
    if checked_hosts is None:
        checked_hosts = change.member_hosts or change.hosts
    member_names = {member.name for member in change.members}
    remaining_hosts: list[OutlineHost] = [host for host in change.hosts if host.name in member_names]
    if len(remaining_hosts) == 1 and new_machines:
        # Only another host can find that a firewall closes the new machine's client port.
        remaining_hosts += [member for member in change.members if member.name != remaining_hosts[0].name][:1]
    return Procedure(
        preparation=(
            *prepare_machines(change, [*new_machines, *new_control_planes]),
            *deliver_files(change),
            *run_preflight(change, checked_hosts, *preflight_options, note=preflight_note),
        ),
        implementation=(*member_steps, *control_planes.update_control_planes(change)),
        verification=tuple(make_optional(wait_for_members(change, remaining_hosts))),
        rollback=tuple(roll_back(change) if rollback is None else rollback),
    )
