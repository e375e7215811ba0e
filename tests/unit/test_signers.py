"""Lines of allowed signers that can never be good, and whose key is accepted."""

from __future__ import annotations

import base64
from datetime import UTC, datetime

import pytest

from bundlegen.spec import signers

KEY = "AAAAC3NzaC1lZDI1NTE5AAAAIM/XSPCdk9ehMZSpfTVKEw0GSNCZ1rDYxXbsxuJvVfR/"
LINE = f"ssh-ed25519 {KEY} ops@laptop"
NOW = datetime(2026, 12, 24, tzinfo=UTC)


@pytest.mark.parametrize(
    ("line", "can_be_good"),
    [
        (f"ops {LINE}", True),
        (f'ops namespaces="git,bundle*" {LINE}', True),
        (f'ops valid-after="20250101",valid-before="20270101Z" {LINE}', True),
        (f"ops cert-authority {LINE}", True),
        (f'ops namespaces="git" {LINE}', False),
        (f'ops valid-before="20261223" {LINE}', False),
        (f'ops no-such="x" {LINE}', False),
        (f"ops ssh-rsa {KEY}", False),
        (f"ops ssh-ed25519 {KEY[:-8]}", False),
    ],
)
def test_lines_that_can_be_good(line: str, can_be_good: bool) -> None:
    assert signers.validate_signer_line(line) == line
    assert (signers.explain_unusable_signer([line], "ops", NOW) == "") is can_be_good
    assert signers.explain_unusable_signer([line, f"ops {LINE}"], "ops", NOW) == ""
    assert signers.explain_unusable_signer([line, f"another {LINE}"], "another", NOW) == ""


def test_whose_key_is_accepted() -> None:
    key = base64.b64decode(KEY)
    assert signers.is_key_allowed([f"ops {LINE}"], "ops", key)
    assert not signers.is_key_allowed([f"ops {LINE}"], "another", key)
    assert not signers.is_key_allowed([f"ops {LINE}"], "ops", key[:-1] + b"x")
    assert signers.is_key_allowed([f"ops cert-authority {LINE}"], "ops", b"a certificate's")
