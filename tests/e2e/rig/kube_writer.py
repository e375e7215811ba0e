"""A client that continuously writes through API servers and reads everything back at the end.

`python -m tests.e2e.rig.kube_writer DIRECTORY ADDRESS…` runs until its standard input is closed. DIRECTORY contains
ca.crt, client.crt and client.key. The output is JSON with the number of acknowledged writes, the list of lost ones, and
the longest time between two acknowledgments in seconds, with its start on the monotonic clock.
"""

from __future__ import annotations

import base64
import json
import os
import select
import ssl
import sys
import time
from http.client import HTTPException, HTTPSConnection
from itertools import pairwise
from pathlib import Path

import yaml

TICK = 0.5
PLACE = "/api/v1/namespaces/default/configmaps"
PARTS = {
    "certificate-authority-data": "ca.crt",
    "client-certificate-data": "client.crt",
    "client-key-data": "client.key",
}


def unpack(admin: str, folder: Path) -> Path:
    """Write the credentials from kubeadm's admin.conf to files in ``folder``."""
    document = yaml.safe_load(admin)
    fields = {**document["clusters"][0]["cluster"], **document["users"][0]["user"]}
    for key, name in PARTS.items():
        (folder / name).write_bytes(base64.b64decode(fields[key]))
    return folder


def ask(context: ssl.SSLContext, address: str, body: object = None) -> dict[str, object] | None:
    """Send a request and return the JSON response, or None if it fails."""
    connection = HTTPSConnection(address, 6443, timeout=5, context=context)
    try:
        headers = {"Content-Type": "application/json"}
        connection.request("POST" if body else "GET", PLACE, body and json.dumps(body), headers)
        response = connection.getresponse()
        return json.load(response) if response.status in (200, 201) else None
    except (OSError, HTTPException, ValueError):
        return None
    finally:
        connection.close()


def main(folder: str, *addresses: str) -> None:
    context = ssl.create_default_context(cafile=f"{folder}/ca.crt")
    context.load_cert_chain(f"{folder}/client.crt", f"{folder}/client.key")
    acknowledged, times, number = [], [], 0
    while not select.select([sys.stdin], [], [], TICK)[0]:
        for address in addresses:
            number += 1
            name = f"written-{os.getpid()}-{number}"
            if ask(context, address, {"metadata": {"name": name}}):
                acknowledged.append(name)
                times.append(time.monotonic())
    lost = set()
    for address in addresses:
        while not (response := ask(context, address)):
            time.sleep(TICK)
        lost |= {*acknowledged} - {item["metadata"]["name"] for item in response["items"]}
    gap, start = max(((later - earlier, earlier) for earlier, later in pairwise(times)), default=(0, 0))
    print(json.dumps({"acknowledged": len(acknowledged), "lost": sorted(lost), "longestGap": gap, "gapStart": start}))


if __name__ == "__main__":
    main(*sys.argv[1:])
