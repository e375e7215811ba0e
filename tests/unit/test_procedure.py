"""The order of the steps in the procedures whose order decides whether they work."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.plan.operations.registry import OPERATIONS
from bundlegen.procedure.outline import BundleHost, Outline, OutlineHost, outline_record
from bundlegen.procedure.registry import PROCEDURES, build_procedure
from tests.support import records

CONFIGURE = outline_record(records.parse_record(records.make_configure_record()))
MOVED_MEMBERS = tuple(OutlineHost(member.name, f"{member.address}0") for member in CONFIGURE.members)


def make_control_plane(name: str, **fields: Any) -> BundleHost:
    return replace(CONFIGURE.hosts[0], name=name, role=layout.ROLE_CONTROL_PLANE, **fields)


def make_change(*control_planes: BundleHost, **fields: Any) -> Outline:
    """Return a change with bundles for three members and for ``control_planes``."""
    listed = tuple(OutlineHost(host.name, host.address) for host in control_planes)
    return replace(CONFIGURE, hosts=(*CONFIGURE.hosts, *control_planes), control_planes=listed, **fields)


def list_kinds(change: Outline) -> list[str]:
    """Return the kind of each step after the preparation, or its verb if it runs bundles."""
    procedure = build_procedure(change)
    steps = (*procedure.implementation, *procedure.verification)
    return [step.bundle_verb if step.kind == "bundle" else step.kind for step in steps]


RECONFIGURED = [make_control_plane(name, replaced_files=frozenset({layout.KUBEADM_CONFIG})) for name in ("cp0", "cp1")]


def test_every_operation_has_a_procedure() -> None:
    assert PROCEDURES.keys() == {operation.name for operation in OPERATIONS}


@pytest.mark.parametrize("previous", [MOVED_MEMBERS, CONFIGURE.members], ids=["moved", "same"])
def test_restore_links_before_and_after_an_api_server_starts(previous: Any) -> None:
    expected = ["stop-api-server", "stop", "install", "wait-for-members", "install", "set-endpoints"]
    expected += ["start-api-server", "upload-config", "restart-kubelet", "wait-for-api-server"]
    kinds = list_kinds(make_change(*RECONFIGURED, operation="restore", members_before=previous))
    assert [kind for kind in kinds if kind in expected] == expected


@pytest.mark.parametrize("moves_in", [False, True])
@pytest.mark.parametrize("planes", [[], RECONFIGURED], ids=["unlisted", "listed"])
def test_rollback_of_a_restore_starts_the_api_servers_and_then_restarts_their_clients(
    planes: Any, moves_in: bool
) -> None:
    change = make_change(*planes, operation="restore", moves_in=moves_in, members_before=MOVED_MEMBERS)
    plan = "\n".join(step.description for step in build_procedure(change).rollback)
    order = (
        "[Ss]top (the|every) API server",
        "([Ss]tarts?|Return) the API servers",
        "Restart kubelet",
        "client that watches",
    )
    assert re.search(".*".join(order), plan, re.DOTALL), plan


@pytest.mark.parametrize("has_moved", [False, True])
def test_restore_updates_unlisted_api_servers_only_if_the_members_have_moved(has_moved: bool) -> None:
    kinds = list_kinds(
        make_change(operation="restore", members_before=MOVED_MEMBERS if has_moved else CONFIGURE.members)
    )
    assert ("set-endpoints" in kinds[: kinds.index("start-api-server")]) == has_moved
    assert kinds.index("upload-config") > kinds.index("start-api-server")


@pytest.mark.parametrize("control_planes", [[], [make_control_plane("cp0")]], ids=["unlisted", "listed"])
def test_single_round_rotation_restarts_the_api_servers_before_the_final_checks(control_planes: list[Any]) -> None:
    kinds = list_kinds(make_change(*control_planes, operation="rotate-ca", ca_round="now"))
    assert kinds[-2:] == ["restart-api-server", "wait-for-members"]


def test_new_first_control_plane_joins_an_existing_one_instead_of_initializing() -> None:
    procedure = build_procedure(make_change(make_control_plane("new", after=""), make_control_plane("old")))
    follow_up = [(step.kind, step.hosts) for step in procedure.implementation if step.kind != "bundle"]
    assert follow_up == [("link", ("old",)), ("join-control-plane", ("old",))]


@pytest.mark.parametrize("has_binaries", [False, True])
def test_prerequisites_name_only_what_the_bundle_does_not_bring(has_binaries: bool) -> None:
    images = () if has_binaries else ("example.net/pause:3",)
    host = replace(CONFIGURE.hosts[0], has_binaries=has_binaries, host_images=images)
    note = build_procedure(replace(CONFIGURE, operation="create", hosts=(host,))).steps[0].note
    assert {word in note for word in ("kubeadm", "example.net/pause:3")} == {not has_binaries}
    assert "2380" in note


@pytest.mark.parametrize("operation", sorted(PROCEDURES))
def test_change_to_etcd_never_lets_kubeadm_write_to_an_existing_control_plane(operation: str) -> None:
    change = make_change(*RECONFIGURED, operation=operation, members_before=MOVED_MEMBERS, edited_fields={"hosts"})
    steps = build_procedure(change).implementation
    commands = [action.command or "" for step in steps for action in step.actions if action.host == "cp1"]
    assert [command for command in commands if re.search("kubeadm|apply-config", command)] == []
    assert any(command.endswith(" link") for command in commands) == (operation != "renew")


def test_restore_of_an_earlier_version_does_not_downgrade_the_control_planes() -> None:
    change = make_change(*RECONFIGURED, operation="restore", edited_fields={"kubernetesVersion"})
    assert "apply-config" not in list_kinds(change)


def test_edit_that_the_steps_cannot_put_into_effect_is_named() -> None:
    fields = {f"controlPlane.clusterConfiguration.{name}" for name in ("dns.imageTag", "apiServer.certSANs")}
    procedure = build_procedure(make_change(*RECONFIGURED, edited_fields=fields))
    (step,) = (step for step in procedure.implementation if step.kind == "apply-config")
    assert re.findall(r"`(\S+)` has no effect", step.note) == ["dns"]
    assert [step.kind for step in procedure.rollback if step.place == "host"][-1] == "apply-config"


def list_preparation_notes(change: Outline) -> dict[tuple[str, ...], str]:
    steps = [step for step in build_procedure(change).preparation if step.kind == "prepare-hosts"]
    return {tuple(action.host for action in step.actions): step.note for step in steps}


def test_existing_members_must_admit_the_addresses_of_new_hosts() -> None:
    first, second, new = CONFIGURE.members
    plane = make_control_plane("cp0", address="10.0.0.21", after="")
    notes = list_preparation_notes(make_change(plane, operation="add", members_before=(first, second)))
    assert (
        notes[first.name, second.name] == f"Open TCP ports 2379 and 2380 to {new.address}, and port 2379 to 10.0.0.21."
    )


def test_replacement_at_the_same_address_changes_no_other_firewall_and_is_checked_by_another_member() -> None:
    change = make_change(operation="replace")
    change = replace(change, hosts=change.hosts[:1])
    replaced, other, _ = (member.name for member in change.members)
    assert list(list_preparation_notes(change)) == [(replaced,)]
    (step,) = build_procedure(change).verification
    assert [action.host for action in step.actions] == [replaced, other]


def test_restore_names_the_ports_for_hosts_that_were_reinstalled() -> None:
    steps = build_procedure(make_change(operation="restore")).preparation
    assert "open TCP ports 2379 and 2380" in steps[-1].note
