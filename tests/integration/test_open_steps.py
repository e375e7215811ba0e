"""``reconcile`` and ``status`` call a change complete only if every required step has a receipt."""

import json
import re
import shutil
from datetime import timedelta
from typing import get_args

import pytest

from bundlegen.layout import APPLY_COMMAND
from bundlegen.plan.operations.registry import OPERATIONS
from bundlegen.record.procedure import Procedure, StepKind
from bundlegen.record.step_kinds import STEP_KINDS
from tests.support.frozen import thaw_case
from tests.support.team import Host, Workstation

COMPLETE = " is complete."
SNAPSHOT = f"--snapshot sha256:{'5' * 64}"
CONTROL_PLANE = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}]}
# No bundle succeeds without these steps, or they change no host.
PREREQUISITES = {"prepare-hosts", "confirm", "copy-files", "copy-snapshot", "preflight", "unlock-codes"}


@pytest.fixture
def site(tmp_path):
    site = Workstation(tmp_path / "site")
    site.edit(controlPlane=CONTROL_PLANE)
    return site


def get_outcome(step, later_steps):
    """Return the outcome that the installer gives the receipt of a step."""
    if step.bundle_verb == "link":
        return "parked" if any(later.kind == "start-api-server" for later in later_steps) else "linked"
    if step.bundle_verb == "apply-config":
        return "upgraded" if step.bundle_options else "applied"
    return {"install": "installed", "prepare": "prepared", "stop": "stopped"}.get(step.bundle_verb)


def assert_no_step_can_be_left_out(site, change):
    """Reconcile the receipts of all required steps of a change, and then of all but each action in turn."""
    record = site.read_record(change)
    steps = [step for step in Procedure.model_validate(record["procedure"]).steps if not step.optional]
    actions = [(index, action.host) for index, step in enumerate(steps) for action in step.actions]

    def reconcile(omitted):
        drive = site.path / f"drives/{change}-{omitted and actions.index(omitted)}"
        hosts = {host["name"]: Host(drive / "hosts", host["name"]) for host in record["hosts"]}
        for index, name in actions:
            if (index, name) != omitted and (outcome := get_outcome(steps[index], steps[index + 1 :])):
                hosts[name].write_receipt(record, verb=steps[index].bundle_verb, outcome=outcome)
        for host in hosts.values():
            host.copy_receipts(drive)
        return site.attempt(f"reconcile {site.output / change} {drive}")

    everything = reconcile(None)
    assert everything.returncode == 0, everything.stdout
    for index, name in actions:
        step = steps[index]
        if {step.kind, step.bundle_verb}.isdisjoint(PREREQUISITES):
            result = reconcile((index, name))
            assert COMPLETE not in result.stdout, step.description
            if get_outcome(step, steps[index + 1 :]) in ("linked", "applied", "upgraded"):
                assert result.returncode == 6
                assert f"-{change}/{name}.run -- {step.bundle_verb}" in result.stdout
            elif not (step.bundle_verb or step.kind.startswith("wait-")):
                assert (result.returncode, step.description[:-1] in result.stdout) == (0, True)
    return record["operation"], COMPLETE in everything.stdout


def test_no_operation_is_complete_without_one_of_its_steps(site):
    results = []

    def check(command="build cluster.yaml"):
        site.run(command)
        results.append(assert_no_step_can_be_left_out(site, site.read_history()[-1]["name"]))

    check()
    fields = {"controlPlane": CONTROL_PLANE | {"clusterConfiguration": {"clusterName": "other"}}}
    site.edit(**fields)
    check()
    site.edit(**(fields := fields | {"kubernetesVersion": "v1.32.1"}))
    check()
    for site.host_count in (2, 1):
        site.edit(**fields)
        check()
        if site.host_count == 2:
            check("replace cluster.yaml infra1")
    for command in ("rotate-ca", "rotate-ca", "renew cluster.yaml", "rotate-ca --now"):
        check(command)
    check(f"restore cluster.yaml {SNAPSHOT}")
    assert {operation for operation, _ in results} | {"adopt"} == {operation.name for operation in OPERATIONS}
    assert {operation for operation, is_complete in results if not is_complete} == {"create", "restore"}


