"""The diagrams of the change record as inline SVG, each with a text alternative.

Shapes get their colors and fonts from CSS classes, so they follow the page's light, dark and print styles. SVG does not
wrap text, so lines are wrapped here by a conservative character count, and boxes grow to fit them.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from itertools import pairwise
from typing import Final, NamedTuple

from markupsafe import escape

from bundlegen.record import tables
from bundlegen.record.blocks import Diagram
from bundlegen.record.schema import ChangeRecord, RecordEndpoint

_WIDTH: Final = 740
_LINE_HEIGHT: Final = 17

# From left to right, the cluster diagram shows the clients, the client bus, the members, and the peer bus.
_CLIENT_LEFT: Final = 8
_CLIENT_WIDTH: Final = 184
_CLIENT_BUS_X: Final = 216
_MEMBER_LEFT: Final = 248
_MEMBER_WIDTH: Final = 326
_PEER_BUS_X: Final = 602
_MEMBER_LINE_CHARS: Final = 38
_CLIENT_LINE_CHARS: Final = 26
_MAX_NAMED_CONTROL_PLANES: Final = 5
"""The diagram names at most this many control planes. The text alternative names all of them."""
_METRICS_INTERFACES: Final = {
    "loopback": "the loopback interface only",
    "address": "the loopback interface and the member's address",
    "everywhere": "all addresses",
}

# The timeline has labels on the left and the plot on the right.
_LABEL_LINE_CHARS: Final = 24
_PLOT_LEFT: Final = 200
_PLOT_RIGHT: Final = 716
_AXIS_INTERVALS: Final = 4
_DATE_WIDTH: Final = 78


class _ClientBox(NamedTuple):
    """A box that represents one kind of client. The first line is its title."""

    lines: tuple[str, ...]

    @property
    def height(self) -> float:
        return 13 + 15 * len(self.lines)


def draw_cluster_diagram(change: ChangeRecord) -> Diagram:
    """Draw the members and their clients, with the ports and certificates of their connections."""
    shapes: list[str] = []
    member_centers: list[float] = []
    top = 8.0
    for member in change.member_endpoints:
        box_height = _draw_member(shapes, change, member, top)
        member_centers.append(top + box_height / 2)
        top += box_height + 14
    client_boxes = _build_client_boxes(change)
    height = max(top - 14 + 8, 2 * (client_boxes[0].height + 17))
    center = height / 2
    client_centers = _draw_clients(shapes, client_boxes, center)
    shapes += _draw_bus(_CLIENT_BUS_X, _MEMBER_LEFT, member_centers, client_centers)
    if len(member_centers) > 1:
        shapes += _draw_bus(_PEER_BUS_X, _MEMBER_LEFT + _MEMBER_WIDTH, member_centers, ())
        caption = ("Peer traffic on", f"TCP port {change.ports.peer};", "both sides present", "etcd/peer.crt")
        caption_top = center - (len(caption) - 1) * _LINE_HEIGHT / 2
        for index, line in enumerate(caption):
            shapes.append(_draw_text(_PEER_BUS_X + 12, caption_top + index * _LINE_HEIGHT, "small", line))
    title = f"Members and connections of cluster {change.cluster}"
    return _build_diagram("cluster", height, _describe_cluster(change), title, shapes)


def draw_validity_timeline(change: ChangeRecord) -> Diagram:
    """Draw the validity period of each certificate as a bar, and mark the date of issue."""
    periods = tables.list_validity_periods(change)
    earliest = min(start for _, start, _ in periods)
    latest = max(end for _, _, end in periods)
    shapes: list[str] = []
    top = 40.0
    for label, start, end in periods:
        lines = _wrap_text(label, _LABEL_LINE_CHARS)
        row_height = len(lines) * _LINE_HEIGHT + 8
        left, right = _scale_time(start, earliest, latest), _scale_time(end, earliest, latest)
        center = top + row_height / 2
        for index, line in enumerate(lines):
            shapes.append(_draw_text(8, center + 4 + (index - (len(lines) - 1) / 2) * _LINE_HEIGHT, "label", line))
        shapes.append(_draw_rect("bar", left, center - 8, max(right - left, 3), 16, 3))
        if right + _DATE_WIDTH + 6 <= _WIDTH:
            shapes.append(_draw_text(right + 6, center + 4, "label", tables.format_date(end)))
        else:
            shapes.append(_draw_text(right - 6, center + 4, "inbar", tables.format_date(end), anchor="end"))
        top += row_height
    axis_y = top + 6
    issue_date = tables.format_date(change.issued_at)
    issue_x = _scale_time(change.issued_at, earliest, latest)
    shapes.append(_draw_line("today", issue_x, 26, issue_x, axis_y))
    shapes.append(_draw_text(max(issue_x - 4, 8), 18, "mark", f"issued {issue_date}"))
    shapes += _draw_time_axis(axis_y, earliest, latest)
    validity = "; ".join(
        f"{label}: {tables.format_date(start)} to {tables.format_date(end)}" for label, start, end in periods
    )
    description = f"Issued on {issue_date}. Validity periods: {validity}."
    return _build_diagram(
        "timeline", axis_y + 30, description, f"Certificate validity periods in cluster {change.cluster}", shapes
    )


def _describe_cluster(change: ChangeRecord) -> str:
    """Return the text alternative of the cluster diagram."""
    ports = change.ports
    members = "; ".join(f"{member.name} at {member.address}" for member in change.member_endpoints)
    control_planes = ", ".join(f"{host.name} at {host.address}" for host in change.control_planes)
    api_servers = f"API servers ({control_planes})" if control_planes else "API servers"
    sentences = [f"Members: {members}."]
    if len(change.member_endpoints) > 1:
        sentences.append(f"Members connect to each other on port {ports.peer}, and both sides present etcd/peer.crt.")
    sentences += [
        f"Clients connect to every member on port {ports.client}, where etcd presents etcd/server.crt.",
        f"{api_servers} present apiserver-etcd-client.crt, and health checks present etcd/healthcheck-client.crt.",
        f"Probes and metrics use port {ports.metrics} without TLS, on {_METRICS_INTERFACES[ports.metrics_on]}.",
    ]
    return " ".join(sentences)


def _wrap_text(text: str, max_chars: int) -> list[str]:
    """Wrap a text into lines of at most ``max_chars`` characters, preferably after punctuation or a space."""
    lines = []
    while len(text) > max_chars:
        cut = max(text.rfind(separator, 0, max_chars) for separator in ".-/: ") + 1
        if cut <= max_chars // 3:
            cut = max_chars
        lines.append(text[:cut].strip())
        text = text[cut:].strip()
    return [*lines, text]


def _draw_member(shapes: list[str], change: ChangeRecord, member: RecordEndpoint, top: float) -> float:
    """Append the box of one member to ``shapes`` and return its height."""
    ports = change.ports
    lines = [("name", line) for line in _wrap_text(member.name, _MEMBER_LINE_CHARS)]
    lines.append(("address", member.address))
    lines.append(("small", f"client {ports.client}, peer {ports.peer}, metrics {ports.metrics}"))
    height = 20 + len(lines) * _LINE_HEIGHT
    shapes.append(_draw_rect("box", _MEMBER_LEFT, top, _MEMBER_WIDTH, height, 6))
    for index, (css_class, line) in enumerate(lines):
        shapes.append(_draw_text(_MEMBER_LEFT + 14, top + 24 + index * _LINE_HEIGHT, css_class, line))
    return height


def _build_client_boxes(change: ChangeRecord) -> tuple[_ClientBox, _ClientBox]:
    """Return the boxes for the API servers and for the health checks."""
    named_hosts = change.control_planes[:_MAX_NAMED_CONTROL_PLANES]
    host_lines = [line for host in named_hosts for line in _wrap_text(host.name, _CLIENT_LINE_CHARS)]
    if len(change.control_planes) > len(named_hosts):
        host_lines.append(f"and {len(change.control_planes) - len(named_hosts)} more")
    port = f"port {change.ports.client}"
    return (
        _ClientBox(("API servers", "apiserver-etcd-client.crt", port, *host_lines)),
        _ClientBox(("Health checks", "etcd/healthcheck-client.crt", port)),
    )


def _draw_clients(shapes: list[str], boxes: tuple[_ClientBox, _ClientBox], center: float) -> list[float]:
    """Append one client box above ``center`` and one below it, and return the y positions of their connections."""
    connections = []
    for top, box in zip((center - 8 - boxes[0].height, center + 8), boxes, strict=True):
        title, *details = box.lines
        shapes.append(_draw_rect("box", _CLIENT_LEFT, top, _CLIENT_WIDTH, box.height, 6))
        shapes.append(_draw_text(_CLIENT_LEFT + 12, top + 20, "name", title))
        for index, line in enumerate(details):
            shapes.append(_draw_text(_CLIENT_LEFT + 12, top + 36 + 15 * index, "small", line))
        y = top + box.height / 2
        shapes.append(_draw_line("wire", _CLIENT_LEFT + _CLIENT_WIDTH, y, _CLIENT_BUS_X, y))
        connections.append(y)
    return connections


def _draw_bus(bus_x: float, member_x: float, member_ys: Sequence[float], client_ys: Sequence[float]) -> list[str]:
    """Draw a vertical line that spans all members and clients, with a horizontal branch to each member's edge."""
    junctions = sorted([*member_ys, *client_ys])
    vertical = [_draw_line("wire", bus_x, upper, bus_x, lower) for upper, lower in pairwise(junctions)]
    return [*vertical, *(_draw_line("wire", bus_x, y, member_x, y) for y in member_ys)]


