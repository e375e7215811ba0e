"""Tests for the record files: schema validity, equal content in Markdown and HTML, size limits and escaping."""

from __future__ import annotations

import re
from collections import Counter
from datetime import date, timedelta
from typing import Any
from xml.etree import ElementTree

import jsonschema
import pytest

from bundlegen.commands.schema import build_output_schema
from bundlegen.record import blocks, calendar, diagrams, document, html_page, markdown
from bundlegen.record.schema import ChangeRecord
from bundlegen.store.entries import Ticket
from tests.support import records
from tests.support.document_facts import parse_html_blocks, parse_markdown_blocks
from tests.support.parametrization import LONG
from tests.support.records import make_narrative, render_record_documents

SIZES = (1, 3, 5, 7)
CREATE_VARIANTS: dict[str, dict[str, Any]] = {
    **{str(count): {"count": count} for count in SIZES},
    **{f"{count}-long": {"count": count, "long": True} for count in SIZES},
    "no-ca-key": {"pki": {"caKeyHost": "none"}},
    "other-ports": {"ports": {"client": 12379, "peer": 12380, "metrics": 12381}},
    "metrics-on-address": {"etcd": {"metricsOn": "address"}},
}
CONFIGURE_VARIANTS: dict[str, dict[str, Any]] = {
    "configure": {},
    "configure-one-of-five": {"count": 5, "hosts": (3,), "long": True},
    "configure-seven": {"count": 7, "long": True},
    "configure-without-restart": {"effect": "none"},
}
SECTIONS = [
    "Approval summary",
    "Pre-change checks",
    "Implementation plan",
    "Post-change verification",
    "Rollback plan",
    "Cluster topology",
    "Certificates",
    "Files per host",
    "Secrets",
    "Checksums and signature",
    "Versions",
]


@pytest.fixture(params=[*CREATE_VARIANTS, *CONFIGURE_VARIANTS])
def record(request: pytest.FixtureRequest) -> dict[str, Any]:
    if request.param in CONFIGURE_VARIANTS:
        return records.make_configure_record(**CONFIGURE_VARIANTS[request.param])
    return records.make_record_data(records.make_record_cluster(**CREATE_VARIANTS[request.param]))


def test_record_is_valid_against_the_published_schema(record: dict[str, Any]) -> None:
    schema = build_output_schema("change")
    jsonschema.Draft202012Validator.check_schema(schema)
    jsonschema.Draft202012Validator(schema).validate(record)
    ChangeRecord.model_validate(record)


@pytest.mark.parametrize("broken", [{"format": 2}, {"hosts": []}, {"surplus": 1}, {"issuedAt": "2026-11-22"}])
def test_invalid_record_is_rejected(broken: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(broken))):
        ChangeRecord.model_validate({**records.make_record_data(records.make_record_cluster()), **broken})


def test_markdown_and_html_have_the_same_content(record: dict[str, Any]) -> None:
    files = render_record_documents(record)
    facts = list(parse_markdown_blocks(files["CHANGE.md"].decode()))
    page_facts = parse_html_blocks(files["change.html"].decode())
    assert len(facts) > 50
    if "CHANGE-annex.md" not in files:
        assert facts == page_facts
        return
    moved = list(parse_markdown_blocks(files["CHANGE-annex.md"].decode()))
    annex_references = [fact for fact in facts if fact[0] == "p" and "CHANGE-annex.md" in fact[1]]
    assert len(annex_references) == len([fact for fact in moved if fact[0] == "##"]) > 1
    assert Counter(facts) + Counter(moved) - Counter(annex_references) == Counter(page_facts) + Counter(
        fact for fact in moved if fact[0] in ("#", "##")
    )
    for text in (facts, moved[1:]):
        rest = iter(page_facts)
        assert [fact for fact in text if fact not in annex_references and fact not in rest] == []


def test_annex_exists_only_when_the_record_exceeds_the_ticket_limit(record: dict[str, Any]) -> None:
    files = render_record_documents(record)
    text = files["CHANGE.md"].decode()
    assert len(text) + text.count("\n") <= 32767
    record_document = document.build_document(ChangeRecord.model_validate(record), make_narrative(record))
    full_text = markdown.render_markdown(record_document)
    assert ("CHANGE-annex.md" in files) == (len(full_text) + full_text.count("\n") > 32767)
    assert ("The long tables of this section are in `CHANGE-annex.md`" in text) == ("CHANGE-annex.md" in files)


