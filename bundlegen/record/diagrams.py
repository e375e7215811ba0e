"""The pictures of the record as inline SVG, and the same in words. Pure.

Colours and fonts are classes that the page's style sets, so that a picture follows light, dark and print. Boxes grow
with the words in them, as SVG does not wrap text: widths are reckoned generously by characters.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from itertools import pairwise
from typing import Final, TypeAlias

from markupsafe import escape

from bundlegen.record import tables
from bundlegen.record.blocks import Diagram
from bundlegen.record.schema import ChangeRecord, RecordEndpoint

WIDTH: Final = 740
_LINE: Final = 17

# The cluster picture, from left to right: clients, their bus, the members, the members' bus and its words.
_CLIENTS: Final = (8, 184)
_CLIENT_BUS: Final = 216
_CARD: Final = (248, 326)
_PEER_BUS: Final = 602
_CARD_LETTERS: Final = 38
_CLIENT_LETTERS: Final = 26
_PLANES: Final = 5
"""So many control planes are named in the picture; all are in its words."""

Box: TypeAlias = tuple[float, tuple[str, ...]]
"""How high it is, and its lines."""

# The timeline: names on the left, the plot beside them.
_NAME_LETTERS: Final = 24
_PLOT: Final = (200, 716)
_TICKS: Final = 4
_DATE: Final = 78


def draw_cluster_diagram(change: ChangeRecord) -> Diagram:
    """The members, and who talks to them with which certificate."""
    shapes: list[str] = []
    middles: list[float] = []
    top = 8.0
    for host in change.member_endpoints:
        height = _card(shapes, change, host, top)
        middles.append(top + height / 2)
        top += height + 14
    boxes = _client_boxes(change)
    bottom = max(top - 14 + 8, 2 * (boxes[0][0] + 17))
    middle = bottom / 2
    ends = _clients(shapes, boxes, middle)
    shapes += _bus(_CLIENT_BUS, _CARD[0], middles, ends)
    if len(middles) > 1:
        shapes += _bus(_PEER_BUS, _CARD[0] + _CARD[1], middles, ())
        words = (
            "Each member with",
            "each other, TCP",
            f"port {change.ports.peer};",
            "both sides show",
            "etcd/peer.crt",
        )
        start = middle - (len(words) - 1) * _LINE / 2
        shapes += [_text(_PEER_BUS + 12, start + index * _LINE, "small", word) for index, word in enumerate(words)]
    title = f"Members of {change.cluster} and who talks to whom"
    return _picture("cluster", bottom, _cluster_words(change), title, shapes)


_METRICS_ON: Final = {
    "loopback": "the member's own host only",
    "address": "the member's own host and on its address",
}


def _cluster_words(change: ChangeRecord) -> str:
    """The cluster picture in words."""
    names = "; ".join(f"{host.name} at {host.address}" for host in change.member_endpoints)
    ports = change.ports
    peers = (
        f" Each member talks to each other member on port {ports.peer}, both showing etcd/peer.crt."
        if len(change.member_endpoints) > 1
        else ""
    )
    planes = ", ".join(f"{host.name} at {host.address}" for host in change.control_planes)
    servers = f"The API servers {planes}" if planes else "API servers"
    return (
        f"Members: {names}.{peers} {servers} (showing apiserver-etcd-client.crt) and health checks (showing "
        f"etcd/healthcheck-client.crt) talk to every member on port {ports.client}, which shows etcd/server.crt. "
        f"Probes and metrics use port {ports.metrics} on {_METRICS_ON[ports.metrics_on]}, without TLS."
    )


def draw_validity_timeline(change: ChangeRecord) -> Diagram:
    """When each certificate is valid, with the day of issue and the expiries."""
    rows = tables.list_validity_periods(change)
    first = min(start for _, start, _ in rows)
    last = max(end for _, _, end in rows)
    shapes: list[str] = []
    top = 40.0
    for whose, start, end in rows:
        lines = wrapped(whose, _NAME_LETTERS)
        height = len(lines) * _LINE + 8
        left, right = _at(start, first, last), _at(end, first, last)
        middle = top + height / 2
        shapes += [
            _text(8, middle + 4 + (index - (len(lines) - 1) / 2) * _LINE, "label", line)
            for index, line in enumerate(lines)
        ]
        shapes.append(_rect("bar", left, middle - 8, max(right - left, 3), 16, 3))
        if right + _DATE + 6 <= WIDTH:
            shapes.append(_text(right + 6, middle + 4, "label", tables.format_date(end)))
        else:
            shapes.append(_text(right - 6, middle + 4, "inbar", tables.format_date(end), anchor="end"))
        top += height
    today = _at(change.issued_at, first, last)
    axis = top + 6
    marks = [
        _line("today", today, 26, today, axis),
        _text(max(today - 4, 8), 18, "mark", f"issued {tables.format_date(change.issued_at)} (today)"),
        _line("axis", _PLOT[0], axis, _PLOT[1], axis),
    ]
    for tick in range(_TICKS + 1):
        place = _PLOT[0] + (_PLOT[1] - _PLOT[0]) * tick / _TICKS
        anchor = "start" if tick == 0 else "end" if tick == _TICKS else "middle"
        marks.append(_line("axis", place, axis, place, axis + 5))
        marks.append(
            _text(place, axis + 20, "small", tables.format_date(first + (last - first) * tick / _TICKS), anchor=anchor)
        )
    valid = "; ".join(
        f"{whose}: {tables.format_date(start)} to {tables.format_date(end)}" for whose, start, end in rows
    )
    words = f"Issued {tables.format_date(change.issued_at)}. Valid: {valid}."
    title = f"Validity of the certificates of {change.cluster}"
    return _picture("timeline", axis + 30, words, title, [*shapes, *marks])


def wrapped(text: str, letters: int) -> list[str]:
    """``text`` in lines of at most ``letters`` characters, broken after a mark or blank if it can."""
    lines = []
    while len(text) > letters:
        cut = max(text.rfind(mark, 0, letters) for mark in ".-/: ") + 1
        cut = cut if cut > letters // 3 else letters
        lines.append(text[:cut].strip())
        text = text[cut:].strip()
    return [*lines, text]


def _card(shapes: list[str], change: ChangeRecord, host: RecordEndpoint, top: float) -> float:
    left, width = _CARD
    names = wrapped(host.name, _CARD_LETTERS)
    height = 20 + (len(names) + 2) * _LINE
    shapes.append(_rect("box", left, top, width, height, 6))
    lines = [("name", name) for name in names]
    lines.append(("address", host.address))
    lines.append(
        ("small", f"clients {change.ports.client}, members {change.ports.peer}, probes {change.ports.metrics}")
    )
    shapes += [_text(left + 14, top + 24 + index * _LINE, kind, line) for index, (kind, line) in enumerate(lines)]
    return height


def _client_boxes(change: ChangeRecord) -> tuple[Box, ...]:
    """The clients, from the top."""
    planes = [line for host in change.control_planes[:_PLANES] for line in wrapped(host.name, _CLIENT_LETTERS)]
    if len(change.control_planes) > _PLANES:
        planes.append(f"and {len(change.control_planes) - _PLANES} more")
    port = f"port {change.ports.client}"
    said = (
        ("API servers", "apiserver-etcd-client.crt", port, *planes),
        ("Health checks", "etcd/healthcheck-client.crt", port),
    )
    return tuple((13 + 15 * len(lines), lines) for lines in said)


def _clients(shapes: list[str], boxes: Sequence[Box], middle: float) -> tuple[float, ...]:
    """Draws the clients, one above the middle and one below; gives where their lines end."""
    left, width = _CLIENTS
    ends = []
    for top, (height, lines) in zip((middle - 8 - boxes[0][0], middle + 8), boxes, strict=True):
        shapes.append(_rect("box", left, top, width, height, 6))
        shapes.append(_text(left + 12, top + 20, "name", lines[0]))
        shapes += [_text(left + 12, top + 36 + 15 * index, "small", line) for index, line in enumerate(lines[1:])]
        ends.append(top + height / 2)
        shapes.append(_line("wire", left + width, ends[-1], _CLIENT_BUS, ends[-1]))
    return tuple(ends)


def _bus(place: float, edge: float, middles: list[float], more: tuple[float, ...]) -> list[str]:
    """A line to each member's edge from one upright line, which reaches what else is connected to it as well."""
    ends = [*middles, *more]
    shapes = [_line("wire", place, low, place, high) for low, high in pairwise(sorted(ends))]
    return [*shapes, *(_line("wire", place, each, edge, each) for each in middles)]


