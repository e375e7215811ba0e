"""Fake kubelet that runs a fake API server on port 6443 of an address while the API server's manifest exists.

The API server answers with status 200, or with 401 to a request without a certificate if /var/stub/api-needs-login
exists. At each start, it appends its --etcd-servers flag to /var/stub/api-starts. It is started again when it ends
or when its manifest changes. The controller manager and the scheduler only answer health checks.

A component whose manifest has the flag --misspelled logs an error and exits. With --hanging, it never serves.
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
import zlib

MANIFESTS = pathlib.Path("/etc/kubernetes/manifests")
PORTS = {"kube-apiserver": 6443, "kube-controller-manager": 10257, "kube-scheduler": 10259}


def serve(component, address, *etcd_flags):
    pathlib.Path("/proc/self/comm").write_text(component[:15])
    if etcd_flags:
        with pathlib.Path("/var/stub/api-starts").open("a") as starts:
            print(dict(flag.split("=") for flag in etcd_flags)["--etcd-servers"], file=starts)
    while "--hanging" in read_manifest(component):
        time.sleep(1)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("/etc/kubernetes/pki/apiserver.crt", "/etc/kubernetes/pki/apiserver.key")
    context.load_verify_locations("/etc/kubernetes/pki/ca.crt")
    context.verify_mode = ssl.CERT_OPTIONAL
    listener = socket.create_server((address, PORTS[component]))
    while True:
        with contextlib.suppress(OSError), context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            connection.recv(4096)
            is_denied = pathlib.Path("/var/stub/api-needs-login").exists() and not connection.getpeercert()
            connection.sendall(b"HTTP/1.0 401 Unauthorized\r\n\r\n" if is_denied else b"HTTP/1.0 200 OK\r\n\r\nok")


def read_manifest(component):
    try:
        return (MANIFESTS / f"{component}.yaml").read_text()
    except FileNotFoundError:
        return ""


def start(component, manifest, address):
    if "--misspelled" in manifest:
        logs = pathlib.Path(f"/var/log/pods/kube-system_{component}-host_{zlib.crc32(manifest.encode())}/{component}")
        logs.mkdir(parents=True, exist_ok=True)
        (logs / f"{len([*logs.iterdir()])}.log").write_text("now stderr F Error: unknown flag: --misspelled\n")
        time.sleep(0.3)
        os._exit(1)
    if component != "kube-apiserver":
        serve(component, "127.0.0.1")
    etcd_flags = re.findall(r'--etcd-[a-z]+=[^\s"]+', manifest)
    os.execv("/proc/self/exe", [component, "-BS", __file__, component, address, *etcd_flags])


def run_kubelet(address):
    pathlib.Path("/proc/self/comm").write_text("kubelet")
    pids, started = {}, {}
    while True:
        for component in PORTS:
            manifest, pid = read_manifest(component), pids.get(component)
            if manifest and not pid:
                pids[component], started[component] = os.fork(), manifest
                if not pids[component]:
                    start(component, manifest, address)
            elif pid and os.waitpid(pid, os.WNOHANG)[0]:
                del pids[component]
            elif pid and manifest != started[component]:
                os.kill(pid, signal.SIGTERM)
        time.sleep(0.05)


if len(sys.argv) == 2:
    run_kubelet(sys.argv[1])
else:
    serve(*sys.argv[1:])
