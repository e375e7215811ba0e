"""Hints for expired bundles. The tests run the printed commands, and then the bundles that they build."""

import re
from contextlib import contextmanager
from datetime import timedelta

import pytest

from bundlegen.bundle.conf import build_host_conf
from bundlegen.system import clock
from tests.shell.test_workstation_remedies import OLD_TAG, Site, find_commands
from tests.support.shell.change_payloads import THREE_MEMBERS, replace_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.members import LOCAL_MEMBER, member_list_json, read_membership_requests
from tests.support.shell.payload import Payload

pytestmark = pytest.mark.long("builds and runs several changes")

ROTATE = "bundlegen rotate-ca cluster.yaml"


@contextmanager
def long_ago(days=300):
    """Build old bundles that the clock check regards as expired.

    The sandbox cannot set its clock, so by default the certificates stay valid. That lets a test install them.
    """
    moment = clock.now() - timedelta(days=days)
    expiry = {"NOT_AFTER": str(int(moment.timestamp()) + 1)}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            "bundlegen.bundle.conf.build_host_conf", lambda *args, **kwargs: build_host_conf(*args, **kwargs) | expiry
        )
        patch.setattr(clock, "now", lambda: moment)
        patch.setattr(clock, "_RELEASE_TIME", moment)
        yield


@pytest.fixture
def site(host, tmp_path):
    """A member that was installed from a bundle that has since expired."""
    site = Site(host, tmp_path / "workstation")
    site.edit(OLD_TAG)
    with long_ago():
        site.type("bundlegen build cluster.yaml")
    site.run("create", "--ignore", "clock")
    return site


def read_hint(site, change):
    """Return the hint of the clock check, which must refuse the bundle."""
    return site.run(change, expect=11).partition("error: clock: ")[2].partition("error: ")[0]


def find_options(hint):
    return re.search(r"infra0\.run -- (.*)", hint)[1].split()


def test_expired_round_1_is_replaced_by_a_renewal(site):
    with long_ago():
        site.type(ROTATE)
    hint = read_hint(site, "2-rotate-ca")
    (renew,) = find_commands(hint)
    site.type(renew)
    site.run("3-renew", *find_options(hint))
    site.type(ROTATE)
    site.run("4-rotate-ca", "--control-planes-ready")


@pytest.mark.parametrize("has_run_elsewhere", [False, True])
def test_expired_round_2_is_replaced_by_the_printed_steps(site, has_run_elsewhere):
    with long_ago():
        site.type(ROTATE)
        site.type(ROTATE)
    site.run("2-rotate-ca", "--ignore", "clock")
    hint = read_hint(site, "3-rotate-ca")
    withdraw, renew, rotate, rotate_now = find_commands(hint)
    if has_run_elsewhere:
        site.type(rotate_now)
        site.run("4-rotate-ca", *find_options(hint))
    else:
        site.type(withdraw)
        site.type(renew)
        site.run("4-renew")
        site.type(rotate)
        site.run("5-rotate-ca", "--control-planes-ready")


def test_expired_one_round_rotation_is_replaced_by_another(site):
    with long_ago():
        site.type(f"{ROTATE} --now")
    hint = read_hint(site, "2-rotate-ca")
    (rotate_now,) = find_commands(hint)
    site.type(rotate_now)
    site.run("3-rotate-ca", *find_options(hint))


def test_uninstalled_only_member_is_restored_by_the_printed_commands(site):
    site.run("create", "uninstall", "--yes")
    for path in (site.directory / "snap.db", site.host.path("/media/snap.db")):
        path.write_bytes(VALID_SNAPSHOT)
    replace, renew, restore = find_commands(read_hint(site, "create"))
    assert replace == "bundlegen replace cluster.yaml infra0"
    site.type(renew)
    site.type(restore.replace("FILE", "snap.db"))
    site.run("3-restore")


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
def test_workstation_accepts_the_remedy_after_the_certificates_expired(host, tmp_path, rounds, remedy):
    site = Site(host, tmp_path / "workstation")
    site.edit(OLD_TAG)
    with long_ago(days=400):
        site.type("bundlegen build cluster.yaml")
        for option in rounds:
            site.type(f"{ROTATE} {option}")
    for command in remedy:
        site.type(f"bundlegen {command} cluster.yaml")
    assert list(site.directory.glob(f"out/prod/{len(rounds) + len(set(remedy) - {'withdraw'}) + 1}-rotate-ca/*.run"))
