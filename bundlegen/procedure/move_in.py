"""The procedure that moves the data of an existing etcd to new members, and switches the API servers to them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.bundle.kubeadm import API_SERVER_CLIENT_BASE_NAME
from bundlegen.procedure.control_planes import wait_for_api_servers
from bundlegen.procedure.outline import BundleHost, Outline
from bundlegen.procedure.preparation import copy_snapshot, deliver_files, prepare_machines
from bundlegen.procedure.restore import prepare_members, restart_watchers
from bundlegen.procedure.steps import ROLLED_BACK_LINE, do_at, expect_line, run_bundles, wait_for_members
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.procedure import Procedure, Step

_STOP_FILE: Final = "/etc/systemd/system/etcd.service.d/moved.conf"
_STOP_OLD_ETCD: Final = (
    f"mkdir -p {_STOP_FILE.rpartition('/')[0]} && printf '[Unit]\\nAssertPathExists=!{_STOP_FILE}\\n' > {_STOP_FILE} "
    "&& systemctl daemon-reload && systemctl stop etcd"
)
_START_OLD_ETCD: Final = f"rm -f {_STOP_FILE} && systemctl daemon-reload && systemctl start --no-block etcd"
_SWITCHED_BACK: Final = expect_line(f"The API server uses the previous etcd again.{WILDCARD}")
_SAVED: Final = expect_line(f"SHA-256: {WILDCARD}")
_STAYS_STOPPED: Final = "A stopped API server also stays stopped after a reboot."
_REHEARSAL_SNAPSHOT: Final = "rehearsal.db"
_FINAL_SNAPSHOT: Final = "final.db"


def list_move_in_steps(change: Outline) -> Procedure:
    """Return the procedure of a restore that is the first change."""
    members, planes = change.member_hosts, change.control_plane_hosts
    preflight_note = (
        "The control planes report what the move would change or could not handle, such as a setting of the API server "
        "or of the old etcd that the specification lacks. They warn that the members do not respond yet."
    )
    snapshot_options = () if change.snapshot else ("--snapshot", _FINAL_SNAPSHOT)
    return Procedure(
        preparation=(
            *prepare_machines(change, members),
            *deliver_files(change),
            *(copy_snapshot(change) if change.snapshot else ()),
            *run_bundles(
                change,
                planes,
                "Run the preflight checks, which change nothing.",
                "preflight",
                note=preflight_note,
                parallel=True,
            ),
            *prepare_members(change),
        ),
        rehearsal=() if change.snapshot else tuple(_rehearse(change)),
        implementation=(
            *_stop_writes(change),
            *run_bundles(change, members, "Start the members.", "install", *snapshot_options, parallel=True),
            *_switch_api_servers(change),
        ),
        verification=(
            *wait_for_api_servers(planes),
            *wait_for_members(change, members[:1]),
            *do_at(
                "old-etcd",
                "Stop the old etcd, unless it was stacked, and keep it from starting again with outdated data.",
                _STOP_OLD_ETCD,
                note="If an installer such as kubespray manages it, remove it from that installer's configuration too.",
            ),
        ),
        rollback=tuple(_roll_back(change)),
    )


def _stop_writes(change: Outline) -> list[Step]:
    """Return the steps that stop the API servers and, unless the bundles name a snapshot, provide the final one."""
    planes = change.control_plane_hosts
    note = "THE DOWNTIME BEGINS HERE. First stop any other client of the old etcd, such as a network plugin."
    if change.snapshot or not planes:
        return [
            *_stop_api_servers(change, planes, "Stop the API server on every control plane.", note),
            *(() if change.snapshot else _take_snapshot(change, "Take the final snapshot.", _FINAL_SNAPSHOT)),
        ]
    last_stop = run_bundles(
        change,
        planes[:1],
        f"Stop the {'last ' if planes[1:] else ''}API server, and take the final snapshot.",
        "stop",
        "--accept-downtime",
        "--snapshot",
        _FINAL_SNAPSHOT,
        note=f"{note} {_STAYS_STOPPED}",
        fetch_files=(_FINAL_SNAPSHOT,),
        expected_output=_SAVED,
    )
    description = f"Stop the API servers, except on {planes[0].name}."
    return [
        *(_stop_api_servers(change, planes[1:], description) if planes[1:] else ()),
        *last_stop,
        *copy_snapshot(change, _FINAL_SNAPSHOT),
    ]


def _stop_api_servers(change: Outline, hosts: Sequence[BundleHost], description: str, note: str = "") -> list[Step]:
    """Return the step that stops the API servers of ``hosts`` or, without any, of the unlisted control planes."""
    if not hosts:
        note = f"Move the API server's manifest out of `{layout.STATIC_POD_DIR}`, together with any copy of it. {note}"
        return do_at("control-planes", description, kind="stop-api-server", note=" ".join(note.split()))
    return run_bundles(
        change,
        hosts,
        description,
        "stop",
        "--accept-downtime",
        note=f"{note} {_STAYS_STOPPED}".strip(),
        parallel=True,
        expected_output=expect_line(f"The API server is stopped.{WILDCARD}"),
    )


def _take_snapshot(change: Outline, description: str, name: str) -> list[Step]:
    """Return the steps that save a snapshot of the old etcd and bring it to the members."""
    steps = run_bundles(
        change,
        change.control_plane_hosts[:1],
        description,
        "snapshot",
        name,
        fetch_files=(name,),
        expected_output=_SAVED,
    )
    note = f"Use `etcdctl snapshot save {name}` with the endpoint and the certificates of the old etcd."
    return [*(steps or do_at("workstation", description, note=note)), *copy_snapshot(change, name)]


def _switch_api_servers(change: Outline) -> list[Step]:
    description, warning = "Switch the API servers to the members.", "A ROLLBACK AFTER THIS STEP LOSES WRITES."
    if not change.control_plane_hosts:
        note = (
            f"{warning} Move a stacked etcd's `etcd.yaml` out of `{layout.STATIC_POD_DIR}`, and install `etcd/ca.crt` "
            f"and `{API_SERVER_CLIENT_BASE_NAME}.*` from a member. Set `--etcd-servers={','.join(change.endpoints)}`, "
            "and `etcd.external.endpoints` in kubeadm's ClusterConfiguration. Then move the API server's manifest "
            "back, and restart kube-controller-manager, kube-scheduler and kubelet."
        )
        return do_at(
            "control-planes",
            description,
            kind="set-endpoints",
            note=note,
            point_of_no_return=True,
            copies_client_key=True,
        )
    note = (
        f"{warning} The bundle first checks that the members have the newest data of the old etcd. It also removes a "
        "stacked etcd from kubelet's manifests, so that it cannot start again."
    )
    if change.snapshot:
        note += " If the old etcd is gone, that check is impossible: add `-- --ignore snapshot` to the first command."
    return run_bundles(change, change.control_plane_hosts, description, note=note, point_of_no_return=True)


def _rehearse(change: Outline) -> list[Step]:
    members = change.member_hosts
    return [
        *_take_snapshot(change, "Take a snapshot while production is running.", _REHEARSAL_SNAPSHOT),
        *run_bundles(
            change, members, "Start the members from it.", "install", "--snapshot", _REHEARSAL_SNAPSHOT, parallel=True
        ),
        *wait_for_members(change, members[:1]),
        *run_bundles(
            change,
            change.control_plane_hosts,
            "Check that the control planes can reach the members.",
            "preflight",
            note="The warning that the members do not respond must be gone.",
            parallel=True,
        ),
        *run_bundles(
            change,
            members,
            "End the rehearsal.",
            "rollback",
            "--yes",
            note="Until then, the members refuse any other snapshot. They stay prepared. Afterward, delete every "
            f"copy of `{_REHEARSAL_SNAPSHOT}`, and the data that the rollback moved to `{change.data_dir}.bundlegen-…` "
            f"or `{change.data_dir}/member.bundlegen-…`.",
            expected_output=expect_line(ROLLED_BACK_LINE),
            parallel=True,
        ),
    ]


def _roll_back(change: Outline) -> list[Step]:
    planes = change.control_plane_hosts
    reason = "so that the two clusters are never in use together."
    start_old_etcd = do_at("old-etcd", "Start the old etcd again, unless it was stacked.", _START_OLD_ETCD)
    if planes:
        description = f"To roll back BEFORE {planes[0].name} runs its bundle, start the API servers on the old etcd."
        steps = [
            *run_bundles(change, planes, description, "rollback", expected_output=_SWITCHED_BACK),
            *_stop_api_servers(change, planes, f"To roll back AFTER that, first stop every API server, {reason}"),
            *start_old_etcd,
            *run_bundles(
                change,
                planes,
                "Return the API servers to the old etcd.",
                "rollback",
                "--discard-writes",
                expected_output=_SWITCHED_BACK,
            ),
        ]
    else:
        steps = [
            *_stop_api_servers(change, planes, f"Stop every API server, {reason}"),
            *start_old_etcd,
            *do_at(
                "control-planes",
                "Put back the previous certificates and manifests, which starts the API servers.",
                note="Then restart kube-controller-manager, kube-scheduler and kubelet.",
            ),
        ]
    return [
        *steps,
        *restart_watchers("the old etcd"),
        *run_bundles(
            change,
            change.member_hosts[::-1],
            "In any case, roll back the members last.",
            "rollback",
            "--yes",
            note="They stay prepared for another attempt. To clear a machine, then run its bundle with `-- uninstall`.",
            expected_output=expect_line(ROLLED_BACK_LINE),
        ),
    ]
