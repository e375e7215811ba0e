"""A script that runs an API server until it has stored an object: `python api_server.py ADDRESS COMMAND…`."""

from __future__ import annotations

import json
import ssl
import subprocess
import sys
import time
from urllib.request import Request, urlopen

TOKEN = "test"


def ask(address: str, path: str, body: object = None) -> str:
    """Send a request and return the response body. Raises OSError, including for an HTTP error status."""
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    request = Request(f"https://{address}:6443{path}", body and json.dumps(body).encode(), headers)
    with urlopen(request, context=ssl._create_unverified_context(), timeout=30) as response:
        return str(response.read().decode())


def main(address: str, *command: str) -> None:
    with subprocess.Popen(command) as server:
        try:
            while server.poll() is None:
                try:
                    ready = ask(address, "/readyz?verbose")
                    break
                except OSError:
                    time.sleep(0.2)
            ask(address, "/api/v1/namespaces", {"metadata": {"name": "written"}})
            print(ready)
        finally:
            server.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
