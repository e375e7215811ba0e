"""Fake kubectl that reads leases, and reads and patches the kubeadm-config ConfigMap in /var/stub/stored-config.

It fails unless the server in its kubeconfig accepts a request. A lease has just been renewed, unless /var/stub/lease
has another time. If /var/stub/concurrent-edit exists, it is appended to the configuration just before the next patch
arrives.
"""

import json
import pathlib
import re
import socket
import ssl
import sys
import time
import zlib

CONFIG, EDIT = pathlib.Path("/var/stub/stored-config"), pathlib.Path("/var/stub/concurrent-edit")
LEASE = pathlib.Path("/var/stub/lease")


def get_option(name):
    return sys.argv[sys.argv.index(name) + 1]


def require_server():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        kubeconfig = pathlib.Path(get_option("--kubeconfig")).read_text()
        server = get_option("--server") if "--server" in sys.argv else re.search(r"server: (.*)|$", kubeconfig)[1]
        host, _, port = (server or "localhost:8080").removeprefix("https://").rpartition(":")
        with context.wrap_socket(socket.create_connection((host, int(port)), timeout=10)) as connection:
            connection.sendall(b"GET /api HTTP/1.0\r\nAuthorization: Bearer stub\r\n\r\n")
            _, status, reason, *_ = connection.recv(4096).decode().split()
    except (OSError, ValueError) as error:
        sys.exit(f"Unable to connect to the server: {error}")
    if status != "200":
        sys.exit(f"Error from server ({reason})")


require_server()
if sys.argv[1:3] == ["get", "lease"]:
    print(LEASE.read_text() if LEASE.exists() else time.strftime("%FT%T.000000Z", time.gmtime()), 15, end="")
    sys.exit()
if sys.argv[1] == "get":
    sys.stdout.buffer.write(b"%d %s" % (zlib.crc32(CONFIG.read_bytes()), CONFIG.read_bytes()))
    sys.exit()
if EDIT.exists():
    CONFIG.write_bytes(CONFIG.read_bytes() + EDIT.read_bytes())
    EDIT.unlink()
patch = json.loads(pathlib.Path(get_option("--patch-file")).read_bytes())
if patch.get("metadata", {}).get("resourceVersion") not in (None, str(zlib.crc32(CONFIG.read_bytes()))):
    sys.exit("Error from server (Conflict): the object has been modified")
CONFIG.write_bytes(patch["data"]["ClusterConfiguration"].encode())
