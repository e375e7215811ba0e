"""A client that lengthens etcd's Raft log until etcd compacts it, so that a new member needs a snapshot to join.

Any real cluster is in that state after its first hour. The requests delete a key that does not exist, which adds an
entry to the log but changes neither the data nor the revision. Run it in the hosts' network:

    python -m tests.e2e.rig.raft_log CLIENT_URL PKI_DIRECTORY
"""

from __future__ import annotations

import asyncio
import ssl
import sys
from pathlib import Path
from urllib.parse import urlsplit

SNAPSHOT_COUNT = 10_000  # kubeadm's --snapshot-count
CONNECTIONS = 100
PATIENCE = 120

_BODY = '{"key":"AA=="}'


async def _send_requests(endpoint: str, context: ssl.SSLContext, count: int) -> None:
    url = urlsplit(endpoint)
    reader, writer = await asyncio.open_connection(url.hostname, url.port, ssl=context)
    head = f"POST /v3/kv/deleterange HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: {len(_BODY)}\r\n"
    writer.write((f"{head}\r\n{_BODY}" * (count - 1) + f"{head}Connection: close\r\n\r\n{_BODY}").encode())
    replies = await reader.read(-1)
    writer.transport.abort()
    assert replies.count(b"HTTP/1.1 200 ") == count, replies[-500:]


async def _lengthen(endpoint: str, pki: Path) -> None:
    context = ssl.create_default_context(cafile=pki / "ca.crt")
    # Like Go, accept an intermediate CA as the trust anchor, and a CA without a key usage extension.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(pki / "healthcheck-client.crt", pki / "healthcheck-client.key")
    count = SNAPSHOT_COUNT // CONNECTIONS
    async with asyncio.timeout(PATIENCE):
        await asyncio.gather(*(_send_requests(endpoint, context, count) for _ in range(CONNECTIONS)))


if __name__ == "__main__":
    asyncio.run(_lengthen(sys.argv[1], Path(sys.argv[2])))
