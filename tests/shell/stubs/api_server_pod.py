"""Fake kubelet that runs a fake API server on port 6443 of an address while the API server's manifest exists.

The API server answers with status 200, or with 401 to a request without a certificate if /var/stub/api-needs-login
exists. At each start, it appends its --etcd-servers flag to /var/stub/api-starts.
"""

import contextlib
import os
import pathlib
import re
import signal
import socket
import ssl
import sys
import time

MANIFEST = pathlib.Path("/etc/kubernetes/manifests/kube-apiserver.yaml")


def serve(address, etcd_flag):
    pathlib.Path("/proc/self/comm").write_text("kube-apiserver")
    with pathlib.Path("/var/stub/api-starts").open("a") as starts:
        print(etcd_flag.partition("=")[2], file=starts)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("/etc/kubernetes/pki/apiserver.crt", "/etc/kubernetes/pki/apiserver.key")
    context.load_verify_locations("/etc/kubernetes/pki/ca.crt")
    context.verify_mode = ssl.CERT_OPTIONAL
    listener = socket.create_server((address, 6443))
    while True:
        with contextlib.suppress(OSError), context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            connection.recv(4096)
            is_denied = pathlib.Path("/var/stub/api-needs-login").exists() and not connection.getpeercert()
            connection.sendall(b"HTTP/1.0 401 Unauthorized\r\n\r\n" if is_denied else b"HTTP/1.0 200 OK\r\n\r\nok")


def run_kubelet(address):
    pid = 0
    while True:
        if MANIFEST.exists() and not pid:
            pid = os.fork()
            if not pid:
                etcd_flags = re.findall(r"--etcd-servers=\S+", MANIFEST.read_text())
                os.execv("/proc/self/exe", ["kube-apiserver", "-BS", __file__, address, *etcd_flags])
        elif pid and not MANIFEST.exists():
            os.kill(pid, signal.SIGTERM)
            os.waitpid(pid, 0)
            pid = 0
        time.sleep(0.05)


if len(sys.argv) == 2:
    run_kubelet(sys.argv[1])
else:
    serve(*sys.argv[1:])
