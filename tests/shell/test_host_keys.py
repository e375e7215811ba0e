"""Private keys that are generated on the host: enrollment, installation, next keys, and interruptions."""

import json
import re
import shutil

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.bare_host import make_bare, with_binaries
from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    adopt_payload,
    configure_payload,
    renew_payload,
    restore_payload,
)
from tests.support.shell.health_report import read_health_report
from tests.support.shell.host_keys import (
    KEY_DIR,
    enroll,
    read_installed_keys,
    read_key_directory,
    read_next_keys,
    with_host_keys,
)
from tests.support.shell.host_state_cache import HostCheckpoint
from tests.support.shell.operation_scenarios import OPERATION_SCENARIOS
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, Payload


def create_with_enrolled_keys(host, **changes):
    """Enroll the host, and return the `create` payload for its keys together with those keys."""
    keys = enroll(host, with_host_keys(Payload(**changes)))
    return with_host_keys(Payload(**changes), keys), keys


@pytest.fixture
def member(host):
    """Return a host that was installed with its own keys."""
    host.expect_exit(0, create_with_enrolled_keys(host)[0])
    return host


@pytest.mark.long("tests/e2e/test_host_keys.py renews with offered keys on a real host")
def test_renewal_installs_the_keys_that_the_previous_receipt_offered(host):
    create, enrolled_keys = create_with_enrolled_keys(host)
    host.expect_exit(0, create)
    assert read_installed_keys(host) == enrolled_keys
    next_keys = read_next_keys(host)
    host.expect_exit(0, with_host_keys(renew_payload(), next_keys))
    assert read_installed_keys(host) == next_keys
    assert read_next_keys(host).keys() == next_keys.keys()
    assert len(read_key_directory(host)) == 12
    modes = {path.stat().st_mode & 0o777 for path in (*host.path(KEY_DIR).iterdir(), *host.path(PKI).rglob("*.key"))}
    assert modes == {0o600}


@LONG
def test_rollback_and_uninstall_keep_every_key(host):
    create, enrolled_keys = create_with_enrolled_keys(host)
    host.expect_exit(0, create)
    renewal = with_host_keys(renew_payload(), read_next_keys(host))
    host.expect_exit(0, renewal)
    saved_keys = read_key_directory(host)
    assert "Already installed" in host.expect_exit(0, renewal)
    assert read_health_report(host).problems == {}

    assert "rm -r" not in host.expect_exit(0, renewal, "rollback")
    assert read_installed_keys(host) == enrolled_keys
    assert "nextKeys" not in json.loads(host.receipts()[-1].read_text())
    output = host.run(f"{CLUSTER_STATE_DIR}/bundle", "uninstall").stdout
    assert f"rm -r {KEY_DIR}\n" in output
    assert read_key_directory(host) == saved_keys
    assert not host.path(PKI).exists()
    assert not host.path(f"{CLUSTER_STATE_DIR}/edited").exists()
    host.expect_exit(0, create)
    assert read_installed_keys(host) == enrolled_keys


@LONG
def test_earlier_enrollment_stays_usable_after_a_second_one(host):
    create, first_keys = create_with_enrolled_keys(host)
    assert enroll(host, create)["etcd-peer"] != first_keys["etcd-peer"]
    host.expect_exit(0, create)
    assert read_installed_keys(host) == first_keys


@LONG
def test_bundle_for_keys_of_another_machine_is_refused(host):
    payload = with_host_keys(Payload())
    assert host.expect_refusal(payload) == {"host-keys"}
    assert "infra0.run -- enroll" in host.expect_exit(11, payload, "preflight")
    host.expect_exit(2, payload, "--ignore", "host-keys")
    assert "cannot be baked" in host.expect_exit(11, payload, "bake")


@LONG
def test_hint_for_missing_keys_depends_on_the_data_that_the_host_has(host):
    def list_advised_commands(payload):
        hint = host.expect_exit(11, with_host_keys(payload)).partition("host-keys: ")[2].partition("error: ")[0]
        return re.findall(r"bundlegen ([a-z]+)", hint)

    assert list_advised_commands(Payload()) == ["enroll", "diagnose", "report"]
    assert list_advised_commands(restore_payload(b"snapshot")) == ["enroll", "restore", "diagnose", "report"]
    host.expect_exit(0, create_with_enrolled_keys(host)[0])
    host.execute("/bin/sh", "-c", "systemctl stop kubelet; kill $(cat /var/stub/etcd-pid)")
    for directory in (CLUSTER_STATE_DIR, "/etc/kubernetes"):
        shutil.rmtree(host.path(directory))
    assert list_advised_commands(Payload()) == ["enroll", "renew"]
    assert list_advised_commands(restore_payload(b"snapshot")) == ["enroll", "restore", "diagnose", "report"]


