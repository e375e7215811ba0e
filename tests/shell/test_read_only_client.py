"""The read-only etcd client refuses, at run time, every request that is not on its list."""

import re
import subprocess

import pytest

from bundlegen.bundle import install_script

EXIT_FAILED = 13

# The stub for connect_tls copies the request to a file, so no test opens a network connection.
HARNESS = r"""
source <(sed '$d' "$1")
SENT_FILE=$2
CONF=([ADDRESS]=192.0.2.1 [CLIENT_PORT]=2379 [PEER_PORT]=2380)
has_address() { [[ $1 == 192.0.2.1 ]]; }
set_member infra0 infra0 192.0.2.1
connect_tls() {
  cat >> "${SENT_FILE}"
  printf 'HTTP/1.0 200 OK\r\n\r\n{}'
}
# Callers use the client in conditions, where errexit would not stop the run.
"${@:3}" || true
echo continued
"""

ADDRESS = "192.0.2.1"
SENDERS = {
    "etcd_request": lambda *request: ("etcd_request", ADDRESS, *request),
    "etcd_request_all": lambda *request: ("etcd_request_all", "2379", *request, "infra0"),
    "send_tls_request": lambda *request: ("send_tls_request", ADDRESS, "2379", *request),
}


@pytest.fixture
def call(tmp_path):
    """Return a function that calls one function of install.sh, and returns the process and the data that was sent."""
    script, sent = tmp_path / "install.sh", tmp_path / "sent"
    script.write_bytes(install_script.build_install_script())
    sent.touch()

    def run(*command):
        argv = ["/bin/bash", "-c", HARNESS, "_", script, sent, *command]
        return subprocess.run(argv, capture_output=True, text=True, check=False), sent.read_text()

    return run


@pytest.mark.parametrize("sender", SENDERS)
@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/v3/cluster/member/remove", '{"ID":"1"}'),
        ("POST", "/v3/kv/put", "{}"),
        ("POST", "/v3/maintenance/alarm", '{"action":"DEACTIVATE"}'),
        ("POST", "/v3/maintenance/status/../defragment", "{}"),
        ("POST", "/v3/*", "{}"),
        ("DELETE", "/members", ""),
        ("GET", "", ""),
    ],
)
def test_unlisted_request_ends_the_run_and_is_not_sent(call, sender, method, path, body):
    process, sent = call(*SENDERS[sender](method, path, body))
    assert (process.returncode, process.stdout, sent) == (EXIT_FAILED, "", "")
    assert f"{method} {path}" in process.stderr


@pytest.mark.parametrize(
    "command",
    [("etcd_post_json", ADDRESS, "/v3/lease/revoke", "{}"), ("request_metrics_port", "/debug/pprof")],
    ids=lambda command: command[0],
)
def test_wrapper_refuses_an_unlisted_path(call, command):
    process, sent = call(*command)
    assert (process.returncode, process.stdout, sent) == (EXIT_FAILED, "", "")


@pytest.mark.parametrize("sender", SENDERS)
@pytest.mark.parametrize(
    ("method", "path", "body"),
    [("GET", "/health", ""), ("POST", "/v3/maintenance/alarm", '{"action":"GET"}')],
)
def test_listed_request_is_sent(call, sender, method, path, body):
    process, sent = call(*SENDERS[sender](method, path, body))
    assert (process.returncode, process.stderr) == (0, "")
    assert sent.startswith(f"{method} {path} HTTP/1.0\n")
    assert sent.endswith(f"\n\n{body}\n")


def test_write_client_sends_a_request_that_changes_the_cluster(call):
    process, sent = call("etcd_write_json", ADDRESS, "/v3/cluster/member/remove", '{"ID":"1"}')
    assert (process.returncode, process.stderr) == (0, "")
    assert sent.startswith("POST /v3/cluster/member/remove HTTP/1.0\n")


def test_only_lock_membership_and_maintenance_effects_use_the_write_client():
    pattern = re.compile(r"\b(etcd_write_json|send_write_request)\b")
    users = {name for name, text in install_script.load_script_parts().items() if pattern.search(text)}
    assert users == {f"effects/{name}.sh" for name in ("cluster_lock", "etcd_client", "maintenance", "members")}
