"""A client that writes and watches through an API server, and measures how long both take.

It starts a write every 50 ms, whether or not the earlier ones have finished, and repeats a write that fails. The API
server has a watch on one etcd member for each resource type, so the client uses enough types to cover all members.
"""

from __future__ import annotations

import itertools
import json
import queue
import select
import ssl
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import suppress
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Any, NamedTuple

from tests.e2e.rig.session import Session
from tests.support.builds import ROOT

TICK = 0.05  # Seconds. This is the resolution of the measurement.
PATIENCE = 180  # Seconds for the last writes and events.
_POD = {"spec": {"containers": [{"name": "none", "image": "none"}]}}
RESOURCES: dict[str, dict[str, Any]] = {
    "/api/v1/namespaces/default/configmaps": {},
    "/api/v1/namespaces/default/secrets": {},
    "/api/v1/namespaces/default/serviceaccounts": {},
    "/api/v1/namespaces/default/podtemplates": {"template": _POD},
    "/apis/apps/v1/namespaces/default/controllerrevisions": {"data": {}},
    "/apis/coordination.k8s.io/v1/namespaces/default/leases": {},
    "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies": {"spec": {"podSelector": {}}},
    "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles": {},
    "/apis/node.k8s.io/v1/runtimeclasses": {"handler": "none"},
    "/apis/storage.k8s.io/v1/storageclasses": {"provisioner": "none"},
}
"""The fields that an object needs besides its name, by the path of its resource type."""


class Delays(NamedTuple):
    """The longest delays, in seconds.

    Attributes:
        write: From the start of a write to its acknowledgment, including any repetitions.
        event: From the acknowledgment of a write to its watch event.
        stall: Between two acknowledgments.
    """

    write: float
    event: float
    stall: float


def measure_delays(session: Session, address: str, credentials: Path, work: Callable[[], object]) -> Delays:
    """Call ``work`` while the client runs. Fail unless every write is acknowledged and causes its event."""
    argv = session.entering([sys.executable, "-m", __name__, address, credentials])
    with Popen(argv, stdin=PIPE, stdout=PIPE, text=True, cwd=ROOT) as client:
        assert client.stdout
        assert client.stdout.readline() == "watching\n"
        # A stall is measured from an acknowledged write.
        time.sleep(10 * TICK)
        work()
        return Delays(*json.loads(client.communicate()[0]))


class Client:
    """The writes and watches of one measurement. Each runs in a thread of its own."""

    def __init__(self, address: str, credentials: Path) -> None:
        self._address = address
        self._context = ssl.create_default_context(cafile=credentials / "ca.crt")
        self._context.load_cert_chain(credentials / "client.crt", credentials / "client.key")
        self._idle_connections: queue.SimpleQueue[HTTPSConnection] = queue.SimpleQueue()
        self._label = uuid.uuid4().hex[:8]
        self._numbers = itertools.count()
        self.is_refused = False
        self.started_at: dict[str, float] = {}
        self.acknowledged_at: dict[str, float] = {}
        self.received_at: dict[str, float] = {}

    def start_write(self, path: str) -> None:
        name = f"{self._label}-{next(self._numbers)}"
        self.started_at[name] = time.monotonic()
        threading.Thread(target=self._write, args=(path, name), daemon=True).start()

    def start_watch(self, path: str) -> None:
        threading.Thread(target=self._watch, args=(path,), daemon=True).start()

    def wait_for_events(self) -> None:
        deadline = time.monotonic() + PATIENCE
        while missing := [n for n in self.started_at if n not in self.acknowledged_at or n not in self.received_at]:
            assert time.monotonic() < deadline, f"{len(missing)} writes lack their acknowledgment or their event"
            time.sleep(TICK)

    def _connect(self) -> HTTPSConnection:
        return HTTPSConnection(self._address, 6443, timeout=PATIENCE, context=self._context)

    def _write(self, path: str, name: str) -> None:
        body = json.dumps({"metadata": {"name": name, "labels": {"bench": self._label}}, **RESOURCES[path]})
        # An attempt that has failed may still have created the object.
        while self._post(path, body) not in (201, 409):
            time.sleep(TICK)
        self.acknowledged_at[name] = time.monotonic()

    def _post(self, path: str, body: str) -> int | None:
        try:
            connection = self._idle_connections.get_nowait()
        except queue.Empty:
            connection = self._connect()
        try:
            connection.request("POST", path, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            response.read()
        except (OSError, HTTPException):
            connection.close()
            self.is_refused = True
            return None
        self.is_refused = False
        self._idle_connections.put(connection)
        return response.status

    def _watch(self, path: str) -> None:
        while True:
            with suppress(OSError, HTTPException, ValueError):
                for name in self._stream_names(path):
                    self.received_at.setdefault(name, time.monotonic())
            time.sleep(TICK)

    def _stream_names(self, path: str) -> Iterator[str]:
        """Yield the names of this client's objects. A new watch begins with the objects that exist."""
        connection = self._connect()
        try:
            connection.request("GET", f"{path}?watch=true&labelSelector=bench={self._label}")
            response = connection.getresponse()
            while response.status == 200 and (line := response.readline()):
                if (event := json.loads(line))["type"] == "ADDED":
                    yield event["object"]["metadata"]["name"]
        finally:
            connection.close()


def main(address: str, credentials: str) -> None:
    """Measure until standard input is closed, and print the delays as JSON."""
    client = Client(address, Path(credentials))
    for path in RESOURCES:
        client.start_watch(path)
        client.start_write(path)
    client.wait_for_events()
    client.started_at.clear()
    print("watching", flush=True)
    for path in itertools.cycle(RESOURCES):
        if select.select([sys.stdin], [], [], TICK)[0]:
            break
        # While the API server is down, more writes would only take CPU time from its start.
        if not client.is_refused:
            client.start_write(path)
    client.wait_for_events()
    acknowledged_at = {name: client.acknowledged_at[name] for name in client.started_at}
    delays = Delays(
        write=max(moment - client.started_at[name] for name, moment in acknowledged_at.items()),
        event=max(0, *(client.received_at[name] - moment for name, moment in acknowledged_at.items())),
        stall=max(later - earlier for earlier, later in itertools.pairwise(sorted(acknowledged_at.values()))),
    )
    print(json.dumps(delays))


if __name__ == "__main__":
    main(*sys.argv[1:])