def test_move_in_and_adoption_are_not_complete_without_one_of_their_steps(site, tmp_path):
    site.run("restore cluster.yaml")
    assert assert_no_step_can_be_left_out(site, "1-restore") == ("restore", False)
    adopter = Workstation(tmp_path / "adopter")
    shutil.copytree(site.store / "ca", adopter.path / "ca")
    ca = {"certificate": "ca/ca.crt", "key": "ca/ca.key"}
    adopter.edit(pki={"ca": ca}, controlPlane=CONTROL_PLANE)
    adopter.run("adopt")
    assert assert_no_step_can_be_left_out(adopter, "1-adopt") == ("adopt", True)


def test_control_planes_without_bundles_are_never_confirmed(site):
    site.edit()
    site.run("build cluster.yaml")
    site.run("renew cluster.yaml")
    assert assert_no_step_can_be_left_out(site, "2-renew") == ("renew", False)


def test_store_remembers_a_missing_step_until_a_receipt_confirms_it(site, tmp_path):
    hosts = {name: Host(tmp_path, name) for name in ("infra0", "infra1", "cp0")}

    def run_bundles(change):
        for host in site.read_record(change)["hosts"]:
            hosts[host["name"]].install(site.output / change)

    def list_missing(expect, verb="", outcome="", exit_code=0):
        if verb:
            hosts["cp0"].write_receipt(hosts["cp0"].record, verb=verb, outcome=outcome, exitCode=exit_code)
        for host in hosts.values():
            host.copy_receipts(site.path)
        site.run("reconcile cluster.yaml receipts", expect)
        (cluster,) = json.loads(site.attempt("status --json").stdout)["clusters"]
        return [(step["where"], step["command"], step["reason"]) for step in cluster["missingSteps"]]

    site.run("build cluster.yaml")
    run_bundles("create")
    site.host_count = 2
    site.edit(controlPlane=CONTROL_PLANE)
    site.run("build cluster.yaml")
    run_bundles("2-add")
    bundle, checksum = "/mnt/usb/prod-2-add/cp0.run", site.read_record("2-add")["hosts"][-1]["sha256"][:32]
    command = f"sudo sha256sum {bundle} | grep {checksum} && sudo sh {bundle} -- link --write-back"
    assert list_missing(6) == [("cp0", command, "there is no receipt")]
    assert command in site.run("status --metrics status.prom")
    assert 'bundlegen_store_missing_steps{cluster="prod"} 1\n' in (site.path / "status.prom").read_text()
    assert list_missing(6, "link", "failed", 13) == [("cp0", command, "it has failed")]
    assert list_missing(0, "link", "unconfirmed") == []
    assert "Not confirmed on cp0" in site.run("reconcile cluster.yaml receipts")
    assert "cp0" not in site.run("status")
    assert list_missing(0, "link", "linked") == list_missing(0, "link", "refused", 11) == []
    assert COMPLETE in site.run("reconcile cluster.yaml receipts")

    hosts["cp0"].roll_back()
    hosts["cp0"].install(site.output / "2-add")
    assert len(list_missing(6)) == 1
    site.run("renew cluster.yaml")
    run_bundles("3-renew")
    # A renewal has no link of its own, and the host now refuses the bundle of the earlier change.
    assert list_missing(6) == [("cp0", f"sudo {APPLY_COMMAND} /mnt/usb/prod-3-renew link", "there is no receipt")]
    assert list_missing(0, "link", "linked") == []


def test_apply_config_without_upgrade_does_not_confirm_the_step_of_an_upgrade(site, tmp_path):
    site.run("build cluster.yaml")
    site.edit(controlPlane=CONTROL_PLANE, kubernetesVersion="v1.32.1")
    site.run("build cluster.yaml")
    record = site.read_record("2-upgrade")
    hosts = {host["name"]: Host(tmp_path, host["name"]) for host in record["hosts"]}
    for host in hosts.values():
        host.install(site.output / "2-upgrade")
    hosts["cp0"].write_receipt(record, verb="link", outcome="linked")
    for outcome, exit_code in (("applied", 6), ("upgraded", 0)):
        hosts["cp0"].write_receipt(record, verb="apply-config", outcome=outcome)
        for host in hosts.values():
            host.copy_receipts(site.path)
        output = site.run("reconcile cluster.yaml receipts", exit_code)
        assert ("apply-config --upgrade" in output) == (outcome == "applied")


