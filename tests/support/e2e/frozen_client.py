"""A watch client that has stopped reading, like an API server on a frozen machine. etcd waits for it forever."""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import PIPE, Popen

from tests.e2e.rig import images
from tests.e2e.rig.session import Session
from tests.e2e.rig.watcher import etcdctl_argv

# The values exceed the stream's HTTP/2 window, so that etcd blocks while it sends their events.
_SCRIPT = """
set -eu
key=$1 events=$(mktemp)
shift
"$@" watch "${key}" > "${events}" < /dev/null &
trap "kill -KILL $!; rm ${events}" EXIT
for _ in $(seq 100); do
  "$@" put "${key}" probe > /dev/null
  [ ! -s "${events}" ] || break
  sleep 0.1
done
[ -s "${events}" ]
kill -STOP $!
for _ in 1 2; do head -c 900000 /dev/zero | tr '\\0' a | "$@" put "${key}" > /dev/null; done
echo frozen
read -r _ || true
"""


@contextmanager
def frozen_watch(session: Session, endpoint: str, credentials: Path) -> Iterator[None]:
    """Keep a frozen client connected to one member during the block."""
    etcdctl = etcdctl_argv(images.etcd_programs() / "usr/bin/etcdctl", endpoint, credentials)
    argv = ["bash", "-c", _SCRIPT, "frozen-watch", f"frozen/{uuid.uuid4().hex}", *etcdctl, "--command-timeout=30s"]
    with Popen(session.entering(argv), stdin=PIPE, stdout=PIPE, text=True) as client:
        assert client.stdout
        assert client.stdout.readline() == "frozen\n"
        yield
