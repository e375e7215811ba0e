"""Remedies that several error messages share.

The command layer replaces SPEC, OUTPUT and PKI with the user's paths.
"""

from __future__ import annotations


def format_import_hint(cluster: str, change: str) -> str:
    """Return the instructions for importing the receipts of ``change``."""
    return f"copy the receipts to receipts/ and run: bundlegen reconcile OUTPUT/{cluster}/{change} receipts --pki PKI"


def format_withdraw_hint(change: str) -> str:
    """Return the instructions for withdrawing ``change``.

    A missing receipt does not prove that a change was not run, because importing receipts is optional. The advice must
    therefore always carry this condition.
    """
    return f"if you are sure that no host has run it, withdraw {change}: bundlegen withdraw SPEC"


def format_unconfirmed_change_hint(cluster: str, change: str) -> str:
    """Return the remedies for an error that arises because it is unknown whether ``change`` was run."""
    return f"if a host has run {change}, {format_import_hint(cluster, change)}; {format_withdraw_hint(change)}"
