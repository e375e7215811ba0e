"""A client that continuously writes to etcd and watches it, and verifies every write afterward.

Twice a second, it puts a unique key through each endpoint, using a new TLS connection every time. It also keeps a watch
open on each endpoint (watcher.py). At the end, it reads all keys back through each endpoint. It reports the
acknowledged writes that were lost or that a watch missed, and the ticks in which no endpoint accepted a write. The
closing fixture of the tests fails on the first two. Whether downtime is acceptable is up to the test:

    with Writer(session, cluster.endpoints.split(","), keys_of(host, directory)) as writer:
        ...  # Change the cluster.
    assert writer.report.harm() == "", writer.report
"""

from __future__ import annotations

import asyncio
import base64
import json
import shutil
import ssl
import subprocess
import sys
import time
import uuid
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from types import TracebackType
from typing import Any, Self
from urllib.parse import urlsplit

from tests.e2e.rig import images
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.e2e.rig.watcher import (
    CREDENTIALS,
    KEEPALIVE_SECONDS,
    KEEPALIVE_TIMEOUT_SECONDS,
    EventLog,
    etcdctl_argv,
    keep_watching,
)

TICK = 0.5  # Seconds. This is shorter than an etcd restart, and a higher rate would cost CPU time.
PATIENCE = 10  # Seconds. etcd times out a proposal after 7 s.
PAGE = 500
# Seconds. A watch on a member that has lost power resumes only when its keepalive has failed.
WATCH_PATIENCE = KEEPALIVE_SECONDS + KEEPALIVE_TIMEOUT_SECONDS + 30
# Seconds. An event is this late only if nothing but the keepalive has ended a dead connection.
STALLED_WATCH = KEEPALIVE_SECONDS - 5


@dataclass(frozen=True)
class Report:
    """The outcome of the writes."""

    ticks: int
    acknowledged: int
    lost: list[str]
    """Acknowledged keys that are missing or have a different value on some endpoint."""
    idle: list[int]
    """Ticks in which no endpoint acknowledged a write."""
    slowest: float
    """The longest wait for a tick's first acknowledgment, in seconds."""
    refused: dict[str, dict[str, int]] = field(default_factory=dict)
    """The number of failed writes, by endpoint and reason."""
    longest_gap: float = 0
    """The longest time between two acknowledgments, in seconds. It is at least about one tick."""
    idle_at: list[str] = field(default_factory=list)
    """The time of each idle tick in UTC, for comparison with etcd's logs."""
    writer_delay: float = 0
    """The longest delay of a tick, in seconds. A long one means that this machine was stalled."""
    watch_faults: list[str] = field(default_factory=list)
    """The missing, repeated and misordered events of each watch."""
    longest_event_delay: float = 0
    """The longest time from the acknowledgment of a write to its event on any watch, in seconds."""

    @property
    def has_stalled_watch(self) -> bool:
        """Whether a member has vanished without closing its connections, as it does in a power failure."""
        return self.longest_event_delay >= STALLED_WATCH

    @property
    def failed(self) -> int:
        """The number of writes that were not acknowledged."""
        return sum(count for reasons in self.refused.values() for count in reasons.values())

    def harm(self) -> str:
        """Describe the lost writes, the downtime and the watches' faults. Return an empty string if there were none."""
        problems = [f"{len(self.lost)} acknowledged writes lost"] * bool(self.lost)
        problems += [f"{len(self.idle)} ticks without an acknowledged write"] * bool(self.idle)
        return ", ".join([*problems, *self.watch_faults])


def keys_of(host: Host, folder: Path, name: str = "apiserver-etcd-client") -> Path:
    """Copy a host's client credentials to ``folder`` and return it.

    The copies outlive the host. A test may replace them while the writer is running.
    """
    folder.mkdir(parents=True, exist_ok=True)
    pki = host.path("/etc/kubernetes/pki")
    for source, target in zip(
        (pki / "etcd/ca.crt", pki / f"{name}.crt", pki / f"{name}.key"), CREDENTIALS, strict=True
    ):
        shutil.copyfile(source, folder / target)
    return folder


