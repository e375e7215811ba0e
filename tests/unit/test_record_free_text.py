"""Tests that a user's own words reach the change record as typed and stay inert."""

from __future__ import annotations

import pytest

from bundlegen.record import blocks, html_page, markdown, plain_text
from bundlegen.record.formatting import make_verbatim
from bundlegen.system.text import clean_free_text
from tests.support.document_facts import parse_html_blocks, parse_markdown_blocks


def make_document(text):
    table = blocks.Table("Details", ("Item", "Details"), (("Reason", make_verbatim(text)), ("Risk", "word " * 900)))
    return blocks.Document("Title", (blocks.DocumentSection("summary", "Summary", (table,)),))


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645", id="Persian"),
        pytest.param("\u0915\u094d\u200d\u0937", id="Hindi"),
        pytest.param("\u0e01\u0e32\u0e23\u200b\u0e15\u0e48\u0e2d", id="Thai"),
        pytest.param("\u05e9\u05d3\u05e8\u05d5\u05d2 \u200e3.6", id="Hebrew"),
        pytest.param("\u5c71\u7530\u3000\u592a\u90ce" * 100, id="Japanese"),
        pytest.param("\U0001f469\u200d\U0001f4bb \U0001fae9", id="emoji"),
        pytest.param("\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f", id="flag"),
        "22\u00a0h",
        "run `etcdctl defrag`, not `rm",
        "@alice",
        "-20% latency",
        "R&amp;D <b>x</b> [a](b) C:\\temp\\",
    ],
)
def test_text_appears_as_typed_in_every_format(text):
    document = make_document(text)
    assert clean_free_text(text) == text
    assert ("|", "Reason", text) in parse_html_blocks(html_page.render_html(document))
    assert ("|", "Reason", text) in parse_markdown_blocks(markdown.render_markdown(document))
    assert f"\nReason: {text}\n" in plain_text.render_summary(document)


def test_markdown_escapes_formulas_mentions_and_entities():
    text = markdown.render_markdown(make_document("=A1 @all &lt; &#60; R&D a@b.example"))
    assert r"| \=A1 \@all \&lt; \&\#60; R&D a@b.example |" in text


@pytest.mark.parametrize("hidden", ["\u202e", "\u2067", "\u200b", "\x1b", "\udcff", "\U000e0041"])
def test_characters_that_hide_or_reorder_words_are_removed(hidden):
    assert clean_free_text(f"ap{hidden}proved\r\ntoday") == "approved today"
