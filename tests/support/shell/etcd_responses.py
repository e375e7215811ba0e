"""Snapshot data and response bodies for the fake etcd server."""

import base64
import hashlib
import json
import random

DATABASE = random.Random(17).randbytes(200 * 512)
VALID_SNAPSHOT = DATABASE + hashlib.sha256(DATABASE).digest()
CHUNK = 32 << 10


def version_response(server, cluster):
    return json.dumps({"etcdserver": server, "etcdcluster": cluster}, separators=(",", ":"))


def snapshot_response(content=VALID_SNAPSHOT, *, newer=False):
    """As the gateways send it: a line for each chunk, each with padding of its own; that of 3.6 adds the version."""
    pieces = [DATABASE[start : start + CHUNK] for start in range(0, len(DATABASE), CHUNK)] + [content[len(DATABASE) :]]
    more = ', "version":"3.6.0"' if newer else ""
    colon = ": " if newer else ":"
    left = len(content)
    lines = []
    for piece in pieces:
        left -= len(piece)
        blob = base64.b64encode(piece).decode()
        lines.append(f'{{"result":{{"remaining_bytes":"{left}","blob"{colon}"{blob}"{more}}}}}\n')
    return "".join(lines)