def test_link_of_release_0_7_is_not_confirmed_and_keeps_the_exit_status(tmp_path):
    site, hosts = (
        Workstation(thaw_case("0.7.0", "linked", tmp_path)),
        [Host(tmp_path, name) for name in ("infra0", "cp0")],
    )
    for host in hosts:
        host.install(site.output / "2-configure")
        host.copy_receipts(site.path)
    output = site.run("reconcile cluster.yaml receipts")
    assert (COMPLETE in output, "Not confirmed on cp0" in output) == (False, True)
    assert "confirmed" not in site.run("status")


def test_status_and_reconcile_agree_that_a_new_cluster_of_release_0_7_is_complete(tmp_path):
    site = Workstation(thaw_case("0.7.0", "rotated", tmp_path) / "before")
    host = Host(tmp_path)
    host.install(site.output / "create")
    host.copy_receipts(site.path)
    shutil.rmtree(site.output)
    assert COMPLETE in site.run("reconcile cluster.yaml receipts")
    assert json.loads(site.attempt("status --json").stdout)["clusters"][0]["unconfirmedSteps"] == []


def test_status_prints_no_open_step_during_a_year_with_unlisted_control_planes(site, tmp_path):
    hosts = {name: Host(tmp_path, name) for name in ("infra0", "infra1")}
    year = [
        ("build", 1, {}),
        ("build", 2, {}),
        ("build", 2, {"kubernetesVersion": "v1.32.1"}),
        *((command, 2, {"kubernetesVersion": "v1.32.1"}) for command in ("rotate-ca", "rotate-ca", "renew")),
    ]
    mentions = []
    for number, (command, site.host_count, fields) in enumerate(year):
        site.clock_offset = timedelta(days=73 * number)
        site.edit(**fields)
        change = json.loads(site.attempt(f"{command} cluster.yaml --json").stdout)["change"]
        for host in (hosts[item["name"]] for item in change["hosts"]):
            host.clock_offset = site.clock_offset
            host.install(site.output / change["change"])
            host.copy_receipts(site.path)
        mentions.append("Not confirmed" in site.run("reconcile cluster.yaml receipts"))
        lines = [line for line in site.run("status").splitlines() if line and "backup" not in line]
        assert [line.split()[0] for line in lines] == ["CLUSTER", "prod"]
    assert mentions == [False, True, False, True, False, True]


@pytest.mark.parametrize("is_imported", [True, False])
def test_drive_of_one_host_shows_an_earlier_change_only_while_it_is_open(site, tmp_path, is_imported):
    site.host_count = 2
    site.edit()
    site.run("build cluster.yaml")
    first, second = Host(tmp_path, "infra0"), Host(tmp_path, "infra1")
    for host in (first, second):
        host.install(site.output / "create")
        host.copy_receipts(site.path)
    if is_imported:
        site.run("reconcile cluster.yaml receipts")
    site.run("renew cluster.yaml infra0")
    first.install(site.output / "2-renew")
    first.copy_receipts(tmp_path)
    command = f"reconcile cluster.yaml {tmp_path}/receipts"
    counts = re.findall(r"(\d of \d) hosts have run change (\S+)", site.run(command, 0 if is_imported else 6))
    assert counts == [("1 of 1", "2-renew"), *([] if is_imported else [("1 of 2", "create")])]
    earlier = json.loads(site.attempt(f"{command} --json").stdout)["earlierChanges"]["create"]
    assert [host["state"] for host in earlier] == ["installed", "installed" if is_imported else "missing"]


def test_repeated_build_leaves_out_the_steps_that_receipts_confirm(site, tmp_path):
    site.host_count = 2
    site.edit()
    site.run("build cluster.yaml")
    outputs = []
    for host in (Host(tmp_path, "infra0"), Host(tmp_path, "infra1")):
        host.install(site.output / "create")
        host.copy_receipts(site.path)
        site.attempt("reconcile cluster.yaml receipts")
        outputs.append(site.run("build cluster.yaml"))
    assert [re.findall(r"sudo sh \S+/(\w+)\.run", output) for output in outputs] == [["infra1"], []]
    assert "Every host has run this change" in outputs[1]
    assert "/mnt/usb" not in outputs[1]


def test_every_kind_of_step_has_its_properties():
    assert STEP_KINDS.keys() == set(get_args(StepKind))


def test_new_cluster_is_complete_before_it_has_clients(site, tmp_path):
    site.edit()
    site.run("build cluster.yaml")
    host = Host(tmp_path, "infra0")
    host.install(site.output / "create")
    host.copy_receipts(site.path)
    assert site.attempt("reconcile cluster.yaml receipts").stdout.endswith(f"{COMPLETE}\n")