@LONG
def test_damaged_key_is_not_installed(member):
    renewal = with_host_keys(renew_payload(), read_next_keys(member))
    newest_key = max(member.path(KEY_DIR).glob("*.key"), key=lambda path: path.stat().st_mtime_ns)
    newest_key.write_bytes(member.path(f"{PKI}/etcd/peer.key").read_bytes())
    assert member.expect_refusal(renewal) == {"host-keys"}


@LONG
def test_restore_does_not_stop_a_member_that_lacks_its_keys(three):
    assert "host-keys" in three.expect_refusal(with_host_keys(restore_payload(b"snapshot", issue=7)), "stop")


@LONG
def test_deleted_key_is_reported_and_reinstalled(host):
    create, enrolled_keys = create_with_enrolled_keys(host)
    host.expect_exit(0, create)
    host.path(f"{PKI}/apiserver-etcd-client.key").unlink()
    assert read_health_report(host).problems == {"files": "failed"}
    host.expect_exit(0, create)
    assert read_installed_keys(host) == enrolled_keys


@LONG
def test_key_of_a_damaged_certificate_is_not_reported_as_modified(member):
    member.write(f"{PKI}/apiserver-etcd-client.crt", "")
    assert ".key" not in read_health_report(member).messages["files"]
    member.path(f"{PKI}/apiserver-etcd-client.crt").unlink()
    next_keys = read_next_keys(member)
    member.expect_exit(0, with_host_keys(renew_payload(), next_keys))
    assert read_installed_keys(member) == next_keys


@LONG
def test_previous_certificate_that_was_put_back_is_the_modified_file(member):
    certificate = member.path(f"{PKI}/apiserver-etcd-client.crt")
    previous = certificate.read_bytes()
    member.expect_exit(0, with_host_keys(renew_payload(), read_next_keys(member)))
    certificate.write_bytes(previous)
    assert read_health_report(member).messages["files"].split("\n")[0].endswith(f"install: {PKI}/{certificate.name}")


@LONG
def test_installed_keys_are_certified_again_after_the_key_directory_was_lost(member):
    current_keys = read_installed_keys(member)
    shutil.rmtree(member.path(KEY_DIR))
    member.expect_exit(0, with_host_keys(renew_payload(), current_keys))
    assert read_installed_keys(member) == current_keys
    assert len(read_key_directory(member)) == 8


@LONG
def test_switch_keeps_the_workstation_keys_and_removes_the_ca_key(host):
    host.ensure_installed(Payload())
    assert not host.path(KEY_DIR).exists()
    workstation_keys, pid = read_installed_keys(host), host.read_stub("etcd-pid")
    host.expect_exit(0, with_host_keys(configure_payload(etcd_argument="--snapshot-count=10000")))
    assert read_installed_keys(host) == workstation_keys
    assert not host.path(f"{PKI}/etcd/ca.key").exists()
    next_keys = read_next_keys(host)
    host.expect_exit(0, with_host_keys(renew_payload("3-renew", after="2-configure"), next_keys))
    assert read_installed_keys(host) == next_keys
    assert host.read_stub("etcd-pid") == pid

    result = host.run(f"{CLUSTER_STATE_DIR}/bundle", "rollback", "--to", "create", "--yes")
    assert result.returncode == 0, result.stderr
    assert read_installed_keys(host) == workstation_keys
    assert not host.path(f"{PKI}/etcd/ca.key").exists()


@LONG
def test_adoption_installs_enrolled_keys_and_a_rollback_restores_the_original_ones(by_hand):
    original_keys = read_installed_keys(by_hand)
    enrolled_keys = enroll(by_hand, with_host_keys(Payload(members=THREE_MEMBERS)))
    adoption = with_host_keys(adopt_payload(), enrolled_keys)
    by_hand.expect_exit(0, adoption)
    assert read_installed_keys(by_hand) == enrolled_keys
    by_hand.expect_exit(0, adoption, "rollback")
    assert read_installed_keys(by_hand) == original_keys


@LONG
@pytest.mark.parametrize("operation", ["add", "replace"])
def test_new_member_starts_with_its_enrolled_keys(host, operation):
    prepare, args, _ = OPERATION_SCENARIOS[operation]
    payload = with_host_keys(prepare(host))
    enrolled_keys = enroll(host, payload)
    host.expect_exit(0, with_host_keys(payload, enrolled_keys), *args)
    assert read_installed_keys(host) == enrolled_keys
    assert len(read_next_keys(host)) == 4


@LONG
def test_bare_host_enrolls_before_it_has_kubelet_and_containerd(host):
    make_bare(host)
    enrollment = with_host_keys(with_binaries(Payload(), carried=False))
    assert "not ready" not in host.install(enrollment, "enroll", env={"USER_PWD": "/media"}).stderr
    enrolled_keys = enroll(host, enrollment)
    host.expect_exit(0, with_host_keys(with_binaries(Payload()), enrolled_keys))
    assert read_installed_keys(host) == enrolled_keys


