"""The signature problems for which the hosts will refuse a change.

They do not fail the build, because a site may sign on another machine.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path

from bundlegen import layout
from bundlegen.plan.hints import list_output_options
from bundlegen.plan.model import Plan
from bundlegen.plan.request import lacks_required_signature
from bundlegen.record.bundle_commands import get_signer
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.load import load_spec
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history_file import load_history
from bundlegen.store.store import load_current_spec
from bundlegen.system.console import UrgentWarning
from bundlegen.system.invocation import SPEC, Command
from bundlegen.verify import signature


def list_signature_warnings(spec: Path, pki: Path, request: Request) -> Iterator[UrgentWarning]:
    """Yield a warning if the change that is about to be built needs a signature, and will get none."""
    if request.signed:
        return
    running = partial(load_current_spec, pki)
    cluster = load_spec(spec, with_images=False, running=running, is_adoption=True, needs_ca=False).cluster
    latest = load_history(pki / cluster.name).latest
    if request.signer or cluster.trust is not None or (latest is not None and latest.spec.get("trust")):
        yield UrgentWarning(
            "the hosts will refuse this change, because it is not signed; unless you sign it later, press Ctrl-C and "
            "add --sign-key KEY, or set BUNDLEGEN_SIGN_KEY"
        )


def describe_rejection(plan: Plan, record: ChangeRecord, entry: HistoryEntry, sign_key: Path | None) -> str:
    """Return why the hosts will refuse the change and how to put that right, or an empty string."""
    if problem := _describe_missing_signature(record):
        if lacks_required_signature(entry):
            return f"{problem}; to sign it, run: {Command('build', SPEC, '--change', plan.name, '--sign-key', 'KEY')}"
        return f"{problem}; run the same command again with --sign-key KEY --replace"
    if plan.previous_cluster is not None and plan.previous_cluster.trust is not None:
        return ""  # The planning has checked the key.
    if problem := signature.check_signing_key(sign_key, plan.cluster.trust):
        command = Command("build", SPEC, *list_output_options(entry.request), "--replace", "--sign-key", "KEY")
        return f"{problem}; the hosts will refuse changes that are signed with this key; to use another, run: {command}"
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
