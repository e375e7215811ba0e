"""The search for reports, receipts and enrollments in the text of one file."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, Literal, NamedTuple, TypeAlias

from bundlegen.host_files.pasted_json import PastedObject, read_object
from bundlegen.host_files.pasted_text import compile_prefix, remove_prefix
from bundlegen.host_files.receipt_layout import restore_receipt

Kind: TypeAlias = Literal["report", "receipt", "enrollment"]

REPORT_TITLE: Final = "bundlegen support report"
_HEADING: Final = re.compile(
    r"===== (Facts|Health|Versions|etcd flags|etcd log \S+|kubelet log|Container runtime log|Receipt \S+\.json"
    r"|End of report) =====$"
)
_OBJECT_START: Final = re.compile(r'\{\s*+($|")')
_MAX_OBJECTS_PER_LINE: Final = 1000
_MARKERS: Final[dict[Kind, re.Pattern[str]]] = {
    "enrollment": re.compile(r'"kind\\?"\s*:\s*\\?"enrollment\\?"'),
    "receipt": re.compile(r'"receiptDigest\\?"\s*:\s*\\?"[0-9a-f]'),
}
_KEY_OFFER: Final = re.compile(r'"proof"\s*:\s*"')
_NON_ASCII: Final = re.compile(r"[^ -~]")


class HostDocument(NamedTuple):
    """A report's facts, a receipt or an enrollment.

    Attributes:
        kind: Which of them it is.
        line: The line of the file on which it starts.
        text: Its JSON.
        problem: Why it cannot be read, worded to follow the name of the file, or an empty string.
        alteration: What happened to it on the way that may explain a later failure, or an empty string.
        is_ambiguous: Whether it may be only text in another document. It then has a problem, but is not damaged.
    """

    kind: Kind
    line: int
    text: str = ""
    problem: str = ""
    alteration: str = ""
    is_ambiguous: bool = False


class _Heading(NamedTuple):
    position: int
    prefix: str
    title: str

    @property
    def margin(self) -> int:
        """The length of the prefix, regardless of how many digits its numbers have."""
        return len(re.sub(r"(?<!\s)\s*+\d+", "0", self.prefix))


def find_documents(text: str) -> list[HostDocument]:
    """Return the documents in a text, including damaged ones. Nothing that a report quotes counts as a document."""
    lines = [line.rstrip() for line in text.split("\n")]
    headings = [
        _Heading(index, line[: match.start()], match[1])
        for index, line in enumerate(lines)
        if line.endswith(" =====") and (match := _HEADING.search(line))
    ]
    documents = list(_find_report(lines, headings))
    if headings:
        first = headings[0].position if headings[0].title == "Facts" else 0
        last = headings[-1].position if headings[-1].title == "End of report" else len(lines)
        lines[first:last] = [""] * (last - first)
    if any(key in text for key in ('"startedAt', '"receiptDigest', '"enrollment', '"proof')):
        documents += _find_json_documents(lines)
    return documents


def _find_report(lines: Sequence[str], headings: Sequence[_Heading]) -> Iterator[HostDocument]:
    """Yield the facts of the first report, and a problem for each further one.

    Logs can contain any text, even the end of this report and the start of another. Only the first section of a file
    is certain not to come from a log.
    """
    title_lines = [index + 1 for index, line in enumerate(lines) if line.endswith(REPORT_TITLE)]
    if not headings:
        if title_lines:
            yield HostDocument("report", title_lines[0], problem="is incomplete: it ends before its section Facts")
        return
    first = headings[0]
    if first.title != "Facts" and title_lines and title_lines[0] <= first.position:
        yield HostDocument("report", 1, problem="has no section Facts, which hosts write since bundlegen 0.5")
        return
    # Log lines start with a timestamp or an indentation. The report's own headings do not.
    if first.title != "Facts" or any(heading.margin < first.margin for heading in headings):
        yield HostDocument("report", 1, problem="is incomplete: its beginning, with the section Facts, is missing")
        return
    prefix = compile_prefix(first.prefix)
    section = lines[: headings[1].position] if len(headings) > 1 else lines
    filled = ((index, remove_prefix(section[index], prefix)) for index in range(first.position + 1, len(section)))
    start, line = next(((index, line) for index, line in filled if line), (first.position, ""))
    if line.lstrip().startswith("{"):
        yield _make_document("report", start, read_object(section, start, line, prefix), section)
    else:
        yield HostDocument("report", start + 1, problem=f"is incomplete: the facts are missing on line {start + 1}")
    for heading in headings[1:]:
        if heading.title == "Facts":
            problem = (
                "starts another report in the same file, which cannot be told from text in the logs of the first; "
                "save each report in a file of its own"
            )
            yield HostDocument("report", heading.position + 1, problem=problem, is_ambiguous=True)


def _find_json_documents(lines: Sequence[str]) -> Iterator[HostDocument]:
    """Yield the receipts and enrollments, and one problem for what remains of each damaged one."""
    is_in_damaged_document = False
    interrupted: tuple[int, PastedObject] | None = None  # An object that broke off before it could be identified.
    for start, item in _scan_lines(lines):
        if isinstance(item, PastedObject):
            if kind := _identify(item):
                is_in_damaged_document, interrupted = not item.is_complete, None
                yield _make_document(kind, start, item, lines)
                continue
            if not item.is_complete and item.text.startswith('{"format":'):
                interrupted = (start, item)
        if is_in_damaged_document:
            continue
        text = item.text if isinstance(item, PastedObject) else item
        kind = next((kind for kind, marker in _MARKERS.items() if marker.search(text)), None)
        if kind is None and _KEY_OFFER.search(text):
            kind = "receipt" if any('"receiptDigest"' in line for line in lines[start:]) else "enrollment"
        if kind is None:
            continue
        is_in_damaged_document = True
        if interrupted:
            yield _make_document(kind, *interrupted, lines)
        elif '\\"' in text:
            yield HostDocument(kind, start + 1, problem="has escaped quotation marks, as in the JSON output of a tool")
        else:
            yield HostDocument(
                kind, start + 1, problem=f"is incomplete: its beginning is missing above line {start + 1}"
            )


def _scan_lines(lines: Sequence[str]) -> Iterator[tuple[int, PastedObject | str]]:
    """Yield each JSON object, and the rest of each line outside the objects, with the index of its first line."""
    index, rest, prefix = 0, lines[0], compile_prefix("")
    object_counts = Counter[int]()
    while index < len(lines):
        if object_counts[index] < _MAX_OBJECTS_PER_LINE and (match := _OBJECT_START.search(rest)):
            object_counts[index] += 1
            if rest == lines[index]:
                prefix = compile_prefix(rest[: match.start()])
            pasted = read_object(lines, index, rest[match.start() :], prefix)
            yield index, pasted
            index, rest = pasted.end
        else:
            yield index, rest
            index += 1
            rest = lines[index] if index < len(lines) else ""


def _identify(pasted: PastedObject) -> Kind | None:
    """Return the kind of an object, or None if it is neither a receipt nor an enrollment."""
    text = pasted.text
    if '"payloadDigest":' in text and '"startedAt":' in text:
        return "receipt"
    return next((kind for kind, marker in _MARKERS.items() if marker.search(text)), None)


def _make_document(kind: Kind, start: int, pasted: PastedObject, lines: Sequence[str]) -> HostDocument:
    text, last = pasted.text, pasted.end[0]
    alteration = "its long lines were wrapped" if pasted.was_wrapped else ""
    if character := _NON_ASCII.search(text):
        alteration = f"an editor has put the character U+{ord(character[0]):04X} into it"
    if not pasted.is_complete:
        is_cut_off = not any(lines[index] for index in range(last + 1, len(lines)))
        detail = "ends" if is_cut_off else "is interrupted by other text"
        where = "" if is_cut_off else f" on line {last + 1}"
        problem = f"is incomplete: the JSON that starts on line {start + 1} {detail}{where} before its closing brace"
        return HostDocument(kind, start + 1, problem=problem)
    try:
        json.loads(text)
    except (ValueError, RecursionError):
        problem = f"is damaged: the JSON on lines {start + 1} to {last + 1} is invalid, as when text is missing"
        return HostDocument(kind, start + 1, problem=problem)
    return HostDocument(kind, start + 1, restore_receipt(pasted.tokens) if kind == "receipt" else text, "", alteration)
