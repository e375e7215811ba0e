"""Impostors on the metrics port: while etcd is down, any local user can listen there and send any response."""

import subprocess
import sys
import time

import pytest

from tests.support.shell.payload import HEALTH, Payload

THREE = {"infra0": "10.0.0.6", "infra1": "10.0.0.7", "infra2": "10.0.0.8"}
NOBODY = 65534
# A server that sends the same response to every client. If the response ends with a tab, it never stops sending.
LISTENER = """
import os, socket, sys
family = socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET
server = socket.create_server((sys.argv[1], int(sys.argv[2])), family=family, dualstack_ipv6=family == socket.AF_INET6)
open("/tmp/listens", "w").close()
while True:
    client = server.accept()[0]
    try:
        client.recv(999)
        client.sendall(b"HTTP/1.0 " + sys.argv[3].encode().decode("unicode_escape").encode())
        while sys.argv[3].endswith(chr(9)):
            client.sendall(b"x" * 65536)
    except OSError:
        pass
    client.close()
"""
HEALTHY = '200 OK\\r\\n\\r\\n{"health":"true"}'
NO_LEADER = '503 X\\r\\n\\r\\n{"health":"false","reason":"RAFT NO LEADER"}'
FLAGS = ("--name=infra0", "--data-dir=/var/lib/etcd")


def start_impostor(host, reply, address="127.0.0.1", name="python", *arguments):
    """Start a process as the user `nobody`, with the given name and arguments, that listens on the metrics port."""
    host.path("/tmp/listens").unlink(missing_ok=True)
    host.write("/tmp/listener.py", LISTENER).chmod(0o755)
    python = host.read_stub("python").strip()
    start = [
        "/bin/bash",
        "-c",
        'exec -a "$0" "$@"',
        name,
        python,
        "/tmp/listener.py",
        address,
        "2381",
        reply,
        *arguments,
    ]
    user = ["/usr/bin/setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
    quiet = subprocess.DEVNULL
    host.spawned.append(
        subprocess.Popen(
            host.command([*user, *start]),
            env={"PYTHONHOME": sys.base_prefix, "PATH": "/usr/bin:/bin"},
            stdin=quiet,
            stdout=quiet,
            stderr=quiet,
        )
    )
    host.wait_until(lambda: host.path("/tmp/listens").exists())


IMPOSTORS = {
    "reports no leader": (NO_LEADER,),
    "reports healthy": (HEALTHY,),
    "reports healthy on all addresses": (HEALTHY, "0.0.0.0"),
    "listens on IPv4 and IPv6": (NO_LEADER, "::"),
    "poses as etcd": (NO_LEADER, "127.0.0.1", "etcd", *FLAGS),
    "poses as etcd with a full path": (HEALTHY, "127.0.0.1", "/usr/local/bin/etcd", *FLAGS),
    "poses as a kernel thread": (NO_LEADER, "127.0.0.1", "[kworker/0:1]"),
    "sends an endless response": (f"{NO_LEADER}\t",),
    "sends an empty response": ("",),
    "sends shell code": ('503 X\\r\\n\\r\\n{"health":"false","reason":"a[$(touch /tmp/PWNED)] NO LEADER"}',),
}  # fmt: skip


@pytest.mark.long("it waits for a timeout, and the `ports` check refuses an impostor that is already running")
@pytest.mark.parametrize("impostor", IMPOSTORS)
def test_install_fails_when_an_impostor_answers_on_the_metrics_port(host, impostor):
    """Ignoring the `ports` check simulates an impostor that takes the port after preflight."""
    start_impostor(host, *IMPOSTORS[impostor])
    started = time.monotonic()
    result = host.install(Payload(members=THREE), "--ignore", "ports", "--wait", "6")
    assert result.returncode == 13, result.stdout
    assert time.monotonic() - started < 60
    assert not host.path("/tmp/PWNED").exists()


@pytest.mark.long("the `ports` check refuses an impostor before the install")
@pytest.mark.parametrize("impostor", ["reports healthy", "sends an endless response"])
def test_health_fails_when_an_impostor_answers_on_the_metrics_port(host, impostor):
    host.set_stub("etcd-mode", "waiting")
    host.ensure_installed(Payload(members=THREE))
    host.set_stub("etcd-mode", "broken")
    assert host.execute("/usr/local/sbin/systemctl", "stop", "kubelet.service").returncode == 0
    host.execute("/bin/kill", "-9", host.read_stub("etcd-pid").strip())
    start_impostor(host, *IMPOSTORS[impostor])
    result = host.execute(HEALTH)
    assert result.returncode == 14, result.stdout
