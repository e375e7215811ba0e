"""The change record's statements about the upstream support for its versions.

The record does not read the clock, so it also lists the end-of-life dates that were still ahead when it was built.
"""

from __future__ import annotations

from collections.abc import Iterator

from bundlegen import upstream
from bundlegen.record.blocks import Block, BulletList, Paragraph
from bundlegen.record.formatting import join_with_and
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.advisories import COMPONENT_FIELDS, VersionWarning, check_versions, format_component


def list_summary_rows(change: ChangeRecord) -> Iterator[tuple[str, str]]:
    """Yield the rows of the approval summary, if the change chooses a version. A row that does not apply is empty."""
    if change.etcd_image == change.etcd_image_before and not change.edits_any("kubernetesVersion", "binaries"):
        return
    etcd_tag = change.etcd_image.partition("@")[0].rpartition(":")[2]
    yield "Versions", f"etcd {etcd_tag}, for Kubernetes {change.kubernetes_version}"
    yield "Untested versions", summarize_untested_versions(change)
    yield "Version warnings", summarize_version_warnings(change)


def summarize_version_warnings(change: ChangeRecord) -> str:
    """Return the warnings in a few words each for the approval summary, or an empty string if there are none."""
    summaries = [warning.summary for warning in _list_warnings(change)]
    return f"{'; '.join(summaries)}." if summaries else ""


def summarize_untested_versions(change: ChangeRecord) -> str:
    """Name the minor versions that the test suite does not run. Return an empty string if it runs them all."""
    versions = _list_versions(change)
    minors = {component: upstream.format_minor_version(versions.get(component, "")) for component in COMPONENT_FIELDS}
    untested = [
        format_component(component, minor)
        for component, minor in minors.items()
        if minor and minor not in upstream.list_tested_versions(component)
    ]
    if not untested:
        return ""
    return f"bundlegen's test suite has not run {join_with_and(untested)}. `make test-versions` tests your versions."


def build_support_blocks(change: ChangeRecord) -> Iterator[Block]:
    """Yield the end-of-life dates and the complete warnings."""
    last_days = []
    for component, version in _list_versions(change).items():
        minor = upstream.format_minor_version(version)
        if last_day := upstream.load_end_of_life_dates(component).get(minor):
            last_days.append(f"{format_component(component, minor)} on {last_day}")
    yield Paragraph(
        f"End of life: {', '.join(last_days) or 'not known'}. These dates and the security advisories are as of "
        f"{upstream.get_check_date()}."
    )
    if warnings := _list_warnings(change):
        yield BulletList(tuple(f"Warning: {warning.message}." for warning in warnings))


def _list_warnings(change: ChangeRecord) -> list[VersionWarning]:
    # The edit of a binary starts with its version.
    old_values = {edit.field: str(edit.old).partition(" ")[0] for edit in change.differences}
    previous_versions = {component: old_values.get(field, "") for component, field in COMPONENT_FIELDS.items()}
    # The change was built no earlier than either of these days.
    today = max(change.issued_at.date(), upstream.get_check_date())
    return list(check_versions(_list_versions(change), today, previous_versions))


def _list_versions(change: ChangeRecord) -> dict[str, str]:
    etcd_tag = change.etcd_image.rpartition("/")[2].partition(":")[2]
    versions = {"kubernetes": change.kubernetes_version, "etcd": etcd_tag}
    return versions | {file.name: file.version for file in change.binaries}