class Writer:
    """A context manager that writes and watches during its block, and sets ``report`` on exit."""

    report: Report

    def __init__(
        self,
        session: Session,
        endpoints: Sequence[str],
        credentials: Path,
        tick: float = TICK,
        *,
        may_lose_writes: bool = False,
        watches: bool = True,
    ) -> None:
        """Start the writer.

        Args:
            session: The session in whose network the writer runs.
            endpoints: The members' URLs.
            credentials: A directory with the CREDENTIALS files.
            tick: The seconds between two writes through an endpoint.
            may_lose_writes: Whether the test destroys data on purpose, and judges the report itself.
            watches: Whether to keep the watches open. Only a comparison needs a client without them.
        """
        self._session, self._may_lose_writes = session, may_lose_writes
        etcdctl = images.etcd_programs() / "usr/bin/etcdctl" if watches else ""
        argv = [sys.executable, "-m", __name__, str(etcdctl), str(credentials), str(tick), *endpoints]
        self._process = subprocess.Popen(
            session.entering(argv),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            cwd=Path(__file__).parents[3],
        )

    def __enter__(self) -> Self:
        self._read_line("writing")
        return self

    def endpoints(self, endpoints: Sequence[str]) -> None:
        """Switch to these endpoints, starting with the next tick."""
        assert self._process.stdin
        self._process.stdin.write(" ".join(endpoints) + "\n")
        self._process.stdin.flush()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if kind is None:
                assert self._process.stdin
                self._process.stdin.close()
                self.report = Report(**json.loads(self._read_line("report")))
                self._record_faults()
        finally:
            self._process.kill()
            self._process.wait()
            for stream in (self._process.stdin, self._process.stdout):
                if stream:
                    stream.close()

    def _record_faults(self) -> None:
        """Leave the faults for the closing fixture. After a loss, the watches have seen a history that is gone."""
        if not self.report.lost:
            self._session.client_faults += self.report.watch_faults
        elif not self._may_lose_writes:
            self._session.client_faults.append(f"{len(self.report.lost)} acknowledged writes lost")

    def _read_line(self, prefix: str) -> str:
        """Read a line that must start with ``prefix``, and return the rest of it."""
        assert self._process.stdout
        line = self._process.stdout.readline()
        assert line.startswith(prefix), f"the writer exited: {line}"
        return line.removeprefix(prefix)


class Client:
    """A client for etcd's HTTP gateway that opens a new connection for each request."""

    def __init__(self, credentials: Path) -> None:
        self._files = [credentials / name for name in CREDENTIALS]
        self._stamps: list[int] = []

    def _context(self) -> ssl.SSLContext:
        """Return a TLS context, reloading the credentials if they have changed."""
        stamps = [file.stat().st_mtime_ns for file in self._files]
        if stamps != self._stamps:
            try:
                self._tls_context = self._load_credentials()
                self._stamps = stamps
            except ssl.SSLError:
                # A test replaces the files one by one. Use the previous credentials until the new ones are complete.
                if not self._stamps:
                    raise
        return self._tls_context

    def _load_credentials(self) -> ssl.SSLContext:
        authority, certificate, key = self._files
        context = ssl.create_default_context(cafile=authority)
        # Like Go, accept an intermediate CA as the trust anchor, and a CA without a key usage extension.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(certificate, key)
        return context

    async def post(self, endpoint: str, path: str, body: dict[str, Any]) -> dict[str, Any]:
        """Send a request and return the JSON response. Raises TimeoutError, or OSError for any other failure."""
        async with asyncio.timeout(PATIENCE):
            return await self._post(endpoint, path, body)

    async def _post(self, endpoint: str, path: str, body: dict[str, Any]) -> dict[str, Any]:
        url, data = urlsplit(endpoint), json.dumps(body)
        reader, writer = await asyncio.open_connection(url.hostname, url.port, ssl=self._context())
        try:
            request = f"POST {path} HTTP/1.0\r\nHost: {url.netloc}\r\nContent-Length: {len(data)}\r\n\r\n{data}"
            writer.write(request.encode())
            head, _, response_body = (await reader.read(-1)).decode().partition("\r\n\r\n")
        finally:
            writer.transport.abort()
        if head.split()[1:2] != ["200"]:
            raise OSError(f"{' '.join(head.split()[1:2])} {_message(response_body)}".strip() or "no response")
        response: dict[str, Any] = json.loads(response_body)
        return response


