"""Near matches in preflight: hostnames that differ in domain or case, and ports in use on another address."""

import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.payload import Payload


def run_preflight(host, payload):
    """Return the exit code of preflight and the names of the checks that did not pass."""
    host.execute("/bin/mount", "-o", "remount,size=3g", "/var")
    result = host.install(payload, "preflight", "--json")
    return result.returncode, [
        check["name"] for check in json.loads(result.stdout)["checks"] if check["verdict"] != "ok"
    ]


@pytest.mark.long("it shows which forms of a hostname match; a regression would mostly change a warning")
@pytest.mark.parametrize(
    ("hostname", "bundle_host", "verdict"),
    [
        ("infra0", "infra0.example.net", "ok"),
        ("infra0.example.net", "infra0", "ok"),
        ("INFRA0", "infra0", "ok"),
        ("Infra0.Example.NET", "infra0", "ok"),
        ("INFRA0", "infra0.example.net", "ok"),
        ("infra00", "infra0", "warning"),
        ("infra0.example.net", "infra0.example.com", "warning"),
        ("infra", "infra0.example.net", "warning"),
        ("localhost", "infra0", "warning"),
        ("etcd_01", "infra0", "failed"),
    ],
)
def test_hostname_check_accepts_short_qualified_and_uppercase_forms(host, hostname, bundle_host, verdict):
    # The hostname command would refuse the invalid name.
    assert host.execute("/bin/sh", "-c", f"printf %s {hostname} > /proc/sys/kernel/hostname").returncode == 0
    outcome = run_preflight(host, Payload(host=bundle_host, members={bundle_host: "10.0.0.6"}))
    assert outcome == (11 if verdict == "failed" else 0, [] if verdict == "ok" else ["hostname"])


@pytest.mark.parametrize(
    ("address", "port", "conf", "expected"),
    [
        pytest.param("10.0.0.6", 2381, {"METRICS_ON": "loopback"}, (0, []), marks=LONG),
        pytest.param("10.0.0.6", 2381, {"METRICS_ON": "address"}, (11, ["ports"]), marks=LONG),
        ("127.0.0.1", 2379, {"LISTEN_ON": "address"}, (0, [])),
        ("127.0.0.1", 2379, {"LISTEN_ON": "loopback-too"}, (11, ["ports"])),
        ("127.0.0.1", 2379, {"LISTEN_ON": "everywhere"}, (11, ["ports"])),
    ],
)
def test_ports_check_fails_only_on_addresses_that_etcd_will_use(host, address, port, conf, expected):
    host.spawn(
        "python3", "-c", f"import socket, time; s = socket.create_server(({address!r}, {port})); time.sleep(600)"
    )
    host.wait_until(lambda: host.is_listening(address, port))
    assert run_preflight(host, Payload(conf=conf)) == expected