@pytest.mark.parametrize(("count", "sections_move"), [(30, False), pytest.param(200, True, marks=LONG)])
def test_markdown_fits_a_ticket_for_any_number_of_hosts(count: int, sections_move: bool) -> None:
    """If moving tables is not enough, the longest sections move to the annex and leave a reference."""
    hosts = [
        {"name": f"infra{number}", "address": f"10.0.{number // 250}.{6 + number % 250}"} for number in range(count)
    ]
    files = render_record_documents(records.make_record_data(records.make_record_cluster(hosts=hosts)))
    text, annex = files["CHANGE.md"].decode(), files["CHANGE-annex.md"].decode()
    assert len(text) + text.count("\n") <= 32767
    assert re.findall("^## (.*)$", text, re.MULTILINE) == SECTIONS
    assert "CHANGE-annex.md" in text
    assert ("This section is in `CHANGE-annex.md`" in text) == sections_move
    assert f"/infra{count - 1}.run -- --write-back`" in text + annex


MARKUP = "<script>alert(1)</script> | *b* [x](http://y) _z_ ~s~ # \\ &amp;"


def test_markup_in_any_block_is_escaped() -> None:
    all_block_types = (
        blocks.Paragraph(MARKUP),
        blocks.BulletList((MARKUP,)),
        blocks.Table(MARKUP, (MARKUP, MARKUP), ((MARKUP, f"`{MARKUP}`"),)),
        blocks.CommandBlock(MARKUP, MARKUP, (MARKUP,)),
        blocks.Diagram(MARKUP, "<svg></svg>", MARKUP),
    )
    record_document = blocks.Document(MARKUP, (blocks.DocumentSection("one", MARKUP, all_block_types),))
    html = html_page.render_html(record_document)
    assert "<script" not in html
    other_facts = [fact for fact in parse_html_blocks(html) if MARKUP not in fact[1]]
    assert other_facts == [("p", blocks.EXPECTED_OUTPUT_LABEL)]
    text = markdown.render_markdown(record_document)
    assert "<script" not in re.sub(r"```.*?```|`[^`]*`", "", text, flags=re.DOTALL).replace("\\<", "")
    table = [line for line in text.split("\n") if line.startswith("|")]
    assert [len(re.split(r"(?<!\\)\|", line)) for line in table] == [4, 4, 4]


MALICIOUS_INPUT = "=cmd|' /C calc'!A0 `<script>alert(1)</script>` | x | \n# *b* \u202egood\u202c"


def test_ticket_fields_are_rendered_as_plain_text() -> None:
    """The renderers sanitize ticket fields themselves, because change.json may have been edited."""
    ticket = Ticket(id="+1", reason=MALICIOUS_INPUT, requester=MALICIOUS_INPUT, window="@now")
    plain, files = (
        render_record_documents(records.make_record_data(records.make_record_cluster(), ticket=variant))
        for variant in (Ticket(id="1"), ticket)
    )
    for name in ("CHANGE.md", "change.html", "change.txt", "renewal.ics"):
        text = files[name].decode()
        assert len(text.splitlines()) == len(plain[name].splitlines()), name
        assert "\u202e" not in text
    page_facts = parse_html_blocks(files["change.html"].decode())
    assert page_facts == list(parse_markdown_blocks(files["CHANGE.md"].decode()))
    summary = {fact[1]: fact[2] for fact in page_facts if fact[0] == "|" and len(fact) == 3}
    assert (
        summary["Reason"]
        == summary["Requested by"]
        == "=cmd|' /C calc'!A0 `<script>alert(1)</script>` | x |  # *b* good"
    )
    assert (summary["Ticket"], summary["Change window"]) == ("+1", "@now")
    assert "| \\=cmd" in files["CHANGE.md"].decode()
    assert "<script" not in files["change.html"].decode()
    assert ChangeRecord.model_validate_json(files["change.json"]).ticket == ticket


