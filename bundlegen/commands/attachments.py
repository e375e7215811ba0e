"""A build's messages about the files for a ticket."""

from __future__ import annotations

from collections.abc import Iterator

from bundlegen import layout
from bundlegen.change.build import BuildResult
from bundlegen.system.invocation import quote_path


def describe_attachments(result: BuildResult) -> Iterator[str]:
    """Yield what to paste and what to attach, if the change goes into a ticket."""
    paths = result.attachments
    if not paths:
        return
    first, last = quote_path(paths[0]), quote_path(paths[-1])
    yield f"Paste {layout.RECORD_TEXT} and {layout.RECORD_PLANS} into the ticket's fields."
    yield f"Attach {first}" if len(paths) == 1 else f"Attach the {len(paths)} parts from {first} to {last}"
    if not (result.record.sealed or result.record.has_host_keys):
        limit = "" if result.record.signed else " Without a signature, an approver cannot verify it."
        yield f"It has only the change record, because the keys in the bundles are readable.{limit}"
