"""Tests for the commands in the change record when hosts require a signature."""

from __future__ import annotations

import re
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.record import document
from bundlegen.record.bundle_commands import SIGNED_RUNNER
from tests.support import records
from tests.support.e2e.record_commands import remove_sudo_and_drive

SIGNER = "ops@example.net"
TRUST = {
    "signer": SIGNER,
    "signers": [f"{SIGNER} ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM/XSPCdk9ehMZSpfTVKEw0GSNCZ1rDYxXbsxuJvVfR/"],
}
APPLY, SH, SCRIPT = layout.APPLY_COMMAND, "sh", f"sh {SIGNED_RUNNER}"
SIGNER_ADDED = {"field": "trust.signer", "old": "", "new": SIGNER}
SIGNER_REMOVED = {"field": "trust.signer", "old": SIGNER, "new": ""}


def list_runners(record: dict[str, Any]) -> dict[str, str]:
    """Map the arguments with which the record runs the bundle of infra0 to the words that precede the bundle."""
    record_document = document.build_document(records.parse_record(record), records.make_narrative(record))
    commands = (remove_sudo_and_drive(command.text) for command in record_document.commands())
    matches = (re.fullmatch(r"(.*) (?:infra0\.run(?: --)?|\.)(?: (\w+))?(?: --yes)?", command) for command in commands)
    return {match[2] or "": match[1] for match in matches if match}


@pytest.mark.parametrize(
    ("trust", "edits", "install_runner", "rollback_runner"),
    [
        (TRUST, [], APPLY, APPLY),
        (TRUST, [SIGNER_ADDED], SCRIPT, APPLY),
        (None, [SIGNER_REMOVED], APPLY, SH),
        (None, [], SH, SH),
    ],
    ids=["required", "added", "removed", "never-required"],
)
def test_runner_follows_the_signer_before_and_after_the_change(
    trust: dict[str, Any] | None, edits: list[dict[str, str]], install_runner: str, rollback_runner: str
) -> None:
    record = {**records.make_configure_record(trust=trust), "differences": edits}
    assert list_runners(record) == {"preflight": install_runner, "": install_runner, "rollback": rollback_runner}
    text = records.join_markdown_documents(records.render_record_documents(record))
    assert (f"These hosts require a signature from {SIGNER}." in text) == (APPLY in (install_runner, rollback_runner))
    assert ("On a host that has not run this change" in text) == ((install_runner, rollback_runner) != (SCRIPT, APPLY))


def test_new_host_verifies_with_a_script_and_rolls_back_with_the_apply_command() -> None:
    """A new host has no tool to verify a signature until its first bundle has run."""
    record = records.make_record_data(records.make_record_cluster(trust=TRUST))
    assert list_runners(record) == {"preflight": SCRIPT, "": SCRIPT, "rollback": APPLY}


def test_record_warns_when_a_required_signature_is_missing() -> None:
    for signed in (True, False):
        text = records.join_markdown_documents(
            records.render_record_documents({**records.make_configure_record(trust=TRUST), "signed": signed})
        )
        assert ("This change was built without a signature" in text) != signed
