"""The signature problems for which the hosts will refuse a change.

A missing signature does not fail the build, because a site may sign later. A signature that the hosts refuse does,
because the signed record states that they accept it.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

from bundlegen import layout
from bundlegen.errors import UsageError
from bundlegen.plan.hints import format_correction_hint
from bundlegen.plan.model import Plan
from bundlegen.plan.procedure import get_signing_trust
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.plan.request import lacks_required_signature
from bundlegen.record.bundle_commands import get_signer
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.sections import Trust
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.system.console import UrgentWarning
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list
from bundlegen.verify import signature


def warn_about_missing_signature(plan: Plan) -> Iterator[UrgentWarning]:
    """Yield a warning if the change that is about to be built needs a signature, and will get none."""
    if not plan.request.signed and (plan.request.signer or get_signing_trust(plan) is not None):
        yield UrgentWarning(
            "the hosts will refuse this change, because it is not signed; unless you sign it later, press Ctrl-C and "
            "add --sign-key KEY, or set BUNDLEGEN_SIGN_KEY"
        )


def require_accepted_signature(plan: Plan, history: History, directory: Path) -> None:
    """Raise UsageError unless the signature in ``directory`` passes the verification that the hosts will run."""
    trust = get_signing_trust(plan)
    problem = "" if trust is None else signature.explain_refused_signature(directory, trust)
    if problem and plan.existing_entry is not None and history.latest not in (None, plan.existing_entry):
        # The hosts may have switched to other keys since an earlier change was first built.
        current_trust = parse_recorded_spec(history.changes[-1]).trust
        if current_trust is not None and not signature.explain_refused_signature(directory, current_trust):
            return
    if problem:
        raise UsageError(
            f"--sign-key: {problem}, so the hosts would refuse this change", hint=signature.TRUSTED_KEY_HINT
        )


def warn_about_outdated_signers(plan: Plan, history: History, directory: Path) -> Iterator[UrgentWarning]:
    """Yield a warning if receipts show that hosts still have earlier allowed signers, which refuse the signature."""
    changes = plan.prior_history.changes
    edits = [(old, new) for old, new in pairwise(changes) if old.spec.get("trust") != new.spec.get("trust")]
    for old, new in edits[-1:]:
        trust = parse_recorded_spec(old).trust
        hosts = [host for host in plan.hosts if host in old.cert_generations and history.is_lacking(host, new)]
        if hosts and trust is not None and signature.explain_refused_signature(directory, trust):
            yield UrgentWarning(
                f"{new.name} has receipts, but none shows that {', '.join(truncate_list(hosts))} completed it; a host "
                f"without its allowed signers would refuse this signature, so run {new.name} there first"
            )


def describe_rejection(plan: Plan, record: ChangeRecord, entry: HistoryEntry, signed_directory: Path | None) -> str:
    """Return why the hosts will refuse the change and how to put that right, or an empty string.

    ``signed_directory`` is the change directory if this build has signed it.
    """
    if problem := _describe_missing_signature(record):
        if lacks_required_signature(entry):
            command = Command("build", SPEC, "--change", plan.name, "--sign-key", "KEY", without=("--allow-unsigned",))
            return f"{problem}; to sign it, run: {command}"
        return f"{problem}; to sign it with --sign-key KEY, {format_correction_hint(plan.name)}"
    if signed_directory is None or not plan.request.signer:
        return ""
    image_trust = Trust(signer=plan.request.signer, signers=plan.request.signers)
    if problem := signature.explain_refused_signature(signed_directory, image_trust):
        hint = format_correction_hint(plan.name)
        return f"{problem}, so clones of the golden images would refuse this change; to use another key, {hint}"
    return ""


def _describe_missing_signature(record: ChangeRecord) -> str:
    """Return the problem if the change is unsigned although its hosts or golden images require a signature, or ""."""
    if record.signed:
        return ""
    if signer := get_signer(record):
        return f"this change is not signed, but the hosts require a signature from {signer}"
    if record.base and any(file.path == layout.ALLOWED_SIGNERS for file in record.base.files):
        return "this change is not signed, but its golden images require a signature"
    return ""
