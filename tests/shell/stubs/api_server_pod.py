"""Fake kubelet that runs a fake API server on port 6443 of an address while the API server's manifest exists.

At each start, the API server appends its --etcd-servers flag to /var/stub/api-starts. The controller manager and the
scheduler only answer health checks. A component is started again when it ends or when its manifest changes.

kubelet sends the manifest's startup probe and then its liveness probe, ten times as often as the real one. It ends a
Pod that fails them, and appends the component to /var/stub/probe-kills.

If /var/stub/api-drains exists, a terminated API server closes its port, and waits a minute for its watches.

The components answer with status 200, except as these flags specify:

    --anonymous-auth=false   401 without credentials. The file /var/stub/api-needs-login has the same effect.
    --authorization-mode     403, unless the value includes RBAC.
    --client-ca-file         401 with credentials, unless it is kubeadm's file.
    --secure-port            The component listens on that port.
    --misspelled             The component logs an error and exits.
    --hanging                The component never serves.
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
CA_FILE = "/etc/kubernetes/pki/ca.crt"
PROBE_SECONDS = 1


def serve(component, address, *etcd_flags):
    pathlib.Path("/proc/self/comm").write_text(component[:15])
    if etcd_flags:
        with pathlib.Path("/var/stub/api-starts").open("a") as starts:
            print(dict(flag.split("=") for flag in etcd_flags)["--etcd-servers"], file=starts)
    while "--hanging" in read_manifest(component):
        time.sleep(1)
    flags = dict(re.findall(r'--([a-z-]+)=([^\s"]*)', read_manifest(component)))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("/etc/kubernetes/pki/apiserver.crt", "/etc/kubernetes/pki/apiserver.key")
    context.load_verify_locations(CA_FILE)
    context.verify_mode = ssl.CERT_OPTIONAL
    listener = socket.create_server((address, int(flags.get("secure-port", PORTS[component]))))
    if component == "kube-apiserver" and pathlib.Path("/var/stub/api-drains").exists():
        signal.signal(signal.SIGTERM, lambda *_: drain(listener))
    while True:
        with contextlib.suppress(OSError), context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            has_credentials = b"Authorization:" in connection.recv(4096) or connection.getpeercert()
            status = choose_status(flags, has_credentials) if component == "kube-apiserver" else "200 OK"
            connection.sendall(f"HTTP/1.0 {status}\r\nAudit-Id: 1\r\n\r\nok".encode())


def drain(listener):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    listener.close()
    time.sleep(60)
    os._exit(0)


def choose_status(flags, has_credentials):
    if has_credentials:
        is_known = flags.get("client-ca-file", CA_FILE) == CA_FILE
    else:
        is_known = flags.get("anonymous-auth") != "false" and not pathlib.Path("/var/stub/api-needs-login").exists()
    if not is_known:
        return "401 Unauthorized"
    return "200 OK" if "RBAC" in flags.get("authorization-mode", "RBAC") else "403 Forbidden"


def read_manifest(component):
    try:
        return (MANIFESTS / f"{component}.yaml").read_text()
    except FileNotFoundError:
        return ""


def read_probe(manifest, kind):
    """Return the fields of a probe in a block-style manifest, without their nesting."""
    block = re.search(rf"^( +){kind}Probe:\s*\n((\1 .*\n)+)", manifest, re.MULTILINE)
    probe = dict(re.findall(r"(\w+): *(\S*)", block[2])) if block else {}
    if probe.get("port") == "probe-port":
        probe["port"] = re.search(r"containerPort: (\d+)", manifest)[1]
    return probe


def passes(probe, address):
    if not probe.keys() & {"httpGet", "tcpSocket"}:
        return True
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        with socket.create_connection((probe.get("host", address), int(probe["port"])), timeout=5) as connection:
            if "tcpSocket" in probe:
                return True
            with context.wrap_socket(connection) as tls:
                tls.sendall(f"GET {probe['path']} HTTP/1.0\r\n\r\n".encode())
                return tls.recv(4096).startswith((b"HTTP/1.0 2", b"HTTP/1.0 3"))
    except OSError:
        return False


class Pod:
    """A component that kubelet has started."""

    def __init__(self, component, manifest, address):
        self.component, self.manifest, self.address = component, manifest, address
        self.probe, self.failures, self.probed_at = read_probe(manifest, "startup"), 0, time.monotonic()
        self.pid = os.fork()
        if not self.pid:
            start(component, manifest, address)

    def send_due_probe(self):
        if time.monotonic() - self.probed_at < PROBE_SECONDS:
            return
        self.probed_at = time.monotonic()
        if passes(self.probe, self.address):
            self.probe, self.failures = read_probe(self.manifest, "liveness"), 0
            return
        self.failures += 1
        if self.failures == int(self.probe.get("failureThreshold", 3)):
            with pathlib.Path("/var/stub/probe-kills").open("a") as kills:
                print(self.component, file=kills)
            os.kill(self.pid, signal.SIGTERM)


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
    pods = {}
    while True:
        for component in PORTS:
            manifest, pod = read_manifest(component), pods.get(component)
            if manifest and not pod:
                pods[component] = Pod(component, manifest, address)
            elif pod and os.waitpid(pod.pid, os.WNOHANG)[0]:
                del pods[component]
            elif pod and manifest != pod.manifest:
                os.kill(pod.pid, signal.SIGTERM)
            elif pod:
                pod.send_due_probe()
        time.sleep(0.05)


if len(sys.argv) == 2:
    run_kubelet(sys.argv[1])
else:
    serve(*sys.argv[1:])