@LONG
def test_enrollment_does_not_report_the_ports_of_the_running_member(member):
    """enroll.run is built without the store, so it has another cluster token."""
    result = member.install(with_host_keys(Payload(token="enrollment")), "enroll", env={"USER_PWD": "/media"})
    assert (result.returncode, result.stderr) == (0, "")


@LONG
def test_enrollment_reports_failed_checks_and_still_writes_the_file(host):
    host.path("/proc/swaps").write_text("Filename Type Size Used Priority\n/dev/zram0 partition 1 0 100\n")
    result = host.install(with_host_keys(Payload()), "enroll", env={"USER_PWD": "/media"})
    assert result.returncode == 0
    assert "failed   swap" in result.stdout
    assert "not ready" in result.stderr
    assert host.path("/media/infra0.enroll.json").stat().st_mode & 0o777 == 0o644


@LONG
def test_enrollment_fails_clearly_without_host_keys_or_a_writable_directory(host):
    assert "pki.keys: host" in host.expect_exit(2, Payload(), "enroll")
    assert host.execute("/usr/bin/mount", "-o", "remount,ro", "/media").returncode == 0
    result = host.install(with_host_keys(Payload()), "enroll", env={"USER_PWD": "/media"})
    assert (result.returncode, "cannot write /media/infra0.enroll.json" in result.stderr) == (13, True)


@LONG
def test_install_succeeds_without_next_keys_if_openssl_cannot_generate_them(host):
    create, _ = create_with_enrolled_keys(host)
    script = '#!/bin/bash\n[[ $1 != genpkey ]] || { echo "not allowed" >&2; exit 1; }\nexec /usr/bin/openssl "$@"\n'
    host.write("/usr/local/sbin/openssl", script).chmod(0o755)
    assert "not allowed" in host.expect_exit(0, create)
    assert "nextKeys" not in json.loads(host.receipts()[-1].read_text())
    assert len(list(host.path(KEY_DIR).iterdir())) == 4
    assert "not allowed" in host.expect_exit(13, create, "enroll")


@LONG
def test_key_directory_that_others_can_read_is_refused(host):
    create, _ = create_with_enrolled_keys(host)
    host.path(KEY_DIR).chmod(0o755)
    assert KEY_DIR in host.expect_exit(11, create)


def list_kill_points(calls, *markers):
    """Return the numbers of the calls that mention one of ``markers``, and of the call after each."""
    numbers = {number for number, call in enumerate(calls, start=1) if any(marker in call for marker in markers)}
    return sorted((numbers | {number + 1 for number in numbers}) - {len(calls) + 1})


@LONG
def test_killed_enrollment_never_offers_a_key_that_the_host_lacks(host):
    payload, file = with_host_keys(Payload()), host.path("/media/infra0.enroll.json")
    directory = host.unpack(payload, "/run/stopped")
    host.stub_env["USER_PWD"] = "/media"
    calls = host.run_with_fault(directory, "enroll").calls
    first_key_calls = list_kill_points(calls, "/keys")[:8]
    for point in (*first_key_calls, *list_kill_points(calls, ".bundlegen-enroll")):
        saved_keys = read_key_directory(host)
        assert host.run_with_fault(directory, "enroll", at=point).returncode == -9, calls[point - 1]
        assert read_key_directory(host).items() >= saved_keys.items()
        assert len(json.loads(file.read_text())["keys"]) == 4
    host.expect_exit(0, create_with_enrolled_keys(host)[0])


@LONG
def test_killed_renewal_is_resumed_with_next_keys_or_rolled_back(member):
    current_keys, next_keys = read_installed_keys(member), read_next_keys(member)
    directory = member.unpack(with_host_keys(renew_payload(), next_keys), "/run/stopped")
    saved_keys, checkpoint = read_key_directory(member), HostCheckpoint(member)
    calls = member.run_with_fault(directory).calls
    key_calls = list_kill_points(calls, "/keys/.new")
    points = [*list_kill_points(calls, f".peer.key.bundlegen {PKI}/etcd/peer.key"), *key_calls[1:4], key_calls[-1]]
    points.append(list_kill_points(calls, "/generations/0002")[0])
    for number, point in enumerate(points):
        checkpoint.restore(member)
        assert member.run_with_fault(directory, at=point).returncode == -9, calls[point - 1]
        should_resume = number % 2 == 0
        result = member.run(directory, "install" if should_resume else "rollback")
        assert result.returncode == 0, f"{calls[point - 1]}: {result.stderr}"
        assert read_key_directory(member).items() >= saved_keys.items()
        assert read_installed_keys(member) == (next_keys if should_resume else current_keys)
        if should_resume:
            assert len(read_next_keys(member)) == 4
