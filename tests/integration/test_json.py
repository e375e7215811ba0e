"""JSON output: every command prints one document that matches its published schema, even when it fails."""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

import jsonschema
import pytest

from bundlegen.commands.schema import FILE_SCHEMA_TYPES, JSON_COMMANDS, build_output_schema
from tests.support import pki, records
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen
from tests.support.image_archives import make_docker_archive_files, write_image_archive

# Each row has a valid command, its exit status, a failing command and its exit status. The rows share one directory
# and depend on their order.
CASES = (
    ("images cluster.yaml", 0, "images no.yaml", 3),
    ("images cluster.yaml other.yaml", 0, "images cluster.yaml broken.yaml", 3),
    ("plan cluster.yaml", 0, "plan broken.yaml", 3),
    ("build cluster.yaml", 0, "build cluster.yaml --sael", 2),
    ("build cluster.yaml other.yaml", 0, "build cluster.yaml broken.yaml other.yaml", 3),
    ("plan cluster.yaml other.yaml renew --within 1d", 0, "plan cluster.yaml broken.yaml", 3),
    ("payload images.yaml", 0, "payload cluster.yaml", 2),
    ("packer cluster.yaml", 0, "packer broken.yaml", 3),
    ("inspect out/prod/create/infra0.run", 0, "inspect cluster.yaml", 6),
    ("verify out/prod/create other.yaml", 0, "verify out/prod/create --signer x", 2),
    ("verify out/prod/create broken.yaml", 6, "verify out/prod/create --at noon", 2),
    ("audit out/prod", 0, "audit pki", 6),
    ("diff out/prod/create out/other/create", 1, "diff out/prod/create cluster.yaml", 2),
    ("reconcile out/prod/create receipt.json", 6, "reconcile pki receipt.json", 2),
    ("status", 0, "status nobody", 4),
    ("report cluster.yaml", 0, "report broken.yaml", 3),
    ("diagnose cluster.yaml", 6, "diagnose broken.yaml", 3),
    ("renew cluster.yaml --within 1d", 0, "renew cluster.yaml infra9", 2),
    ("renew cluster.yaml other.yaml", 0, "renew cluster.yaml other.yaml infra0", 2),
    ("withdraw cluster.yaml", 0, "withdraw cluster.yaml --change 9-renew", 2),
    ("replace cluster.yaml infra1", 0, "replace cluster.yaml", 2),
    ("withdraw cluster.yaml", 0, "withdraw broken.yaml", 3),
    ("rotate-ca cluster.yaml", 0, "rotate-ca broken.yaml", 3),
    ("withdraw cluster.yaml", 0, "withdraw cluster.yaml --pki nowhere", 4),
    (f"restore cluster.yaml --snapshot sha256:{'5' * 64}", 0, "restore cluster.yaml", 2),
    ("enroll host-keys.yaml", 0, "enroll host-keys.yaml cluster.yaml", 6),
    ("adopt by-hand.yaml", 0, "adopt cluster.yaml", 4),
)


@cache
def get_validator(name: str) -> jsonschema.Draft202012Validator:
    schema = build_output_schema(name)
    jsonschema.Draft202012Validator.check_schema(schema)
    return jsonschema.Draft202012Validator(schema)


def test_output_of_every_command_matches_its_schema(tmp_path: Path) -> None:
    write_spec(tmp_path, make_spec_data(2))
    write_spec(tmp_path, make_spec_data(2, name="other"), "other.yaml")
    write_spec(tmp_path, make_spec_data(name="own-keys", pki={"keys": "host"}), "host-keys.yaml")
    write_image_archive(tmp_path / "etcd.tar", make_docker_archive_files())
    write_spec(tmp_path, make_spec_data(name="images", images=["etcd.tar"]), "images.yaml")
    (tmp_path / "broken.yaml").write_text("name: broken\nkubernetesVersion: v1.31.4\nhosts: [{name: infra0}]\n")
    ca = pki.make_external_ca(pki.load_fixture_key("ecdsa"), "ours", None)
    (tmp_path / "ca.crt").write_bytes(ca.certificate_pem)
    (tmp_path / "ca.key").touch(0o600)
    (tmp_path / "ca.key").write_bytes(ca.key_pem)
    external_pki = {"encryptionAlgorithm": "ECDSA-P256", "ca": {"certificate": "ca.crt", "key": "ca.key"}}
    write_spec(tmp_path, make_spec_data(name="by-hand", pki=external_pki), "by-hand.yaml")
    assert {command_line.split()[0] for command_line, *_ in CASES} == {*JSON_COMMANDS}
    for command, code, failing_command, failure_code in CASES:
        if command.startswith("reconcile"):
            record = json.loads((tmp_path / "out/prod/create/change.json").read_text())
            (tmp_path / "receipt.json").write_bytes(records.make_receipt_json(record))
            get_validator("receipt").validate(json.loads(records.make_receipt_json(record)))
            get_validator("change").validate(record)
        assert run_json(tmp_path, command, code)["format"] == 1
        output = run_json(tmp_path, failing_command, failure_code)
        errors = [
            error for site in output.get("sites", [{"answer": output}]) for error in site["answer"].get("errors", ())
        ]
        assert {error["code"] for error in errors} <= {failure_code}, failing_command
        assert errors or "clusters" in output, failing_command

    for line in (tmp_path / "pki/prod/changes.jsonl").read_text().splitlines():
        get_validator("history").validate(json.loads(line))


def run_json(directory: Path, command_line: str, code: int) -> Any:
    """Run a command with ``--json``, check its exit status and schema, and return the parsed output."""
    result = run_bundlegen(directory, *command_line.split(), "--json", expect=code)
    output = json.loads(result.stdout)
    get_validator(command_line.split()[0]).validate(output)
    return output


def test_spec_error_includes_file_line_and_field(tmp_path: Path) -> None:
    (tmp_path / "c.yaml").write_text("name: prod\nkubernetesVersion: v1.31.4\nhosts:\n- name: infra0\n  address: x\n")
    [error] = run_json(tmp_path, "plan c.yaml", 3)["errors"]
    assert (error["code"], error["file"], error["line"], error["field"]) == (3, "c.yaml", 5, "hosts[0].address")


@pytest.mark.parametrize("name", FILE_SCHEMA_TYPES)
def test_schema_of_each_file_type_has_format_field(name: str, tmp_path: Path) -> None:
    schema = json.loads(run_cli_in_process(tmp_path, "schema", name).stdout)
    assert schema == build_output_schema(name)
    variants = [schema["$defs"][option["$ref"].rpartition("/")[2]] for option in schema.get("anyOf", ())] or [schema]
    assert all("format" in variant["properties"] for variant in variants)
