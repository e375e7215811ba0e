"""The documents of a change: valid against the schema, the same facts in Markdown and HTML, nothing unescaped."""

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
from tests.support.records import make_story, render_record_documents

SIZES = (1, 3, 5, 7)
KINDS: dict[str, dict[str, Any]] = {
    **{str(count): {"count": count} for count in SIZES},
    **{f"{count}-long": {"count": count, "long": True} for count in SIZES},
    "no-ca-key": {"pki": {"caKeyHost": "none"}},
    "other-ports": {"ports": {"client": 12379, "peer": 12380, "metrics": 12381}},
    "metrics-on-address": {"etcd": {"metricsOn": "address"}},
}
LATER: dict[str, dict[str, Any]] = {
    "configure": {},
    "configure-one-of-five": {"count": 5, "hosts": (3,), "long": True},
    "configure-seven": {"count": 7, "long": True},
    "configure-without-restart": {"effect": "none"},
}
SECTIONS = [
    "Summary",
    "Checks beforehand",
    "Execution, host by host",
    "Verification afterwards",
    "Rollback",
    "The cluster",
    "Certificates",
    "Files per host",
    "Where secrets are, and are not",
    "Checksums and signature",
    "Versions",
]


@pytest.fixture(params=[*KINDS, *LATER])
def made(request: pytest.FixtureRequest) -> dict[str, Any]:
    if request.param in LATER:
        return records.make_configure_record(**LATER[request.param])
    return records.make_record_data(records.make_record_cluster(**KINDS[request.param]))


def test_the_record_is_valid(made: dict[str, Any]) -> None:
    schema = build_output_schema("change")
    jsonschema.Draft202012Validator.check_schema(schema)
    jsonschema.Draft202012Validator(schema).validate(made)
    ChangeRecord.model_validate(made)


@pytest.mark.parametrize("broken", [{"format": 2}, {"hosts": []}, {"surplus": 1}, {"issuedAt": "2026-11-22"}])
def test_the_schema_refuses(broken: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(broken))):
        ChangeRecord.model_validate({**records.make_record_data(records.make_record_cluster()), **broken})


def test_markdown_and_html_say_the_same(made: dict[str, Any]) -> None:
    files = render_record_documents(made)
    facts = list(parse_markdown_blocks(files["CHANGE.md"].decode()))
    page_facts = parse_html_blocks(files["change.html"].decode())
    assert len(facts) > 50
    if "CHANGE-annex.md" not in files:
        assert facts == page_facts
        return
    moved = list(parse_markdown_blocks(files["CHANGE-annex.md"].decode()))
    pointers = [fact for fact in facts if fact[0] == "p" and "CHANGE-annex.md" in fact[1]]
    assert len(pointers) == len([fact for fact in moved if fact[0] == "##"]) > 1
    assert Counter(facts) + Counter(moved) - Counter(pointers) == Counter(page_facts) + Counter(
        fact for fact in moved if fact[0] in ("#", "##")
    )
    for text in (facts, moved[1:]):
        rest = iter(page_facts)
        assert [fact for fact in text if fact not in pointers and fact not in rest] == []


def test_a_record_that_ticket_systems_do_not_take_has_an_annex(made: dict[str, Any]) -> None:
    files = render_record_documents(made)
    text = files["CHANGE.md"].decode()
    assert len(text) + text.count("\n") <= 32767
    told = document.build_document(ChangeRecord.model_validate(made), make_story(made))
    whole = markdown.render_markdown(told)
    assert ("CHANGE-annex.md" in files) == (len(whole) + whole.count("\n") > 32767)
    assert ("The long tables of this section are in `CHANGE-annex.md`" in text) == ("CHANGE-annex.md" in files)


@pytest.mark.parametrize("count", [40, 100])
def test_the_text_fits_whatever_the_number_of_hosts(count: int) -> None:
    """Commands as well as tables: the longest sections move whole, and each is said to have moved."""
    hosts = [
        {"name": f"infra{number}", "address": f"10.0.{number // 250}.{6 + number % 250}"} for number in range(count)
    ]
    files = render_record_documents(records.make_record_data(records.make_record_cluster(hosts=hosts)))
    text, more = files["CHANGE.md"].decode(), files["CHANGE-annex.md"].decode()
    assert len(text) + text.count("\n") <= 32767
    assert re.findall("^## (.*)$", text, re.MULTILINE) == SECTIONS
    assert "CHANGE-annex.md" in text
    assert f"sh infra{count - 1}.run" in more


HOSTILE = "<script>alert(1)</script> | *b* [x](http://y) _z_ ~s~ # \\ &amp;"


def test_nothing_in_a_document_is_markup() -> None:
    everything = (
        blocks.Paragraph(HOSTILE),
        blocks.BulletList((HOSTILE,)),
        blocks.Table(HOSTILE, (HOSTILE, HOSTILE), ((HOSTILE, f"`{HOSTILE}`"),)),
        blocks.CommandBlock(HOSTILE, HOSTILE, (HOSTILE,)),
        blocks.Diagram(HOSTILE, "<svg></svg>", HOSTILE),
    )
    told = blocks.Document(HOSTILE, (blocks.DocumentSection("one", HOSTILE, everything),))
    html = html_page.render_html(told)
    assert "<script" not in html
    said = [fact for fact in parse_html_blocks(html) if HOSTILE not in fact[1]]
    assert said == [("p", "It says (… stands for anything):")]
    text = markdown.render_markdown(told)
    assert "<script" not in re.sub(r"```.*?```|`[^`]*`", "", text, flags=re.DOTALL).replace("\\<", "")
    table = [line for line in text.split("\n") if line.startswith("|")]
    assert [len(re.split(r"(?<!\\)\|", line)) for line in table] == [4, 4, 4]