@pytest.mark.parametrize("count", [*SIZES, 40])
def test_summary_text_fits_a_ticket_field_and_keeps_every_row(count: int) -> None:
    long = count < 10
    for record in (
        records.make_record_data(records.make_record_cluster(count, long=long)),
        records.make_configure_record(count, long=long),
    ):
        record["ticket"] = dict.fromkeys(("id", "reason", "requester", "window"), "word " * 100)
        files = render_record_documents(record)
        text = files["change.txt"].decode()
        assert len(text) + text.count("\n") <= 4000
        rows = [
            fact[1] for fact in parse_markdown_blocks(files["CHANGE.md"].decode()) if fact[0] == "|" and len(fact) == 3
        ]
        first = rows[1 : rows.index("If a host fails") + 1]
        assert len(first) > 10
        assert [line.partition(": ")[0] for line in text.splitlines()[-len(first) :]] == first


def test_html_loads_no_external_resources(record: dict[str, Any]) -> None:
    html = render_record_documents(record)["change.html"].decode()
    assert re.findall(r"""(?:src|href|url)\s*[=(]\s*["']?(?!#|data:,)([^"')\s>]+)""", html) == []
    assert "<script" not in html
    assert "@import" not in html


@pytest.mark.parametrize("draw", [diagrams.draw_cluster_diagram, diagrams.draw_validity_timeline])
def test_diagrams_stay_in_bounds_and_have_a_description(draw: Any, record: dict[str, Any]) -> None:
    change = ChangeRecord.model_validate(record)
    svg = ElementTree.fromstring(draw(change).svg)
    assert svg.get("role") == "img"
    namespace = "{http://www.w3.org/2000/svg}"
    assert svg[0].tag == f"{namespace}title"
    assert svg[1].tag == f"{namespace}desc"
    for host in change.hosts:
        assert host.name in (svg[1].text or "")
    _, _, width, height = map(float, (svg.get("viewBox") or "").split())
    for shape in svg[2:]:
        for x_name, y_name in (("x", "y"), ("x1", "y1"), ("x2", "y2")):
            assert 0 <= float(shape.get(x_name, "0")) <= width
            assert 0 <= float(shape.get(y_name, "0")) <= height
        assert float(shape.get("x", "0")) + float(shape.get("width", "0")) <= width
        assert float(shape.get("y", "0")) + float(shape.get("height", "0")) <= height
    svg_text = "".join(text for text in svg.itertext()).replace("\n", "")
    assert all(host.address in svg_text for host in change.hosts) or draw is diagrams.draw_validity_timeline


def test_calendar_has_reminders_60_and_14_days_before_expiry(record: dict[str, Any]) -> None:
    change = ChangeRecord.model_validate(record)
    text = calendar.render_calendar(change)
    assert all(len(line.encode()) <= 75 for line in text.split("\r\n"))
    lines = text.replace("\r\n ", "").split("\r\n")
    expiry = min(host.first_expiry for host in change.hosts).date()
    days = [date(*_parse_date_parts(line)) for line in lines if line.startswith("DTSTART")]
    assert [expiry - day for day in days] == [timedelta(60), timedelta(14), timedelta(0)]
    assert [date(*_parse_date_parts(line)) - timedelta(1) for line in lines if line.startswith("DTEND")] == days
    event_ids = [line for line in lines if line.startswith("UID:")]
    assert len(set(event_ids)) == 3
    assert lines[0] == "BEGIN:VCALENDAR"
    assert lines[-2:] == ["END:VCALENDAR", ""]
    assert lines.count("BEGIN:VEVENT") == lines.count("END:VEVENT") == 3


def _parse_date_parts(line: str) -> tuple[int, int, int]:
    digits = line.rsplit(":", 1)[1]
    return int(digits[:4]), int(digits[4:6]), int(digits[6:])


def test_record_without_metrics_on_defaults_to_loopback() -> None:
    record = records.make_record_data(records.make_record_cluster())
    del record["ports"]["metricsOn"]
    assert ChangeRecord.model_validate(record).ports.metrics_on == "loopback"


def test_move_in_is_recognized_in_a_record_without_the_field() -> None:
    restore = records.make_configure_record() | {"operation": "restore"}
    del restore["movesIn"]
    assert not ChangeRecord.model_validate(restore).moves_in
    assert ChangeRecord.model_validate(restore | {"membersBefore": []}).moves_in
