"""A watch that behaves like those of an API server. writer.py keeps one open on every member.

etcdctl holds the stream, so it has the API server's gRPC client and keepalive settings. When the connection ends, the
watch resumes on another member. Unlike an API server's, it returns as soon as its own member serves again, so that the
next stop of that member meets an open watch too.
"""

from __future__ import annotations

import asyncio
import base64
import json
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

CREDENTIALS = ("ca.crt", "client.crt", "client.key")
# The settings in k8s.io/apiserver, pkg/storage/storagebackend/factory/etcd3.go.
KEEPALIVE_SECONDS, KEEPALIVE_TIMEOUT_SECONDS = 30, 10
_POLL_SECONDS = 0.1
_FIRST_EVENT_SECONDS = 10  # After this time, a new stream without events is given up.
_LONGEST_LINE = 1 << 24


def etcdctl_argv(etcdctl: Path, endpoint: str, credentials: Path) -> list[str]:
    """Return the arguments that run etcdctl with the connection settings of an API server."""
    ca, cert, key = (credentials / name for name in CREDENTIALS)
    return [
        *(str(etcdctl), f"--endpoints={endpoint}", f"--cacert={ca}", f"--cert={cert}", f"--key={key}"),
        *(f"--keepalive-time={KEEPALIVE_SECONDS}s", f"--keepalive-timeout={KEEPALIVE_TIMEOUT_SECONDS}s"),
    ]


class EventLog:
    """The events that one watch has received.

    Attributes:
        next_revision: The revision at which the watch resumes.
        received_at: The monotonic time at which each key arrived.
    """

    def __init__(self, first_revision: int) -> None:
        self.next_revision = first_revision
        self.received_at: dict[str, float] = {}
        self._skipped = [range(first_revision)]
        self._events: list[tuple[int, str]] = []

    def add_event(self, revision: int, key: str) -> None:
        self._events.append((revision, key))
        self.received_at.setdefault(key, time.monotonic())
        self.next_revision = max(self.next_revision, revision + 1)

    def skip_to(self, revision: int) -> None:
        """Record that etcd has compacted the earlier events. An API server would list all keys again."""
        self._skipped.append(range(self.next_revision, revision))
        self.next_revision = revision

    def list_missing(self, revisions: Mapping[str, int]) -> list[str]:
        """Return the keys that should have arrived. ``revisions`` has the revision of each acknowledged key."""
        absent = (key for key in revisions if key not in self.received_at)
        return [key for key in absent if not any(revisions[key] in skipped for skipped in self._skipped)]

    def list_faults(self, revisions: Mapping[str, int]) -> list[str]:
        """Describe the events that are missing, repeated or out of order."""
        counts = {
            "missing": len(self.list_missing(revisions)),
            "repeated": len(self._events) - len(self.received_at),
            "out of order": sum(later <= earlier for (earlier, _), (later, _) in pairwise(self._events)),
            "at another revision than acknowledged": sum(revisions.get(key, at) != at for at, key in self._events),
        }
        return [f"{count} events {fault}" for fault, count in counts.items() if count]


async def keep_watching(
    log: EventLog, home: str, list_serving: Callable[[], Sequence[str]], watch_argv: Callable[[str], Sequence[str]]
) -> None:
    """Fill ``log`` until the task is canceled.

    Args:
        log: Receives the events.
        home: The endpoint to watch whenever it serves.
        list_serving: Returns the endpoints that accept writes at the moment.
        watch_argv: Returns the `etcdctl watch` command for an endpoint.
    """
    failed = ""
    while True:
        candidates = sorted(list_serving(), key=lambda endpoint: (endpoint == failed, endpoint != home))
        if not candidates:
            await asyncio.sleep(_POLL_SECONDS)
            continue
        endpoint = candidates[0]
        argv = [*watch_argv(endpoint), f"--rev={log.next_revision}", "--write-out=json"]
        has_failed = await _follow_stream(log, argv, endpoint, home, list_serving)
        failed = endpoint if has_failed else ""


async def _follow_stream(
    log: EventLog, argv: Sequence[str], endpoint: str, home: str, list_serving: Callable[[], Sequence[str]]
) -> bool:
    """Run one etcdctl until its connection fails or the watch can return home. Return whether it has failed."""
    process = await asyncio.create_subprocess_exec(
        *argv,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
        limit=_LONGEST_LINE,
    )
    assert process.stdout
    deadline = time.monotonic() + _FIRST_EVENT_SECONDS
    connection: set[Path] = set()
    try:
        while True:
            with suppress(TimeoutError):
                line = await asyncio.wait_for(process.stdout.readline(), _POLL_SECONDS)
                if not line.endswith(b"\n"):
                    return True
                _record_response(log, line)
                connection = connection or _list_sockets(process.pid)
            if not connection:
                if endpoint not in list_serving() or time.monotonic() > deadline:
                    return True
            # etcdctl does not report a lost connection, and would keep dialing the same member.
            elif not connection <= _list_sockets(process.pid):
                return True
            elif endpoint != home and home in list_serving():
                return False
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.communicate()


def _record_response(log: EventLog, line: bytes) -> None:
    response = json.loads(line)
    if response["CompactRevision"]:
        log.skip_to(response["CompactRevision"])
    for event in response["Events"] or ():
        # Only a deletion has a type.
        if "type" not in event:
            log.add_event(event["kv"]["mod_revision"], base64.b64decode(event["kv"]["key"]).decode())


def _list_sockets(pid: int) -> set[Path]:
    """Return the names of the sockets that a process has open."""
    targets = set()
    with suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):
                targets.add(descriptor.readlink())
    return {target for target in targets if target.name.startswith("socket:")}