EVIL = "=cmd|' /C calc'!A0 `<script>alert(1)</script>` | x | \n# *b* \u202egood\u202c"


def test_what_the_user_says_stays_text() -> None:
    """Also what a record says that somebody has edited."""
    ticket = Ticket(id="+1", reason=EVIL, requester=EVIL, window="@now")
    plain, told = (
        render_record_documents(records.make_record_data(records.make_record_cluster(), ticket=each))
        for each in (Ticket(), ticket)
    )
    for name in ("CHANGE.md", "change.html", "change.txt", "renewal.ics"):
        text = told[name].decode()
        assert len(text.splitlines()) == len(plain[name].splitlines()), name
        assert "\u202e" not in text
    page_facts = parse_html_blocks(told["change.html"].decode())
    assert page_facts == list(parse_markdown_blocks(told["CHANGE.md"].decode()))
    said = {fact[1]: fact[2] for fact in page_facts if fact[0] == "|" and len(fact) == 3}
    assert said["Why"] == said["Requested by"] == "'=cmd|' /C calc'!A0 '<script>alert(1)</script>' | x | # *b* good"
    assert (said["Ticket"], said["Window"]) == ("+1", "'@now")
    assert "<script" not in told["change.html"].decode()
    assert ChangeRecord.model_validate_json(told["change.json"]).ticket == ticket


@pytest.mark.parametrize("count", [*SIZES, 40])
def test_the_first_page_is_a_text_that_a_ticket_takes(count: int) -> None:
    long = count < 10
    for made in (
        records.make_record_data(records.make_record_cluster(count, long=long)),
        records.make_configure_record(count, long=long),
    ):
        made["ticket"] = dict.fromkeys(("id", "reason", "requester", "window"), "word " * 100)
        files = render_record_documents(made)
        text = files["change.txt"].decode()
        assert len(text) + text.count("\n") <= 4000
        rows = [
            fact[1] for fact in parse_markdown_blocks(files["CHANGE.md"].decode()) if fact[0] == "|" and len(fact) == 3
        ]
        first = rows[1 : rows.index("If a host fails") + 1]
        assert len(first) > 10
        assert [line.partition(": ")[0] for line in text.splitlines()[-len(first) :]] == first


def test_the_page_needs_nothing_from_elsewhere(made: dict[str, Any]) -> None:
    html = render_record_documents(made)["change.html"].decode()
    assert re.findall(r"""(?:src|href|url)\s*[=(]\s*["']?(?!#|data:,)([^"')\s>]+)""", html) == []
    assert "<script" not in html
    assert "@import" not in html


@pytest.mark.parametrize("draw", [diagrams.draw_cluster_diagram, diagrams.draw_validity_timeline])
def test_pictures_stay_in_their_frame_and_have_words(draw: Any, made: dict[str, Any]) -> None:
    change = ChangeRecord.model_validate(made)
    svg = ElementTree.fromstring(draw(change).svg)
    assert svg.get("role") == "img"
    space = "{http://www.w3.org/2000/svg}"
    assert svg[0].tag == f"{space}title"
    assert svg[1].tag == f"{space}desc"
    for host in change.hosts:
        assert host.name in (svg[1].text or "")
    _, _, width, height = map(float, (svg.get("viewBox") or "").split())
    for shape in svg[2:]:
        for across, down in (("x", "y"), ("x1", "y1"), ("x2", "y2")):
            assert 0 <= float(shape.get(across, "0")) <= width
            assert 0 <= float(shape.get(down, "0")) <= height
        assert float(shape.get("x", "0")) + float(shape.get("width", "0")) <= width
        assert float(shape.get("y", "0")) + float(shape.get("height", "0")) <= height
    words = "".join(text for text in svg.itertext()).replace("\n", "")
    assert all(host.address in words for host in change.hosts) or draw is diagrams.draw_validity_timeline


def test_the_calendar_reminds_60_and_14_days_ahead(made: dict[str, Any]) -> None:
    change = ChangeRecord.model_validate(made)
    text = calendar.render_calendar(change)
    assert all(len(line.encode()) <= 75 for line in text.split("\r\n"))
    lines = text.replace("\r\n ", "").split("\r\n")
    expiry = min(host.first_expiry for host in change.hosts).date()
    days = [date(*_ymd(line)) for line in lines if line.startswith("DTSTART")]
    assert [expiry - day for day in days] == [timedelta(60), timedelta(14), timedelta(0)]
    assert [date(*_ymd(line)) - timedelta(1) for line in lines if line.startswith("DTEND")] == days
    identities = [line for line in lines if line.startswith("UID:")]
    assert len(set(identities)) == 3
    assert lines[0] == "BEGIN:VCALENDAR"
    assert lines[-2:] == ["END:VCALENDAR", ""]
    assert lines.count("BEGIN:VEVENT") == lines.count("END:VEVENT") == 3


def _ymd(line: str) -> tuple[int, int, int]:
    digits = line.rsplit(":", 1)[1]
    return int(digits[:4]), int(digits[4:6]), int(digits[6:])


def test_a_record_of_before_metrics_could_be_elsewhere_is_still_read() -> None:
    made = records.make_record_data(records.make_record_cluster())
    del made["ports"]["metricsOn"]
    assert ChangeRecord.model_validate(made).ports.metrics_on == "loopback"
