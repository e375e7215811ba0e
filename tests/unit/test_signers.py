"""Validation of allowed_signers lines."""

from __future__ import annotations

import base64
from datetime import UTC, datetime

import pytest

from bundlegen.spec import signers

KEY = "AAAAC3NzaC1lZDI1NTE5AAAAIM/XSPCdk9ehMZSpfTVKEw0GSNCZ1rDYxXbsxuJvVfR/"
LINE = f"ssh-ed25519 {KEY} ops@laptop"
NOW = datetime(2026, 12, 24, tzinfo=UTC)


@pytest.mark.parametrize(
    ("line", "is_usable"),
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
def test_signer_is_unusable_only_if_no_line_can_verify(line: str, is_usable: bool) -> None:
    assert signers.validate_signer_line(line) == line
    assert (signers.explain_unusable_signer([line], "ops", NOW) == "") is is_usable
    assert signers.explain_unusable_signer([line, f"ops {LINE}"], "ops", NOW) == ""
    assert signers.explain_unusable_signer([line, f"another {LINE}"], "another", NOW) == ""


def test_key_is_allowed_only_for_its_principal() -> None:
    key = base64.b64decode(KEY)
    assert signers.is_key_allowed([f"ops {LINE}"], "ops", key)
    assert not signers.is_key_allowed([f"ops {LINE}"], "another", key)
    assert not signers.is_key_allowed([f"ops {LINE}"], "ops", key[:-1] + b"x")
    assert signers.is_key_allowed([f"ops cert-authority {LINE}"], "ops", b"a certificate's")
