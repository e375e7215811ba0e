"""The ``audit`` command."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.origins import make_origin_check
from bundlegen.errors import EXIT_OK, VerificationError
from bundlegen.system.console import Console
from bundlegen.verify import audit

JsonOutput = audit.AuditOutput


def run(arguments: Arguments, console: Console) -> int:
    """List the private keys in every bundle under a directory. Return 6 if the audit has failures, else 0."""
    result = audit.audit_path(arguments.directory, make_origin_check(arguments, arguments.directory))
    if arguments.json:
        console.print_json(audit.audit_to_json(result))
    else:
        console.print_report(audit.format_audit(result))
    return VerificationError.exit_code if result.failures else EXIT_OK
