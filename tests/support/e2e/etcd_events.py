"""The lines of etcd's logs that explain a pause in the writes. A failed test prints them before its hosts are gone."""

from __future__ import annotations

import re

from tests.e2e.rig.host import Host

_EVENT = re.compile(
    r"starting an etcd server|received signal|leadership transfer|became (leader|follower|candidate)|lost leader"
    r"|heartbeat on time|slow fdatasync|peer became (in)?active|panic|fatal"
)
_SHOWN_LINES = 40
_SHOWN_CHARACTERS = 300


def list_events(host: Host) -> str:
    """Return the latest starts, stops, elections and delays of a running host's etcd, oldest first."""
    lines: list[str] = []
    try:
        for log in host.path("/var/log/pods").glob("*/etcd/*.log"):
            lines += filter(_EVENT.search, log.read_text(errors="replace").splitlines())
    except OSError as error:  # kubelet deletes the logs of previous containers.
        return f"cannot read etcd's log: {error}"
    # Each line starts with its time.
    return "\n".join(line[:_SHOWN_CHARACTERS] for line in sorted(lines)[-_SHOWN_LINES:])
