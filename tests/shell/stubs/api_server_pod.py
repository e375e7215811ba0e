"""Fake kubelet that runs a fake API server on port 6443 of an address while the API server's manifest exists.

The API server answers with status 200, or with 401 to a request without a certificate if /var/stub/api-needs-login
exists. At each start, it appends its --etcd-servers flag to /var/stub/api-starts. It is started again when it ends
or when its manifest changes.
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


def serve(address, *etcd_flags):
    pathlib.Path("/proc/self/comm").write_text("kube-apiserver")
    with pathlib.Path("/var/stub/api-starts").open("a") as starts:
        print(dict(flag.split("=") for flag in etcd_flags)["--etcd-servers"], file=starts)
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


def read_manifest():
    try:
        return MANIFEST.read_text()
    except FileNotFoundError:
        return ""


def run_kubelet(address):
    pid, started = 0, ""
    while True:
        manifest = read_manifest()
        if manifest and not pid:
            pid, started = os.fork(), manifest
            if not pid:
                etcd_flags = re.findall(r'--etcd-[a-z]+=[^\s"]+', manifest)
                os.execv("/proc/self/exe", ["kube-apiserver", "-BS", __file__, address, *etcd_flags])
        elif pid and os.waitpid(pid, os.WNOHANG)[0]:
            pid = 0
        elif pid and manifest != started:
            os.kill(pid, signal.SIGTERM)
        time.sleep(0.05)


if len(sys.argv) == 2:
    run_kubelet(sys.argv[1])
else:
    serve(*sys.argv[1:])
