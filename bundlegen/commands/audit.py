"""The ``audit`` command."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, VerificationError
from bundlegen.system.console import Console
from bundlegen.verify import key_audit

JsonOutput = key_audit.AuditOutput


def run(arguments: Arguments, console: Console) -> int:
    """List the private keys in every bundle under a directory. Return 6 if the audit finds a fault, else 0."""
    audit = key_audit.audit_keys(arguments.directory)
    if arguments.json:
        console.print_json(key_audit.audit_to_json(audit))
    else:
        console.print_report(key_audit.format_audit(audit))
    return VerificationError.exit_code if audit.faults else EXIT_OK
