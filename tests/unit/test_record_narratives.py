"""Tests for the operation-specific content of the change record: commands, restarts, risk and approval summary."""

from __future__ import annotations

import json
import re
from typing import Any

import jinja2
import pytest

from bundlegen.bundle.install_script import build_install_script
from bundlegen.plan.operations import narrative as narrative_module
from bundlegen.procedure import steps
from bundlegen.record import blocks, document
from bundlegen.record.procedure import PLACE_NAMES
from tests.support import records
from tests.support.document_facts import parse_markdown_blocks
from tests.support.e2e.record_commands import PrintedCommand, parse_record_commands, remove_sudo_and_drive
from tests.support.records import make_narrative, render_record_documents

SHA256 = re.compile(r"[0-9a-f]{64}")


def list_commands(record: dict[str, Any]) -> list[blocks.CommandBlock]:
    return list(document.build_document(records.parse_record(record), make_narrative(record)).commands())


def list_install_commands(record: dict[str, Any]) -> list[blocks.CommandBlock]:
    """Return the commands that install a bundle."""
    return [command for command in list_commands(record) if command.text.endswith(".run -- --write-back")]


def test_record_covers_only_the_hosts_in_the_change() -> None:
    record = records.make_configure_record(5, hosts=(1, 4))
    assert [command.text for command in list_install_commands(record)] == [
        f"sudo sha256sum {path} | grep {host['sha256'][:32]} && sudo sh {path} -- --write-back"
        for host, name in zip(record["hosts"], ("infra1", "infra4"), strict=True)
        for path in [f"/mnt/usb/prod-etcd-2-configure/{name}.run"]
    ]
    text = render_record_documents(record)["CHANGE.md"].decode()
    assert "| infra1 | create | create |" in text
    assert "infra0.run" not in text
    assert text.index("→ 5000") < text.index("## What changes") < text.index("## Pre-change checks")


@pytest.mark.parametrize(
    "record", [records.make_configure_record(), records.make_upgrade_record(), records.make_renew_record()]
)
def test_rollback_targets_the_previous_change(record: dict[str, Any]) -> None:
    """The installed copy must be told its target, or it would roll back whichever change is the newest."""
    assert [remove_sudo_and_drive(command.text) for command in list_commands(record) if "rollback" in command.text] == [
        *(f"sh infra{number}.run -- rollback" for number in (2, 1, 0)),
        *["bash /var/lib/bundlegen/prod-etcd/bundle/install.sh rollback --to create --yes"] * 3,
    ]


@pytest.mark.parametrize(
    ("count", "effect", "risk", "has_downtime"),
    [
        (3, "pod", "Medium", False),
        (3, "kubelet", "Medium", False),
        (3, "none", "Low", False),
        (2, "etcd", "High", True),
        (1, "pod", "High", True),
    ],
)
def test_restart_effect_determines_risk_and_downtime(count: int, effect: Any, risk: str, has_downtime: bool) -> None:
    narrative = make_narrative(records.make_configure_record(count, effect=effect))
    assert narrative.risk.split(":")[0] == risk
    assert bool(narrative.downtime) == has_downtime
    assert ("etcd restarts" in narrative.restarts) == (effect in ("pod", "etcd"))
    assert ("kubelet may restart too" in narrative.restarts) == (effect == "pod")


def test_record_mentions_missing_receipts() -> None:
    known, unknown = (
        render_record_documents(records.make_configure_record(ran=ran))["CHANGE.md"].decode()
        for ran in (("infra0", "infra1", "infra2"), ())
    )
    assert ("previous change are missing" in known, "previous change are missing" in unknown) == (False, True)


@pytest.mark.parametrize("expired", [False, True])
def test_renewal_has_downtime_only_if_certificates_have_expired(expired: bool) -> None:
    record = records.make_renew_record(5, until="2026-11-21T20:00:00Z" if expired else "2026-12-24T20:00:00Z")
    narrative = make_narrative(record)
    assert not narrative.restarts
    assert bool(narrative.downtime) == expired
    text = render_record_documents(record)["CHANGE.md"].decode()
    assert "apiserver-etcd-client.key apiserver-etcd-client.crt' | ssh " in text


@pytest.mark.parametrize("hosts", [(1,), (1, 0, 2)])
def test_replace_mentions_other_bundles_only_if_there_are_any(hosts: tuple[int, ...]) -> None:
    text = json.dumps(records.make_configure_record(hosts=hosts)).replace('"configure"', '"replace"')
    assert (len(records.parse_record(json.loads(text)).procedure.implementation) > 1) == (len(hosts) > 1)


def make_operation_record(operation: str, **fields: Any) -> dict[str, Any]:
    """Return a record of three hosts for the given operation. ``fields`` are JSON keys to override."""
    return {**records.make_configure_record(), "operation": operation, **fields}


def read_summary(record: dict[str, Any]) -> dict[str, str]:
    """Return the rows of the approval summary by label."""
    lines = render_record_documents(record)["change.txt"].decode().splitlines()
    return dict(line.partition(": ")[::2] for line in lines)


