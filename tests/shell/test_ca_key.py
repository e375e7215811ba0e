"""A host that gives up the CA key keeps no copy of it."""

import json

import pytest
from cryptography.hazmat.primitives import serialization

from tests.support.frozen import edit_frozen_spec, thaw_site
from tests.support.operator import Operator
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    adopt_payload,
    configure_payload,
    remove_payload,
    renew_payload,
)
from tests.support.shell.members import LOCAL_MEMBER, compute_cluster_id, compute_member_id, member_list_json
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, PKI, Payload, encode_key_pem, get_test_ca

CA_KEY = f"{PKI}/etcd/ca.key"
INSTALLED_COPY = f"{CLUSTER_STATE_DIR}/bundle"
KEY_PEM = encode_key_pem(get_test_ca("one").key)
SAME_KEY_AS_PKCS8 = get_test_ca("one").key.private_bytes(
    serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
)


def without_key(payload):
    del payload.files[CA_KEY]
    return payload


def find_copies(host, key=KEY_PEM):
    files = (path for top in ("/etc", "/var/lib", "/usr/local/lib/bundlegen") for path in host.path(top).rglob("*"))
    return [path for path in files if path.is_file() and not path.is_symlink() and key in path.read_bytes()]


def assert_files_are_healthy(host, command=HEALTH):
    result = host.execute(command, "--json")
    assert result.returncode == 0, result.stdout + result.stderr
    assert [check["verdict"] for check in json.loads(result.stdout)["checks"] if check["name"] == "files"] == ["ok"]


def run_installed_copy(host, *arguments):
    result = host.run(INSTALLED_COPY, *arguments)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_no_copy_remains_and_every_rollback_works_without_the_key(host):
    host.ensure_installed(Payload())
    host.ensure_installed(renew_payload())
    digest = json.loads(host.receipts()[-1].read_text())["payloadDigest"]
    host.write(f"{CLUSTER_STATE_DIR}/edited/20260101T000000Z{CA_KEY}", KEY_PEM.decode())
    host.execute("/bin/chmod", "-R", "go=", f"{CLUSTER_STATE_DIR}/edited")
    assert len(find_copies(host)) == 2
    host.expect_exit(0, without_key(renew_payload("3-renew", after="2-renew")))
    assert find_copies(host) == []
    for _ in range(2):
        assert "The CA key stays deleted." in run_installed_copy(host, "rollback")
        assert_files_are_healthy(host)
    # The installed copy of 2-renew has written that receipt, and is still recognized as that bundle.
    receipts = [json.loads(path.read_text()) for path in host.receipts()]
    assert [receipt["payloadDigest"] for receipt in receipts if receipt["change"] == "2-renew"] == [digest] * 2
    run_installed_copy(host, "uninstall")
    assert find_copies(host) == []


def test_key_that_cannot_be_deleted_blocks_no_renewal_and_is_reported_until_a_repeat_deletes_it(host):
    host.ensure_installed(Payload())
    assert host.execute("/bin/mount", "--bind", "-o", "ro", CA_KEY, CA_KEY).returncode == 0
    renewal = without_key(renew_payload())
    assert f"still has the CA key in: {CA_KEY}" in host.expect_exit(0, renewal)
    assert f"still has the CA key in: {CA_KEY}" in host.execute(HEALTH).stdout
    assert host.execute("/bin/umount", CA_KEY).returncode == 0
    assert "nothing changed" not in host.expect_exit(0, renewal)
    assert find_copies(host) == []
    assert_files_are_healthy(host)


def test_failed_run_restores_the_key(host):
    host.ensure_installed(Payload())
    host.set_stub("fail-daemon-reload", "")
    host.expect_exit(13, without_key(configure_payload()))
    assert find_copies(host) == [host.path(CA_KEY)]
    assert_files_are_healthy(host)


