"""Reports of simulated hosts, and an operator who runs the workstation steps of ``diagnose`` as they are printed."""

import hashlib
import json
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
from datetime import UTC, datetime
from pathlib import Path

import jsonschema
import yaml

from bundlegen.bundle.member import etcd_image
from bundlegen.commands.schema import build_output_schema
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.record.procedure import Procedure
from bundlegen.recovery.inputs.changes import compute_key_ids
from bundlegen.recovery.inputs.site import compute_cluster_id
from bundlegen.store.history_file import load_history
from tests.support import enrollment
from tests.support.builds import make_environment, run_cli_in_process
from tests.support.sites import OUTPUT, PKI, SPEC_FILE, Site

UNLISTED_RESTART = ("restart-api-server", "control-planes")


def describe_member(site, name, *, has_leader=True):
    """Return the facts of a member that runs the site's first change."""
    store = site.directory / PKI / "prod"
    change = load_history(store).changes[0]
    token = json.loads((store / "store.json").read_text())["initialClusterToken"]
    address = change.members_by_name[name].address
    members = [
        {"id": hashlib.sha256(item.name.encode()).hexdigest()[:16], "address": item.address} for item in change.members
    ]
    own_id = next(member["id"] for member in members if member["address"] == address)
    return describe_blank_machine(name, address) | {
        "installed": {
            "host": name,
            "address": address,
            "change": change.name,
            "hasSameInstaller": True,
            "caFingerprint": change.cas[0],
            "etcdImage": etcd_image(parse_recorded_spec(change)),
        },
        "keyIds": list(compute_key_ids(change.public_keys.get(name, {}))),
        "hasPayload": True,
        "isKubeletActive": True,
        "data": {
            "memberId": own_id,
            "clusterId": compute_cluster_id(change.members[0].initial_cluster, token),
            "term": 2,
            "index": 9,
        },
        "etcd": {"isRunning": True, "hasLeader": has_leader, "members": members},
    }


def describe_blank_machine(name, address):
    return {
        "format": 1,
        "cluster": "prod",
        "host": name,
        "createdAt": datetime.now(UTC).isoformat(),
        "machine": {"addresses": [address]},
        "verifier": "",
    }


def format_report(facts):
    return f"bundlegen support report\nHost\n\n===== Facts =====\n{json.dumps(facts, indent=1)}\n\n===== Health =====\n"


def write_reports(site, *all_facts):
    """Write the reports, and an enrollment with each if the site has host keys."""
    directory = site.directory / "reports"
    directory.mkdir(exist_ok=True)
    for facts in all_facts:
        if site.choices.keys == "host":
            keys = enrollment.generate_keys(facts["host"])
            enrollment.write_enrollment(directory, facts["host"], keys)
            encoded = {name: enrollment.encode_key(key) for name, key in keys.items()}
            facts["keyIds"] = [*facts.get("keyIds", ()), *compute_key_ids(encoded)]
        (directory / f"{facts['host']}.report.txt").write_text(format_report(facts))


def diagnose(site, *words):
    result = run_cli_in_process(site.directory, *site.complete("diagnose", *words), "--json")
    output = json.loads(result.stdout)
    assert result.returncode == (0 if output.get("outcome") == "healthy" else 6), result.stdout
    jsonschema.validate(output, build_output_schema("diagnose"))
    return output


def run_workstation_steps(site, diagnosis):
    """Run the workstation's steps, and check that each file exists when a host needs it. Return the changes' names."""
    assert diagnosis["outcome"] == "recoverable", diagnosis
    bundles, environment = set(), make_environment(HOME=str(site.directory))
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{environment['PATH']}"
    for step in diagnosis["steps"]:
        bundles |= {site.directory / file for file in step["copy"]}
        assert [file for file in step["copy"] if not (site.directory / file).is_file()] == []
        if step["place"] == "workstation" and step["command"].startswith("bundlegen backup "):
            (passphrase := site.directory / "backup-passphrase").touch(0o600)
            passphrase.write_text("correct horse battery staple")
            words = shlex.split(step["command"].replace(" ~/", " ./"))[1:]
            result = run_cli_in_process(site.directory, *words, "--passphrase-file", passphrase.name)
            assert result.returncode == 0, result.stderr
        elif step["place"] == "workstation" and step["command"].startswith("bundlegen "):
            result = run_cli_in_process(site.directory, *shlex.split(step["command"])[1:])
            assert result.returncode in step["exitCodes"], f"{step['command']}\n{result.stderr}"
        elif step["place"] == "workstation":
            subprocess.run(["sh", "-c", step["command"]], cwd=site.directory, env=environment, check=True)
        for file in step["fetch"]:
            destination = site.directory / file["destination"]
            if destination.suffix == ".db":
                destination.write_bytes(bytes(4096) + hashlib.sha256(bytes(4096)).digest())
            elif destination.suffix == ".tar":
                _pack_receipts(destination, [path for path in bundles if path.name == f"{step['host']}.run"])
            elif destination.suffix == ".json":
                enrollment.write_enrollment(destination.parent, step["host"], enrollment.generate_keys(step["host"]))
            else:
                shutil.copy(site.directory / "backup/prod/ca" / destination.name, destination)
    names = [change.name for change in load_history(site.directory / PKI / "prod").changes]
    if any(f"/{names[-1]}/." in step["expected"] for step in diagnosis["steps"]):
        require_steps_of_record(diagnosis, site.directory / OUTPUT / "prod" / names[-1])
    return names


def _pack_receipts(archive, bundles):
    with tarfile.open(archive, "w") as tar:
        for bundle in sorted(bundles):
            receipt = archive.with_name(f"{bundle.parent.name}-{bundle.stem}.json")
            enrollment.write_receipt(receipt, bundle.parent, bundle.stem)
            tar.add(receipt, f"receipts/{receipt.name}")
            receipt.unlink()


def require_steps_of_record(diagnosis, change):
    """Require that the diagnosis has the steps of the change that it has led to, in the order of its record."""
    record = json.loads((change / "change.json").read_text())
    new_machines = {finding["host"] for finding in diagnosis["findings"] if finding["kind"] == "no-data"}
    # Control planes that are not listed get one step by hand, and an addition only restores what a removal changed.
    skipped_kinds = ("set-endpoints", "upload-config") if record["operation"] == "add" else ()
    remaining = iter(diagnosis["steps"])
    for step in Procedure.model_validate(record["procedure"]).implementation:
        if step.kind in (*skipped_kinds, "copy-credentials") or (step.kind, step.place) == UNLISTED_RESTART:
            continue
        for action in step.actions[:1] if step.kind == "wait-for-members" else step.actions:
            if step.bundle_verb == "stop" and action.host in new_machines:
                continue
            assert any(_is_same_step(candidate, step, action) for candidate in remaining), (step, diagnosis["steps"])


def _is_same_step(candidate, step, action):
    command = candidate["command"] or ""
    if step.kind == "wait-for-members":
        return "bundlegen-health --cluster" in command
    if (candidate["place"], candidate["host"] or "") != (step.place, action.host):
        return False
    if not step.bundle_verb:
        return candidate["command"] == action.command
    _, is_bundle, arguments = command.rpartition(f" {action.host}.run")
    verb = next((word for word in arguments.split()[1:2] if not word.startswith("-")), "install")
    return bool(is_bundle) and verb == step.bundle_verb and all(word in arguments for word in step.bundle_options)


def create_site(directory, choices):
    site = Site(directory, choices)
    site.create()
    # Only a file with one host on each line can be edited by a command.
    (directory / SPEC_FILE).write_text(yaml.safe_dump(site.spec))
    return site