def _at(moment: datetime, first: datetime, last: datetime) -> float:
    return _PLOT[0] + (_PLOT[1] - _PLOT[0]) * ((moment - first) / (last - first))


def _picture(name: str, height: float, words: str, title: str, shapes: list[str]) -> Diagram:
    svg = (
        f'<svg class="{name}" role="img" aria-labelledby="{name}-title {name}-desc" viewBox="0 0 {WIDTH} {height:g}" '
        f'xmlns="http://www.w3.org/2000/svg"><title id="{name}-title">{escape(title)}</title>'
        f'<desc id="{name}-desc">{escape(words)}</desc>{"".join(shapes)}</svg>'
    )
    return Diagram(title, svg, words)


def _rect(kind: str, left: float, top: float, width: float, height: float, round_: float) -> str:
    return (
        f'<rect class="{kind}" x="{left:.1f}" y="{top:.1f}" width="{width:.1f}" height="{height:.1f}" rx="{round_}"/>'
    )


def _line(kind: str, left: float, top: float, right: float, bottom: float) -> str:
    return f'<line class="{kind}" x1="{left:.1f}" y1="{top:.1f}" x2="{right:.1f}" y2="{bottom:.1f}"/>'


def _text(left: float, base: float, kind: str, words: str, *, anchor: str = "start") -> str:
    return f'<text class="{kind}" x="{left:.1f}" y="{base:.1f}" text-anchor="{anchor}">{escape(words)}</text>'
