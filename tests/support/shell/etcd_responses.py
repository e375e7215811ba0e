"""Snapshot data and response bodies for the fake etcd server."""

import base64
import hashlib
import json
import random

from tests.support.etcd_database import make_database

DATABASE = make_database("3.4.0") + random.Random(17).randbytes(144 * 512)
VALID_SNAPSHOT = DATABASE + hashlib.sha256(DATABASE).digest()
CHUNK = 32 << 10


def version_response(server, cluster):
    return json.dumps({"etcdserver": server, "etcdcluster": cluster}, separators=(",", ":"))


def snapshot_response(content=VALID_SNAPSHOT, *, newer=False):
    """Return a snapshot stream as etcd's gateway sends it, with one separately padded base64 chunk per line.

    ``newer`` selects the format of etcd 3.6, which adds a version field.
    """
    chunks = [DATABASE[start : start + CHUNK] for start in range(0, len(DATABASE), CHUNK)] + [content[len(DATABASE) :]]
    version_field = ', "version":"3.6.0"' if newer else ""
    colon = ": " if newer else ":"
    remaining = len(content)
    lines = []
    for chunk in chunks:
        remaining -= len(chunk)
        blob = base64.b64encode(chunk).decode()
        lines.append(f'{{"result":{{"remaining_bytes":"{remaining}","blob"{colon}"{blob}"{version_field}}}}}\n')
    return "".join(lines)
