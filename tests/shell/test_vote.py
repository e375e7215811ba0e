"""A member that starts without a vote. test_vote_orders.py has the decision, and tests/e2e/test_vote.py real etcd."""

import json

import pytest

from tests.support.shell.change_payloads import THREE_MEMBERS, renew_payload
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.members import CLUSTER_ID, LOCAL_MEMBER, member_list_json
from tests.support.shell.payload import CLUSTER_STATE_DIR, GUARD, HEALTH, Payload

PEER_CERTIFICATE = "/etc/kubernetes/pki/etcd/peer.crt"
SERVICE_COMMAND = ["/bin/bash", "-p", f"{CLUSTER_STATE_DIR}/bundle/install.sh", "vote"]


def create():
    return Payload(members=THREE_MEMBERS)


@pytest.fixture
def waiting(host):
    """Return the first host of a new cluster, whose other members are silent."""
    host.set_stub("etcd-mode", "waiting")
    host.ensure_installed(create())
    return host


def has_vote(host):
    return host.path(PEER_CERTIFICATE).read_bytes() == create().files[PEER_CERTIFICATE][1]


def start_peer_with_list(host, member_list):
    host.start_peer("infra1", THREE_MEMBERS["infra1"])
    host.set_stub("infra1/cluster", f"{int(CLUSTER_ID):x}")
    host.set_stub("members", member_list)


def read_verdicts(host):
    return {check["name"]: check["verdict"] for check in json.loads(host.execute(HEALTH, "--json").stdout)["checks"]}


def test_first_host_waits_through_a_boot_and_votes_once_another_is_new(waiting):
    assert not has_vote(waiting)
    assert waiting.read_stub("vote-command").split() == SERVICE_COMMAND
    verdicts = read_verdicts(waiting)
    assert (verdicts["vote"], verdicts["files"], verdicts["expiry"]) == ("warning", "ok", "ok")
    waiting.path("/var/stub/vote-service").unlink()
    waiting.path("/var/stub/vote-command").unlink()
    guard = waiting.path(GUARD).read_text().replace("PATH=/usr/sbin:", "PATH=/usr/local/sbin:")
    assert waiting.execute("/bin/bash", "-p", "-c", guard).returncode == 0
    assert waiting.read_stub("vote-command").split() == SERVICE_COMMAND
    start_peer_with_list(waiting, member_list_json(LOCAL_MEMBER).replace(', "clientURLs":["x"]', ""))
    assert waiting.execute(*SERVICE_COMMAND).returncode == 0
    assert has_vote(waiting)


def test_health_fails_while_a_cluster_that_has_served_lacks_the_quorum_to_admit_the_member():
    setup = """
    isolate report_vote has_peer_lost_quorum; given is_vote_withheld is_vote_service_running
    prints judge_vote undecided
    OTHER_MEMBERS=(infra1); MEMBER_ADDRESS[infra1]=10.0.0.7; record_verdict() { show "$2"; }
    """
    table = {"prints ask_member_about_vote silent": "warning", "prints ask_member_about_vote unaware": "failed"}
    assert_decisions("report_vote", setup, table)


def test_install_names_the_member_that_has_not_got_its_vote():
    setup = """
    isolate report_installed_member warn_about_peers_without_vote; without is_vote_withheld stays_unreached_by_peers
    OTHER_MEMBERS=(infra1); MEMBER_ADDRESS[infra1]=10.0.0.7; warn() { show "${1%% *}"; }
    HEALTH_LEVEL=waiting RETRY_ELAPSED_SECONDS=${VOTE_DELAY_SECONDS}
    """
    table = {"given is_peer_without_vote": "infra1", "without is_peer_without_vote": "ok"}
    assert_decisions("report_installed_member", setup, table)


def test_only_the_named_option_overrules_silence(waiting):
    assert "--ignore" not in waiting.expect_exit(0, create())
    assert not has_vote(waiting)
    assert waiting.expect_refusal(renew_payload(members=THREE_MEMBERS)) == {"member-data"}
    waiting.expect_exit(0, create(), "--ignore", "silence")
    assert has_vote(waiting)


def test_report_that_the_member_has_served_outlasts_its_witness(waiting):
    start_peer_with_list(waiting, member_list_json(LOCAL_MEMBER))
    assert "bundlegen replace cluster.yaml infra0" in waiting.execute(*SERVICE_COMMAND).stderr
    waiting.set_stub("infra1/cluster", "abc")
    assert waiting.execute(*SERVICE_COMMAND, "--ignore", "silence").returncode == 0
    assert not has_vote(waiting)


def test_wiped_host_is_told_to_be_replaced_because_it_cannot_rejoin(host):
    start_peer_with_list(host, member_list_json(LOCAL_MEMBER))
    output = host.expect_exit(11, create())
    assert ("bundlegen replace cluster.yaml infra0" in output, "rejoin" in output) == (True, False)


@pytest.mark.long("test_killed.py covers the rollback of every other step of a first install")
def test_install_is_rolled_back_if_nothing_could_wait_for_the_vote(host):
    host.set_stub("etcd-mode", "waiting")
    host.set_stub("fail-systemd-run", "")
    assert "bundlegen-vote.service" in host.expect_exit(13, create())
    assert not host.path(PEER_CERTIFICATE).exists()
