"""Tests of the commands that messages suggest."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from bundlegen.cli import parse_arguments
from bundlegen.commands.hints import capture_invocation
from bundlegen.system.invocation import SPEC, Command, use_invocation

TYPED = "renew 'my site.yaml' a --pki p --output o --sign-key k --ca-passphrase-file f --seal --json"


@pytest.mark.parametrize(
    ("typed", "command", "expected"),
    [
        (TYPED, Command("build", SPEC), "build 'my site.yaml' --output o --pki p --sign-key k --ca-passphrase-file f"),
        (TYPED, Command("withdraw", SPEC), "withdraw 'my site.yaml' --output o --pki p"),
        (TYPED, Command("enroll", SPEC, without=("--sign-key",)), "enroll 'my site.yaml' --output o --pki p"),
        (TYPED, Command("status", "--pki", Path("-q")), "status --pki ./-q"),
        ("downloads c.yaml --arch arm64", Command("downloads", SPEC), "downloads c.yaml --arch arm64"),
        ("plan c.yaml --pki pki --source-date", Command("build", SPEC), "build c.yaml --source-date"),
        ("status --pki p", Command("renew", SPEC), "renew SPEC --pki p"),
    ],
)
def test_suggested_command_keeps_the_context_that_it_accepts(typed, command, expected):
    with use_invocation(capture_invocation(parse_arguments(shlex.split(typed)))):
        assert str(command) == f"bundlegen {expected}"
        assert parse_arguments(command.arguments).command == command.name
