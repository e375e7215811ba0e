"""The command that runs a bundle on its host, for everybody who prints one. Pure.

A host that demands a signature has a program of its own for that; ``sh`` would run the bundle unchecked.
"""

from __future__ import annotations

from bundlegen import layout
from bundlegen.record.schema import ChangeRecord, RecordHost


def format_run_command(change: ChangeRecord, host: RecordHost, words: str = "") -> str:
    """Runs the bundle of ``host``. ``words``: what it is to do, or options."""
    return _command(host, words, checked=is_signature_required(change, host))


def format_rollback_command(change: ChangeRecord, host: RecordHost) -> str:
    """Takes back what the bundle did. By then the host demands what the change has told it to."""
    return _command(host, "rollback", checked=bool(change.signer))


def is_signature_required(change: ChangeRecord, host: RecordHost) -> bool:
    """Whether ``host`` demands a signature before it runs its bundle: only one that has run an earlier change does.

    A change that some host must have run before was run there. A restore asks for none, since it may come to other
    machines; there, those at the address of a member are taken for the same ones. A control plane may have skipped
    any change: what a receipt says counts.
    """
    if host.role == layout.ROLE_CONTROL_PLANE:
        return host.after_ran and bool(get_previous_signer(change))
    members = {(each.name, each.address) for each in change.members_before}
    ran = host.required is not None or (bool(change.snapshot) and (host.name, host.address) in members)
    return ran and bool(get_previous_signer(change))


def list_signature_files(change: ChangeRecord, host: RecordHost) -> tuple[str, ...]:
    """The files that go beside the bundle, since ``host`` looks at them before it runs it."""
    return (layout.CHECKSUMS_FILE, layout.SIGNATURE_FILE) if is_signature_required(change, host) else ()


def list_unsigned_warnings(change: ChangeRecord) -> tuple[str, ...]:
    """A warning where hosts will refuse the change as it is."""
    if change.signed or not any(is_signature_required(change, host) for host in change.hosts):
        return ()
    sentence = f"hosts demand the signature of {get_previous_signer(change)}, and refuse this change without it"
    return (f"{sentence}: build it again with --sign-key KEY --replace",)


def get_previous_signer(change: ChangeRecord) -> str:
    """Whose signature hosts demand until the change has run; empty: nobody's."""
    return next((each.old for each in change.differences if each.field == "trust.signer"), change.signer)


def _command(host: RecordHost, words: str, *, checked: bool) -> str:
    program = layout.APPLY_COMMAND if checked else "sh"
    return f"{program} {host.bundle}{f' -- {words}' if words else ''}"
