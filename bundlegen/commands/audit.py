"""``bundlegen audit``: which private key is in which bundle."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, VerificationError
from bundlegen.system.console import Console
from bundlegen.verify import key_audit

Answer = key_audit.AuditOutput


def run(arguments: Arguments, console: Console) -> int:
    """Show which private key is in which bundle. Raises VerificationError if a bundle cannot be read."""
    found = key_audit.audit_keys(arguments.directory)
    if arguments.json:
        console.print_json(key_audit.audit_to_json(found))
    else:
        console.print_result(key_audit.format_audit(found))
    return VerificationError.exit_code if found.faults else EXIT_OK
