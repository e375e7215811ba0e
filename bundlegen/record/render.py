"""Rendering of all record files of a change directory."""

from __future__ import annotations

from bundlegen import layout
from bundlegen.record import annex, builder, calendar, document, html_page, markdown, plain_text, runbook
from bundlegen.record.narrative import Narrative
from bundlegen.record.schema import ChangeRecord


def render_record_files(change: ChangeRecord, narrative: Narrative) -> dict[str, bytes]:
    """Return the content of each record file by file name, starting with ``change.json``."""
    record_document = document.build_document(change, narrative)
    main_text, annex_text = annex.render_with_annex(record_document, markdown.render_markdown)
    # The certificates of a restore test are never renewed.
    reminders = {} if change.restore_test_of else {layout.RECORD_CALENDAR: calendar.render_calendar(change).encode()}
    return {
        layout.RECORD_JSON: builder.serialize_record(change),
        layout.RECORD_MARKDOWN: main_text.encode(),
        **({layout.RECORD_ANNEX: annex_text.encode()} if annex_text else {}),
        layout.RECORD_HTML: html_page.render_html(record_document).encode(),
        layout.RECORD_TEXT: plain_text.render_summary(record_document).encode(),
        layout.RECORD_PLANS: plain_text.render_plans(runbook.build_ticket_plans(change, narrative)).encode(),
        **reminders,
    }
