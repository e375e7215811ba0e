"""The search for reports, receipts and enrollments in the text of one file.

A document is read only as its host wrote it. Other text may surround it, as in the log of a terminal session.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, Final, Literal, NamedTuple, TypeAlias

Kind: TypeAlias = Literal["report", "receipt", "enrollment"]

REPORT_TITLE: Final = "bundlegen support report"
_HEADING: Final = re.compile(
    r"^===== (Facts|Health|Versions|etcd flags|etcd log \S+|kubelet log|Container runtime log|Receipt \S+\.json"
    r"|End of report) =====[ \t]*$\s*",
    re.MULTILINE,
)
_OBJECT_START: Final = re.compile(r'^\{(?=\s*+")', re.MULTILINE)
_SEPARATOR: Final = r"(?:\W|quot|34|0m){3,20}"
"""What stands between a key and its value, even if the quotation marks were replaced or escaped."""
_TRACES: Final[dict[Kind, re.Pattern[str]]] = {
    "report": re.compile(rf"{REPORT_TITLE}\b|===== (?:Facts|End of report) ====="),
    "receipt": re.compile(rf"(?:startedAt|receiptDigest){_SEPARATOR}[0-9a-f]{{4}}"),
    "enrollment": re.compile(rf"kind{_SEPARATOR}enrollment|publicKey{_SEPARATOR}MI?[A-Za-z]"),
}
"""What remains of each kind of document when it cannot be read."""
_CONTAINERS: Final = (
    (re.compile(r"\A(?:From .*\n)?(?:[\w-]+:.*\n(?:[ \t].*\n)*+)*?(?i:MIME-Version):"), "is an e-mail"),
    (re.compile(r"\A\s*<(?i:!doctype|html|head|body|meta|pre|div|p|span|code)[\s>]"), "is an HTML page"),
)
"""The formats that escape characters. They can turn valid JSON into other valid JSON, so they are never read."""
_MAX_SAMPLE_LENGTH: Final = 4096


class HostDocument(NamedTuple):
    """A report's facts, a receipt or an enrollment.

    Attributes:
        kind: Which of them it is.
        line: The line of the file on which it starts.
        text: Its JSON.
        problem: Why it cannot be read, worded to follow the name of the file, or an empty string.
        is_ambiguous: Whether it may be only text in another document. It then has a problem, but is not damaged.
    """

    kind: Kind
    line: int
    text: str = ""
    problem: str = ""
    is_ambiguous: bool = False


def find_documents(text: str) -> list[HostDocument]:
    """Return the documents in a text, including damaged ones. Nothing that a report quotes counts as a document."""
    for pattern, container in _CONTAINERS:
        if pattern.match(text[:_MAX_SAMPLE_LENGTH]) and (kind := _find_trace(text)):
            return [_refuse(kind, container)]
    return list(_read_report(text) if _TRACES["report"].search(text) else _read_objects(text))


def _read_report(text: str) -> Iterator[HostDocument]:
    """Yield the facts of the first report, and a problem for each further one.

    Logs can contain any text, even the end of this report and the start of another. Only the first section of a file
    is certain not to come from a log.
    """
    headings = _HEADING.finditer(text)
    first = next(headings, None)
    if first is None or first[1] != "Facts":
        yield _refuse("report", "is incomplete or altered: the line ===== Facts ===== is missing")
        return
    try:
        _, end = json.JSONDecoder().raw_decode(text, first.end())
        yield HostDocument("report", text.count("\n", 0, first.end()) + 1, text[first.end() : end])
    except (ValueError, RecursionError) as error:
        yield _refuse("report", describe_json_error(error))
    if second := next((heading for heading in headings if heading[1] == "Facts"), None):
        problem = (
            "starts another report in the same file, which cannot be told from text in the logs of the first; "
            "save each report in a file of its own"
        )
        yield HostDocument("report", text.count("\n", 0, second.start()) + 1, problem=problem, is_ambiguous=True)


def _read_objects(text: str) -> Iterator[HostDocument]:
    """Yield the receipts and enrollments, and a problem if the other text has the remains of one."""
    decoder, position, line = json.JSONDecoder(), 0, 1
    other_text, problem = [], "is incomplete or altered: the line that opens its JSON is missing"
    while start := _OBJECT_START.search(text, position):
        try:
            value, end = decoder.raw_decode(text, start.start())
        except (ValueError, RecursionError) as error:
            problem = describe_json_error(error)
            break
        other_text.append(text[position : start.start()])
        line += other_text[-1].count("\n")
        source, position = text[start.start() : end], end
        if kind := _identify(value):
            yield HostDocument(kind, line, f"{source}\n")
        line += source.count("\n")
    if kind := _find_trace("".join((*other_text, text[position:]))):
        yield _refuse(kind, problem)


def _identify(value: dict[str, Any]) -> Kind | None:
    """Return the kind of a JSON object, or None if it is neither a receipt nor an enrollment."""
    if "receiptDigest" in value or {"payloadDigest", "startedAt"} <= value.keys():
        return "receipt"
    return "enrollment" if value.get("kind") == "enrollment" else None


def _find_trace(text: str) -> Kind | None:
    return next((kind for kind, trace in _TRACES.items() if trace.search(text)), None)


def _refuse(kind: Kind, problem: str) -> HostDocument:
    return HostDocument(kind, 1, problem=f"{problem}; use the file that the host wrote")


def describe_json_error(error: ValueError | RecursionError) -> str:
    """Return why JSON cannot be read, worded to follow the name of the file."""
    if not isinstance(error, json.JSONDecodeError):
        return "is invalid JSON"
    if "}" not in error.doc[error.pos :]:
        return "is incomplete: its JSON ends before its closing brace"
    return f"is damaged: its JSON is invalid on line {error.lineno}, as when text is missing, added or wrapped"