RECORDS = {
    "create": records.make_record_data(records.make_record_cluster()),
    "create-one-host": records.make_record_data(records.make_record_cluster(1)),
    "configure": records.make_configure_record(),
    "renew": records.make_renew_record(),
    "upgrade": make_operation_record("upgrade", etcdImage=f"registry.example/etcd:3.6.4@sha256:{'ab' * 32}"),
    "restore": make_operation_record("restore", snapshot="5c" * 32),
    **{f"rotate-ca-{name}": make_operation_record("rotate-ca", caRound=name) for name in ("1", "2", "now")},
}


@pytest.mark.parametrize("name", RECORDS)
def test_markdown_preserves_every_command_with_its_host_and_output(name: str) -> None:
    markdown = render_record_documents(RECORDS[name])["CHANGE.md"].decode()
    places = {f"On {place}": place for place in PLACE_NAMES.values()}
    assert parse_record_commands(markdown) == [
        PrintedCommand(command.host or places.get(command.where, ""), command.text, "\n".join(command.expected_output))
        for command in list_commands(RECORDS[name])
    ]


def test_number_of_steps_does_not_depend_on_the_number_of_hosts() -> None:
    texts = [render_record_documents(records.make_configure_record(count))["CHANGE.md"].decode() for count in (1, 3, 7)]
    assert [text.count(blocks.EXPECTED_OUTPUT_LABEL) for text in texts] == [6, 6, 6]


@pytest.mark.parametrize("name", RECORDS)
def test_no_sentence_contains_a_full_checksum(name: str) -> None:
    markdown = records.join_markdown_documents(render_record_documents(RECORDS[name]))
    texts = [text for _, *cells in parse_markdown_blocks(markdown) for text in cells if SHA256.search(text)]
    assert texts
    assert [text for text in texts if " " in text] == []


@pytest.mark.parametrize("sealed", [False, True])
def test_summary_names_the_bundles_with_private_keys(sealed: bool) -> None:
    summary = read_summary(records.make_record_data(records.make_record_cluster(), sealed=sealed))
    assert summary["Private keys"].startswith("infra0.run, infra1.run and infra2.run contain")
    assert ("unencrypted" in summary["Private keys"]) != sealed


@pytest.mark.parametrize(("ca_key_host", "expected"), [("infra1", "Only infra1.run "), ("none", "No bundle ")])
def test_summary_names_the_bundle_with_the_ca_key(ca_key_host: str, expected: str) -> None:
    record = records.make_record_data(records.make_record_cluster(pki={"caKeyHost": ca_key_host}))
    assert expected in read_summary(record)["Private keys"]


@pytest.mark.parametrize("ca_round", ["1", "2", "now"])
def test_summary_of_a_ca_rotation_says_what_control_planes_need(ca_round: str) -> None:
    summary = read_summary(RECORDS[f"rotate-ca-{ca_round}"])
    assert "client certificate and key" in summary["Control planes"]
    assert ("control-plane/apiserver-etcd-client.key" in summary["Private keys"]) == (ca_round != "2")


def test_misspelled_template_field_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    loader = jinja2.DictLoader({"change/operations/create.j2": "{% set rollback_limt = 'none' %}"})
    monkeypatch.setattr(narrative_module, "get_jinja_environment", lambda: jinja2.Environment(loader=loader))
    with pytest.raises(TypeError, match="sets rollback_limt, which is not a field"):
        make_narrative(RECORDS["create"])


@pytest.mark.parametrize(
    "line", [steps.PREFLIGHT_PASSED_LINE, steps.INSTALLED_LINE.removesuffix("…"), steps.ROLLED_BACK_LINE]
)
def test_installer_contains_the_lines_that_every_record_quotes(line: str) -> None:
    """The end-to-end tests compare real output. This catches a reworded message without a test host."""
    assert f'"{line}' in build_install_script().decode()


def test_summary_states_the_new_expiry_and_the_signer() -> None:
    record = RECORDS["renew"] | {"signer": "ops@example.net", "signed": True}
    summary = read_summary(record)
    assert min(host["firstExpiry"] for host in record["hosts"])[:10] in make_narrative(record).summary
    assert summary["Signature"].startswith("Signed by ops@example.net")
    assert read_summary(record | {"signed": False})["Signature"].startswith("None")


@pytest.mark.parametrize("name", RECORDS)
def test_plain_text_plans_have_every_command_of_the_procedure(name: str) -> None:
    text = render_record_documents(RECORDS[name])["change-plans.txt"].decode()
    assert re.findall(r"^[A-Z]+ PLAN$", text, re.MULTILINE) == ["IMPLEMENTATION PLAN", "BACKOUT PLAN", "TEST PLAN"]
    commands = [command.text for command in list_commands(RECORDS[name]) if command.text.startswith("sudo ")]
    assert commands
    assert [command for command in commands if f"{command}\n" not in text] == []
    assert ("`" in text, "| ---" in text) == (False, False)