def _draw_time_axis(y: float, earliest: datetime, latest: datetime) -> list[str]:
    """Draw the horizontal axis of the timeline with evenly spaced dates."""
    shapes = [_draw_line("axis", _PLOT_LEFT, y, _PLOT_RIGHT, y)]
    for tick in range(_AXIS_INTERVALS + 1):
        x = _PLOT_LEFT + (_PLOT_RIGHT - _PLOT_LEFT) * tick / _AXIS_INTERVALS
        date = tables.format_date(earliest + (latest - earliest) * tick / _AXIS_INTERVALS)
        anchor = {0: "start", _AXIS_INTERVALS: "end"}.get(tick, "middle")
        shapes.append(_draw_line("axis", x, y, x, y + 5))
        shapes.append(_draw_text(x, y + 20, "small", date, anchor=anchor))
    return shapes


def _scale_time(moment: datetime, earliest: datetime, latest: datetime) -> float:
    """Return the x position of a time in a plot that spans ``earliest`` to ``latest``."""
    return _PLOT_LEFT + (_PLOT_RIGHT - _PLOT_LEFT) * ((moment - earliest) / (latest - earliest))


def _build_diagram(name: str, height: float, description: str, title: str, shapes: list[str]) -> Diagram:
    """Wrap shapes in an accessible ``<svg>`` element. ``name`` is its CSS class and the prefix of its IDs."""
    svg = (
        f'<svg class="{name}" role="img" aria-labelledby="{name}-title {name}-desc" viewBox="0 0 {_WIDTH} {height:g}" '
        f'xmlns="http://www.w3.org/2000/svg"><title id="{name}-title">{escape(title)}</title>'
        f'<desc id="{name}-desc">{escape(description)}</desc>{"".join(shapes)}</svg>'
    )
    return Diagram(title, svg, description)


def _draw_rect(css_class: str, x: float, y: float, width: float, height: float, radius: float) -> str:
    size = f'width="{width:.1f}" height="{height:.1f}"'
    return f'<rect class="{css_class}" x="{x:.1f}" y="{y:.1f}" {size} rx="{radius}"/>'


def _draw_line(css_class: str, x1: float, y1: float, x2: float, y2: float) -> str:
    return f'<line class="{css_class}" x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}"/>'


def _draw_text(x: float, baseline: float, css_class: str, text: str, *, anchor: str = "start") -> str:
    return f'<text class="{css_class}" x="{x:.1f}" y="{baseline:.1f}" text-anchor="{anchor}">{escape(text)}</text>'