@pytest.mark.parametrize("version", [pytest.param("0.9.0", marks=LONG), "0.10.0"])
def test_installer_of_an_earlier_release_does_not_miss_the_key_after_a_rollback(host, tmp_path, version):
    """By default, these releases gave the first host the CA key, and started no health timer."""
    site = thaw_site(version, "plain", tmp_path)
    operator = Operator(site, [host])
    host.path("/var/run").symlink_to("/run")

    operator.run_bundle("create")
    operator.run_bundle("2-renew")
    key = host.path(CA_KEY).read_bytes()
    edit_frozen_spec(site, pki={"caKeyHost": "none", "seal": False}, health={"timer": True})
    operator.type("bundlegen build cluster.yaml")
    operator.run_bundle("3-configure")
    assert (find_copies(host, key), host.read_stub("health-timer")) == ([], "enable\n")
    operator.run_bundle("3-configure", "rollback")
    assert host.read_stub("health-timer") == "disable\n"
    assert_files_are_healthy(host, "/usr/local/sbin/bundlegen-health")
    assert host.run("/var/lib/bundlegen/prod/bundle", "uninstall").returncode == 0
    assert find_copies(host, key) == []


def test_adopted_host_keeps_a_key_that_no_bundle_has_installed(by_hand):
    by_hand.write(CA_KEY, KEY_PEM.decode()).chmod(0o600)
    by_hand.expect_exit(0, without_key(adopt_payload()))
    assert find_copies(by_hand) == [by_hand.path(CA_KEY)]


@pytest.mark.parametrize(
    ("original", "is_kept"),
    [(SAME_KEY_AS_PKCS8, False), pytest.param(encode_key_pem(get_test_ca("two").key), True, marks=LONG)],
    ids=["the same key", "another key"],
)
def test_backup_of_an_adopted_hosts_key_is_deleted_only_if_a_bundle_had_that_key(by_hand, original, is_kept):
    by_hand.write(CA_KEY, original.decode()).chmod(0o600)
    adoption = adopt_payload()
    by_hand.expect_exit(0, adoption)
    members = {"members": adoption.members, "after": "1-adopt", "required": "1-adopt"}
    by_hand.expect_exit(0, without_key(renew_payload(**members)))
    assert (find_copies(by_hand), bool(find_copies(by_hand, original))) == ([], is_kept)
    run_installed_copy(by_hand, "uninstall")
    assert by_hand.path(CA_KEY).exists() == is_kept


@pytest.mark.long("only an adopted host had the key before its first bundle")
def test_adopted_host_that_leaves_the_cluster_keeps_no_copy(by_hand):
    by_hand.write(CA_KEY, SAME_KEY_AS_PKCS8.decode()).chmod(0o600)
    by_hand.expect_exit(0, adopt_payload())
    member = LOCAL_MEMBER | {"ID": compute_member_id("https://10.0.0.6:2380", "etcd-cluster")}
    cluster = compute_cluster_id(*THREE_MEMBERS.values(), token="etcd-cluster")
    by_hand.set_stub("members", member_list_json(member, cluster=cluster))
    conf = {"AFTER_CHANGE": "1-adopt", "REQUIRED_CHANGE": "1-adopt"}
    by_hand.expect_exit(0, remove_payload("infra0", conf=conf), "--no-snapshot")
    assert find_copies(by_hand) + find_copies(by_hand, SAME_KEY_AS_PKCS8) == []


@pytest.mark.parametrize("command", ["rm", pytest.param("mv", marks=LONG)])
def test_run_that_is_killed_while_it_deletes_the_copies_is_completed_by_the_next(host, command):
    host.ensure_installed(Payload())
    renewal = without_key(renew_payload())
    wrapper = host.write(
        f"/usr/local/sbin/{command}",
        f"#!/bin/bash\nif [[ $* == */transaction/kept/* ]] && grep -qx commit {CLUSTER_STATE_DIR}/transaction/journal\n"
        f'then kill -9 $(cat /run/bundlegen/lock) $PPID; exit 1; fi\nexec /bin/{command} "$@"\n',
    )
    wrapper.chmod(0o755)
    assert host.install(renewal).returncode != 0
    wrapper.unlink()
    assert find_copies(host) != []
    host.expect_exit(0, renewal)
    assert find_copies(host) == []
    run_installed_copy(host, "rollback")
    assert_files_are_healthy(host)
