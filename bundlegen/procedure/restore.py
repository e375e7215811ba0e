"""The procedure that re-creates an existing cluster from a snapshot."""

from __future__ import annotations

from typing import Final

from bundlegen import layout
from bundlegen.procedure import control_planes, unlisted_control_planes
from bundlegen.procedure.outline import Outline
from bundlegen.procedure.preparation import copy_snapshot, deliver_files, prepare_machines
from bundlegen.procedure.rollback import roll_back_with_bundles
from bundlegen.procedure.steps import (
    do_at,
    do_on_control_planes,
    do_on_hosts,
    expect_line,
    run_bundles,
    wait_for_members,
)
from bundlegen.procedure.unlisted_control_planes import API_SERVER_MANIFEST, PARK_COMMAND, PARKED_MANIFEST
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.procedure import Procedure, Step

STOP_API_SERVER_COMMAND: Final = f"test ! -e {API_SERVER_MANIFEST} || {PARK_COMMAND}"
START_API_SERVER_COMMAND: Final = (
    f"test ! -e {PARKED_MANIFEST} || mv -n {PARKED_MANIFEST} {API_SERVER_MANIFEST}; "
    "pkill -x kube-controller; pkill -x kube-scheduler; systemctl restart kubelet"
)


def list_restore_steps(change: Outline) -> Procedure:
    """Return the procedure of a restore."""
    members = change.member_hosts
    installer = layout.installed_script_path(change.cluster)
    previous_names = {member.name for member in change.members_before}
    return Procedure(
        preparation=(
            *prepare_machines(change, [host for host in members if not change.was_member(host)]),
            *deliver_files(change),
            *copy_snapshot(change),
            *prepare_members(change),
        ),
        implementation=(
            *_stop_api_servers(change, "the restored data"),
            *run_bundles(
                change,
                [host for host in members if host.name in previous_names],
                "Stop ALL old members.",
                "stop",
                note="If a host is down or has been replaced, make sure that it cannot come back with its old data.",
                parallel=True,
                expected_output=expect_line("etcd has been stopped on this host. Its data has not been moved."),
            ),
            *do_on_hosts(
                change.removed_members,
                "Uninstall the members that are not part of the restored cluster.",
                f"test ! -e {installer} || bash {installer} uninstall --no-etcd",
                kind="uninstall",
                note="If a host is down, make sure that it cannot come back with its old data.",
                parallel=True,
            ),
            *run_bundles(
                change,
                members,
                "Restore the members.",
                note="They can do this at the same time. While an old member responds, a bundle changes nothing.",
                parallel=True,
            ),
            *wait_for_members(change, members, "Wait until all members are healthy."),
            *_reconnect_kubernetes(change),
        ),
        verification=tuple(control_planes.wait_for_api_servers(change.control_planes)),
        rollback=tuple(_roll_back(change)),
    )


def prepare_members(change: Outline) -> list[Step]:
    """Return the step that does the part of a restore that needs no downtime."""
    note = "This runs the preflight checks. A new machine also gets its binaries, images and certificates."
    if change.seals_snapshot:
        note += " Each member unseals the snapshot, and keeps it in `/var/lib/bundlegen` until the restore."
    if any(map(change.was_member, change.member_hosts)):
        note += f" On a reinstalled one, open TCP ports {change.client_port} and {change.peer_port} again."
    return run_bundles(
        change,
        change.member_hosts,
        "Prepare the members, which causes no downtime.",
        "prepare",
        note=note,
        parallel=True,
        expected_output=(WILDCARD, f"Prepared. {WILDCARD}"),
    )


def _reconnect_kubernetes(change: Outline) -> list[Step]:
    """Return the steps that start Kubernetes on the restored members.

    An API server must never start with outdated endpoints. A kubelet that has not reached an API server since its own
    start removes no Pod (deletePod in kubernetes/pkg/kubelet/kubelet.go), so it could not replace that one.
    """
    return [
        *control_planes.install_files(change),
        *control_planes.link(change, "set-endpoints", "Give the stopped API servers the members' addresses."),
        *unlisted_control_planes.edit_manifest(change, PARKED_MANIFEST),
        *_start_api_servers(change),
        # The ConfigMap is part of the restored data, so it may be outdated even if the members have not changed.
        *control_planes.link(change, "upload-config", "Wait for the API servers, and update kubeadm's configuration."),
        *unlisted_control_planes.edit_stored_config(change),
        *control_planes.restart_runtime(change),
        *_restart_kubelets("the restored data"),
    ]


def _roll_back(change: Outline) -> list[Step]:
    """Return the steps that put the old data back. Like the restore, they replace the data under Kubernetes."""
    old_members = [host for host in change.member_hosts if change.was_member(host)] or change.members_before
    set_old_endpoints = do_at(
        "control-planes",
        "Point the API servers at the old members' addresses again.",
        kind="set-endpoints",
        note=f"Set `--etcd-servers={','.join(change.previous_endpoints)}` in `{PARKED_MANIFEST}`.",
    )
    return [
        *_stop_api_servers(change, "the old data"),
        *roll_back_with_bundles(change),
        *do_on_hosts(change.removed_members, "Run the last bundle that the host had, which puts its old data back."),
        *wait_for_members(change, old_members[:1], "Wait until the old members are healthy."),
        *(set_old_endpoints if change.has_new_endpoints and not change.control_planes else ()),
        *_start_api_servers(change),
        # A control plane whose first bundle was rolled back has no health command.
        *control_planes.wait_for_api_servers([host for host in change.control_plane_hosts if host.after]),
        *restart_watchers("the old data"),
    ]


def restart_watchers(data: str) -> list[Step]:
    """Return the steps that follow the start of the API servers on ``data``, whose revision is lower than before.

    A client that resumes its watch at the higher revision gets no events and no error (etcd.io, Disaster recovery).
    """
    return [
        *_restart_kubelets(data),
        *do_at(
            "control-planes",
            "Restart every other client that watches the API, because the revision has fallen.",
            note="Until then, they see no changes and report no error. On one control plane, run `kubectl -n NAMESPACE "
            "rollout restart daemonset,deployment,statefulset` for `kube-system`, which has kube-proxy and CoreDNS, "
            "and for the namespace of each network plugin, ingress controller and operator. Also restart the "
            "controllers that run outside the cluster, and any direct client of etcd.",
        ),
    ]


def _stop_api_servers(change: Outline, data: str) -> list[Step]:
    description = f"Stop the API servers, if there are any, because their caches would not match {data}."
    return do_on_control_planes(change, description, STOP_API_SERVER_COMMAND, kind="stop-api-server", parallel=True)


def _start_api_servers(change: Outline) -> list[Step]:
    description = "Start the API servers, and restart the components that cache their data."
    return do_on_control_planes(change, description, START_API_SERVER_COMMAND, kind="start-api-server")


def _restart_kubelets(data: str) -> list[Step]:
    description = f"Restart kubelet, because its cache may be newer than {data}."
    return do_at("nodes", description, "systemctl restart kubelet", kind="restart-kubelet", parallel=True)
