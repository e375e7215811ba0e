"""The order of the steps in the procedures whose order decides whether they work."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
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
    return [step.bundle_verb or step.kind for step in (*procedure.implementation, *procedure.verification)]


RECONFIGURED = [make_control_plane(name, replaced_files=frozenset({layout.KUBEADM_CONFIG})) for name in ("cp0", "cp1")]


def test_every_operation_has_a_procedure() -> None:
    assert PROCEDURES.keys() == {operation.name for operation in OPERATIONS}


def test_restore_onto_new_addresses_sets_the_endpoints_before_an_api_server_starts() -> None:
    expected = ["stop-api-server", "stop", "install", "wait-for-members", "install", "set-endpoints"]
    expected += ["start-api-server", "wait-for-api-server", "upload-config", "restart-kubelet", "wait-for-api-server"]
    kinds = list_kinds(make_change(*RECONFIGURED, operation="restore", members_before=MOVED_MEMBERS))
    assert [kind for kind in kinds if kind in expected] == expected


@pytest.mark.parametrize("has_moved", [False, True])
def test_restore_updates_unlisted_api_servers_only_if_the_members_have_moved(has_moved: bool) -> None:
    kinds = list_kinds(
        make_change(operation="restore", members_before=MOVED_MEMBERS if has_moved else CONFIGURE.members)
    )
    assert ("set-endpoints" in kinds[: kinds.index("start-api-server")]) == has_moved


@pytest.mark.parametrize("control_planes", [[], [make_control_plane("cp0")]], ids=["unlisted", "listed"])
def test_single_round_rotation_restarts_the_api_servers_before_the_final_checks(control_planes: list[Any]) -> None:
    kinds = list_kinds(make_change(*control_planes, operation="rotate-ca", ca_round="now"))
    assert kinds[-2:] == ["restart-api-server", "wait-for-members"]


def test_new_first_control_plane_joins_an_existing_one_instead_of_initializing() -> None:
    procedure = build_procedure(make_change(make_control_plane("new", after=""), make_control_plane("old")))
    follow_up = [(step.kind, step.hosts) for step in procedure.implementation if step.kind != "bundle"]
    assert follow_up == [("join-control-plane", ("old",))]


@pytest.mark.parametrize("has_binaries", [False, True])
def test_prerequisites_name_only_what_the_bundle_does_not_bring(has_binaries: bool) -> None:
    images = () if has_binaries else ("example.net/pause:3",)
    host = replace(CONFIGURE.hosts[0], has_binaries=has_binaries, host_images=images)
    note = build_procedure(replace(CONFIGURE, operation="create", hosts=(host,))).steps[0].note
    assert {word in note for word in ("kubeadm", "example.net/pause:3")} == {not has_binaries}
    assert "2380" in note


@pytest.mark.parametrize(
    "fields", [{}, {"members_before": MOVED_MEMBERS}, {"edited_fields": {"kubernetesVersion"}}, {"ca_round": "2"}]
)
def test_control_plane_installer_prints_the_commands_of_the_procedure(fields: dict[str, Any]) -> None:
    change = make_change(*RECONFIGURED, **fields)
    templates = Path(__file__).parents[2] / "templates/control-plane"
    (seconds,) = re.findall(r"API_SERVER_START_SECONDS=(\d+)", (templates / "static_pods.sh").read_text())
    script = (templates / "next_steps.sh").read_text().replace("${config}", layout.KUBEADM_CONFIG)
    script = script.replace("$(print_api_server_wait_command)", f"{layout.HEALTH_COMMAND} --wait {seconds}")
    script = script.replace("${CONF[KUBERNETES_VERSION]}", change.kubernetes_version)
    steps = [step for step in build_procedure(change).implementation if step.kind != "bundle"]
    commands = {part for step in steps for part in re.split(" && |; ", step.actions[0].command or "")}
    assert commands
    # The script appends the phase separately.
    assert [command for command in commands if command.removesuffix(" phase control-plane") not in script] == []
