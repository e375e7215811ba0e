"""The record of a cluster whose hosts demand a signature: each command is the one that such a host takes."""

from __future__ import annotations

from typing import Any

import pytest

from bundlegen import layout
from bundlegen.record import document
from bundlegen.record.schema import ChangeRecord
from tests.support import records

SIGNER = "ops@example.net"
TRUST = {
    "signer": SIGNER,
    "signers": [f"{SIGNER} ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIM/XSPCdk9ehMZSpfTVKEw0GSNCZ1rDYxXbsxuJvVfR/"],
}
APPLY, SH = layout.APPLY_COMMAND, "sh"
CAME = {"field": "trust.signer", "old": "", "new": SIGNER}
WENT = {"field": "trust.signer", "old": SIGNER, "new": ""}


def programs(made: dict[str, Any]) -> dict[str, str]:
    """What runs infra0.run, by what it is to do there."""
    told = document.build_document(ChangeRecord.model_validate(made), records.make_story(made))
    words = [each.text.split() for each in told.commands()]
    return {" ".join(rest): program for program, bundle, *rest in words if bundle == "infra0.run"}


@pytest.mark.parametrize(
    ("trust", "edits", "runs", "undoes"),
    [(TRUST, [], APPLY, APPLY), (TRUST, [CAME], SH, APPLY), (None, [WENT], APPLY, SH), (None, [], SH, SH)],
    ids=["demanded", "comes", "goes", "never"],
)
def test_a_host_that_is_changed(
    trust: dict[str, Any] | None, edits: list[dict[str, str]], runs: str, undoes: str
) -> None:
    made = {**records.make_configure_record(trust=trust), "differences": edits}
    assert programs(made) == {"-- preflight": runs, "": runs, "-- rollback": undoes}
    text = records.join_markdown_documents(records.render_record_documents(made))
    assert (f"These hosts demand the signature of {SIGNER}." in text) == (APPLY in (runs, undoes))
    assert ("the same command undoes nothing" in text) == ((runs, undoes) != (SH, APPLY))


def test_a_host_that_is_new() -> None:
    """Nothing on it can check a signature before its first bundle has run."""
    made = records.make_record_data(records.make_record_cluster(trust=TRUST))
    assert programs(made) == {"-- preflight": SH, "": SH, "-- rollback": APPLY}


def test_a_change_without_a_signature_says_that_it_is_refused() -> None:
    for signed in (True, False):
        text = records.join_markdown_documents(
            records.render_record_documents({**records.make_configure_record(trust=TRUST), "signed": signed})
        )
        assert ("This change was built without a signature" in text) != signed
