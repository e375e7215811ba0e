"""Preflight on what is nearly the same: host names with their domain or in capitals, ports on another address."""

import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.payload import Payload


def unhappy(host, payload):
    """The exit code of preflight, and the checks that are not content."""
    host.execute("/bin/mount", "-o", "remount,size=3g", "/var")
    done = host.install(payload, "preflight", "--json")
    return done.returncode, [check["name"] for check in json.loads(done.stdout)["checks"] if check["verdict"] != "ok"]


@pytest.mark.long("preflight_cases.py: hostname")
@pytest.mark.parametrize(
    ("called", "meant", "verdict"),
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
def test_a_host_name_with_its_domain_or_in_capitals_is_the_same(host, called, meant, verdict):
    host.execute("/bin/hostname", called)
    found = unhappy(host, Payload(host=meant, members={meant: "10.0.0.6"}))
    assert found == (11 if verdict == "failed" else 0, [] if verdict == "ok" else ["hostname"])


@pytest.mark.parametrize(
    ("address", "port", "where", "found"),
    [
        pytest.param("10.0.0.6", 2381, {"METRICS_ON": "loopback"}, (0, []), marks=LONG),
        pytest.param("10.0.0.6", 2381, {"METRICS_ON": "address"}, (11, ["ports"]), marks=LONG),
        ("127.0.0.1", 2379, {"LISTEN_ON": "address"}, (0, [])),
        ("127.0.0.1", 2379, {"LISTEN_ON": "loopback-too"}, (11, ["ports"])),
        ("127.0.0.1", 2379, {"LISTEN_ON": "everywhere"}, (11, ["ports"])),
    ],
)
def test_a_port_counts_where_etcd_will_listen(host, address, port, where, found):
    host.spawn(
        "python3", "-c", f"import socket, time; s = socket.create_server(({address!r}, {port})); time.sleep(600)"
    )
    host.wait_until(lambda: host.is_listening(address, port))
    assert unhappy(host, Payload(conf=where)) == found
