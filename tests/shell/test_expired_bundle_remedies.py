"""Bundles whose certificates expired before they were run."""

import re
from contextlib import contextmanager
from datetime import timedelta

import pytest

from bundlegen.system import clock
from tests.shell.test_workstation_remedies import OLD_TAG, edit_spec, find_commands, start_site
from tests.support.shell.change_payloads import THREE_MEMBERS, replace_payload
from tests.support.shell.etcd_responses import DATABASE, VALID_SNAPSHOT
from tests.support.shell.hints import DIAGNOSE_HINT
from tests.support.shell.members import LOCAL_MEMBER, member_list_json, read_membership_requests
from tests.support.shell.payload import Payload

pytestmark = pytest.mark.long("builds and runs several changes")


@contextmanager
def long_ago():
    """Build bundles whose certificates have expired by now."""
    moment = clock.now() - timedelta(days=400)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(clock, "now", lambda: moment)
        patch.setattr(clock, "_RELEASE_TIME", moment)
        yield


@pytest.fixture
def operator(host, tmp_path):
    """A cluster whose first bundles have expired."""
    operator = start_site(host, tmp_path / "workstation")
    edit_spec(operator, OLD_TAG)
    with long_ago():
        operator.build()
    return operator


def test_cluster_that_never_ran_is_built_again_as_the_hint_says(operator):
    build = find_commands(operator.run_bundle("create", expect=11).stderr)[0]
    for name in ("pki", "out"):
        (operator.directory / name).rename(operator.directory / f"{name}.expired")
    operator.type(build)
    operator.run_bundle("create")


def test_expired_restore_bundle_is_replaced_by_the_steps_of_diagnose(host, operator):
    for path in (operator.directory / "snap.db", host.path("/media/snap.db")):
        path.write_bytes(VALID_SNAPSHOT)
    with long_ago():
        operator.build("restore", "--snapshot", "snap.db")
    assert DIAGNOSE_HINT in operator.run_bundle("2-restore", expect=11).stderr
    for step in operator.diagnose("--snapshot", "snap.db")["steps"]:
        assert "clock" not in step["description"]
        if step["place"] == "workstation" and re.search("bundlegen (?!reconcile)", step["command"]):
            operator.type(step["command"])
    [codes] = operator.directory.glob("*-unlock-codes.txt")
    operator.run_bundle("4-restore", "--unlock-file", host.put(codes, "/root/"))
    assert host.path("/var/lib/etcd/member/snap/db").read_bytes() == DATABASE


def test_uninstalled_member_of_a_running_cluster_can_be_replaced(three):
    three.expect_exit(0, Payload(members=THREE_MEMBERS), "uninstall", "--yes")
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    three.expect_exit(0, replace_payload())
    assert read_membership_requests(three) == ["remove", "add", "promote"]


@pytest.mark.parametrize(
    ("rounds", "remedy"),
    [
        ([""], ["renew", "rotate-ca"]),
        (["", ""], ["withdraw", "renew", "rotate-ca"]),
        (["", ""], ["rotate-ca --now"]),
        (["--now"], ["rotate-ca --now"]),
    ],
)
def test_workstation_continues_a_rotation_after_its_certificates_expired(operator, rounds, remedy):
    with long_ago():
        for option in rounds:
            operator.build("rotate-ca", *option.split())
    for command in remedy:
        operator.run(*command.split())
    assert list(
        operator.directory.glob(f"out/prod/{len(rounds) + len(set(remedy) - {'withdraw'}) + 1}-rotate-ca/*.run")
    )