class Diary:
    """A record of the writes, their results and their events. With an empty ``etcdctl``, it does not watch."""

    def __init__(self, etcdctl: str, credentials: Path, endpoints: Sequence[str]) -> None:
        self.endpoints = list(endpoints)
        self._client = Client(credentials)
        self._etcdctl, self._credentials = etcdctl, credentials
        self._prefix = f"writer/{uuid.uuid4().hex}/"
        self._acknowledged: dict[str, str] = {}
        self._latencies: dict[int, float] = {}
        self._acknowledged_at: dict[str, float] = {}
        self._revisions: dict[str, int] = {}
        self._is_serving: dict[str, bool] = {}
        self._event_logs: dict[str, EventLog] = {}
        self._watches: list[asyncio.Task[None]] = []
        self._refused: dict[str, Counter[str]] = {}
        self._tick_times: list[str] = []
        self._longest_delay = 0.0

    async def tick(self, due: float) -> None:
        """Put one key through each endpoint, and wait for all results. ``due`` is the tick's planned monotonic time."""
        number, start = len(self._tick_times), time.monotonic()
        self._tick_times.append(datetime.now(UTC).time().isoformat("milliseconds"))
        self._longest_delay = max(self._longest_delay, start - due)

        async def put(index: int, endpoint: str) -> None:
            key, value = f"{self._prefix}{number:08}/{index}", f"{number} through {endpoint}"
            body = {"key": _encoded(key), "value": _encoded(value)}
            try:
                response = await self._client.post(endpoint, "/v3/kv/put", body)
            except (OSError, ValueError) as failed:
                reason = str(failed) or type(failed).__name__
                self._refused.setdefault(endpoint, Counter())[reason] += 1
                self._is_serving[endpoint] = False
            else:
                self._acknowledged[key] = value
                self._acknowledged_at[key] = time.monotonic()
                self._revisions[key] = int(response["header"]["revision"])
                self._latencies.setdefault(number, time.monotonic() - start)
                self._is_serving[endpoint] = True
                if self._etcdctl and endpoint not in self._event_logs:
                    self._start_watch(endpoint, self._revisions[key])

        await asyncio.gather(*(put(index, endpoint) for index, endpoint in enumerate(self.endpoints)))

    def _start_watch(self, endpoint: str, revision: int) -> None:
        def list_serving() -> list[str]:
            return [candidate for candidate in self.endpoints if self._is_serving.get(candidate)]

        def watch_argv(target: str) -> list[str]:
            return [*etcdctl_argv(Path(self._etcdctl), target, self._credentials), "watch", "--prefix", self._prefix]

        log = self._event_logs[endpoint] = EventLog(revision)
        self._watches.append(asyncio.create_task(keep_watching(log, endpoint, list_serving, watch_argv)))

    async def wait_for_events(self, lost: Collection[str] = ()) -> None:
        """Wait up to WATCH_PATIENCE until every watch has received every acknowledged write that is not lost."""
        revisions = {key: revision for key, revision in self._revisions.items() if key not in lost}
        deadline = time.monotonic() + WATCH_PATIENCE
        while any(log.list_missing(revisions) for log in self._event_logs.values()) and time.monotonic() < deadline:
            # A watch ends only with an exception.
            for watch in self._watches:
                if watch.done():
                    watch.result()
            await asyncio.sleep(0.05)

    async def report(self) -> Report:
        """Read all keys back through each endpoint, and return the report."""
        lost: set[str] = set()
        for endpoint in self.endpoints:
            stored = await self._read(endpoint)
            lost |= {key for key, value in self._acknowledged.items() if stored.get(key) != value}
            self._is_serving[endpoint] = True
        await self.wait_for_events(lost)
        ticks = len(self._tick_times)
        idle = [number for number in range(ticks) if number not in self._latencies]
        refused = {endpoint: dict(reasons) for endpoint, reasons in self._refused.items()}
        slowest = round(max(self._latencies.values(), default=0), 3)
        gaps = (later - earlier for earlier, later in pairwise(self._acknowledged_at.values()))
        event_delays = (
            received_at - self._acknowledged_at.get(key, received_at)
            for log in self._event_logs.values()
            for key, received_at in log.received_at.items()
        )
        return Report(
            ticks,
            len(self._acknowledged),
            sorted(lost),
            idle,
            slowest,
            refused,
            longest_gap=round(max(gaps, default=0), 3),
            idle_at=[self._tick_times[number] for number in idle],
            writer_delay=round(self._longest_delay, 3),
            watch_faults=[
                f"the watch of {endpoint}: {fault}"
                for endpoint, log in self._event_logs.items()
                for fault in log.list_faults(self._revisions)
            ],
            longest_event_delay=round(max(event_delays, default=0), 3),
        )

    async def _read(self, endpoint: str) -> dict[str, str]:
        stored: dict[str, str] = {}
        start, end = self._prefix, self._prefix[:-1] + "0"  # "0" follows "/"
        while True:
            body = {"key": _encoded(start), "range_end": _encoded(end), "limit": PAGE}
            response = await self._client.post(endpoint, "/v3/kv/range", body)
            page = {_decoded(pair["key"]): _decoded(pair.get("value", "")) for pair in response.get("kvs", ())}
            stored |= page
            if len(page) < PAGE:
                return stored
            start = max(page) + "\0"


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _decoded(text: str) -> str:
    return base64.b64decode(text).decode()


def _message(answer: str) -> str:
    try:
        return str(json.loads(answer)["message"])
    except (ValueError, KeyError, TypeError):
        return answer[:100]


async def _write(etcdctl: str, credentials: Path, tick: float, endpoints: Sequence[str]) -> None:
    """Write until standard input is closed. Each line of input replaces the list of endpoints."""
    diary = Diary(etcdctl, credentials, endpoints)
    await diary.tick(time.monotonic())
    await diary.wait_for_events()
    print("writing", flush=True)
    running: set[asyncio.Task[None]] = set()
    next_line = asyncio.create_task(asyncio.to_thread(sys.stdin.readline))
    due = time.monotonic()
    while True:
        if next_line.done():
            if not (new_endpoints := next_line.result().split()):
                break
            diary.endpoints = new_endpoints
            next_line = asyncio.create_task(asyncio.to_thread(sys.stdin.readline))
        task = asyncio.create_task(diary.tick(due))
        running.add(task)
        task.add_done_callback(running.discard)
        due += tick
        await asyncio.sleep(max(0.0, due - time.monotonic()))
    await asyncio.gather(*running)
    print(f"report {json.dumps(asdict(await diary.report()))}", flush=True)


if __name__ == "__main__":
    asyncio.run(_write(sys.argv[1], Path(sys.argv[2]), float(sys.argv[3]), sys.argv[4:]))
