"""`bundlegen-apply`, which verifies a bundle's signature before running any part of it."""

import os

import pytest

from bundlegen import layout
from tests.support.shell.first_boot import MEMBERS
from tests.support.shell.members import lose_address
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, POD_MANIFEST, BasePayload, Payload
from tests.support.shell.signature_enforcement import (
    DAMAGED,
    EXECUTION_MARKER,
    REFUSED,
    USB_DIR,
    WRONG_HOST,
    SignatureRequiringHost,
    add_execution_marker,
    numbered_payload,
)
from tests.support.shell.signing import format_checksums, sign_directory


@pytest.fixture
def target(host, stub, keys):
    return SignatureRequiringHost(host, stub, keys)


def test_signed_bundle_runs_and_leaves_no_unpack_directory(target):
    target.put_signed_bundle()
    for args in ((), ("preflight",), ("--", "rollback", "--yes")):
        result = target.apply(*args)
        assert result.returncode == 0, result.stdout + result.stderr
        assert not list(target.host.path("/run").glob("bundlegen-unpack*"))
    assert not target.host.path(PKI).exists()


def test_identify_describes_bundle_without_installing(target):
    target.put_signed_bundle()
    result = target.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, "--identify", f"{USB_DIR}/infra0.run")
    assert result.returncode == 0
    assert result.stdout.splitlines()[:5] == [
        "kind host", "host infra0", "address 10.0.0.6", "cluster test", "change create",
    ]  # fmt: skip
    assert not target.host.path(CLUSTER_STATE_DIR).exists()


def test_extraction_stub_is_not_run_even_if_signed(target):
    bundle = target.put_signed_bundle()
    add_execution_marker(bundle)
    sign_directory(target.stick, target.keys)
    target.apply()
    assert not target.host.path(EXECUTION_MARKER).exists()


def sign_checksums(target, content):
    (target.stick / layout.CHECKSUMS_FILE).write_bytes(content)
    (target.stick / layout.SIGNATURE_FILE).write_bytes(target.keys.sign(content))


def replace_with_directory(path):
    path.unlink()
    path.mkdir()


TAMPERINGS = {
    "untrusted key": (REFUSED, lambda target, bundle: sign_directory(target.stick, target.keys, target.keys.other)),
    "wrong namespace": (REFUSED, lambda target, bundle: sign_directory(target.stick, target.keys, namespace="file")),
    "missing signature": (REFUSED, lambda target, bundle: (target.stick / layout.SIGNATURE_FILE).unlink()),
    "signature is a directory": (
        REFUSED, lambda target, bundle: replace_with_directory(target.stick / layout.SIGNATURE_FILE),
    ),
    "missing checksums": (REFUSED, lambda target, bundle: (target.stick / layout.CHECKSUMS_FILE).unlink()),
    "bundle and checksums modified": (
        REFUSED,
        lambda target, bundle: (add_execution_marker(bundle), write_checksums(target, format_checksums([bundle]))),
    ),
    "oversized checksums": (REFUSED, lambda target, bundle: os.truncate(target.stick / layout.CHECKSUMS_FILE, 1 << 30)),
    "malformed signed checksums": (
        REFUSED,
        lambda target, bundle: sign_checksums(
            target, format_checksums([bundle]) + b"$(touch /var/lib/it-ran)  x.run\n"
        ),
    ),
    "duplicate file name": (
        REFUSED,
        lambda target, bundle: sign_checksums(target, format_checksums([bundle]) + b"0" * 64 + b"  infra0.run\n"),
    ),
    "signed under a non-bundle name": (
        DAMAGED,
        lambda target, bundle: sign_checksums(target, format_checksums([bundle]).replace(b"infra0.run", b"CHANGE.md")),
    ),
    "writable allowed_signers": (REFUSED, lambda target, bundle: target.host.path(layout.ALLOWED_SIGNERS).chmod(0o666)),
    "missing allowed_signers": (REFUSED, lambda target, bundle: target.host.path(layout.ALLOWED_SIGNERS).unlink()),
    "modified bundle": (DAMAGED, lambda target, bundle: add_execution_marker(bundle)),
    "truncated bundle": (DAMAGED, lambda target, bundle: bundle.write_bytes(bundle.read_bytes()[:-1])),
    "empty bundle": (DAMAGED, lambda target, bundle: bundle.write_bytes(b"")),
}  # fmt: skip


def write_checksums(target, content):
    (target.stick / layout.CHECKSUMS_FILE).write_bytes(content)


def test_invalid_signature_or_bundle_is_refused(target):
    for case, (code, tamper) in TAMPERINGS.items():
        target.require_signature()
        tamper(target, target.put_signed_bundle())
        target.assert_refused(code, case)


def test_bit_flip_anywhere_in_bundle_is_detected(target):
    bundle = target.put_signed_bundle()
    content = bundle.read_bytes()
    for offset in range(0, len(content), 40 << 10):
        changed = bytearray(content)
        changed[offset] ^= 1
        bundle.write_bytes(changed)
        result = target.apply()
        assert result.returncode == DAMAGED, offset
    assert not target.host.path(PKI).exists()


def test_bundle_swapped_after_verification_is_not_run(target):
    """The verified bytes are run, whatever the file contains by then."""
    bundle = target.put_signed_bundle()
    evil = target.stick / "evil"
    evil.write_bytes(bundle.read_bytes())
    add_execution_marker(evil)
    swap = f'#!/bin/bash\ncp {USB_DIR}/evil {USB_DIR}/infra0.run\nexec /usr/bin/gzip "$@"\n'
    target.host.path("/usr/local/sbin/gzip").write_text(swap)
    target.host.path("/usr/local/sbin/gzip").chmod(0o755)
    assert target.apply().returncode == 0
    assert not target.host.path(EXECUTION_MARKER).exists()
    assert target.apply().returncode == DAMAGED


@pytest.mark.parametrize("directory", ["/usr/local/lib/bundlegen", CLUSTER_STATE_DIR], ids=["image", "installed"])
def test_signed_bundle_older_than_the_hosts_change_is_refused(target, directory):
    target.host.write(f"{directory}/bundle/bundle.conf", "CHANGE_NUMBER='3'\nCHANGE='3-configure'\n")
    target.put_signed_bundle(numbered_payload(target.keys, 2))
    target.assert_refused(REFUSED)


def test_bundle_of_another_cluster_is_refused(target):
    target.put_signed_bundle(numbered_payload(target.keys, 1, CLUSTER="other", STATE_DIR="/var/lib/bundlegen/other"))
    target.assert_refused(REFUSED)


def test_bundle_for_another_host_and_base_bundle_are_refused(target):
    for payload in (Payload("infra1", MEMBERS), Payload(conf={"MACHINE_ID": "f" * 32}), BasePayload()):
        target.put_signed_bundle(payload)
        assert target.apply().returncode == WRONG_HOST
    assert not target.host.path(PKI).exists()
    target.put_signed_bundle(Payload("infra1", MEMBERS))
    assert "whose bundle is infra0.run" in target.apply().stderr


def test_member_that_lost_its_address_can_only_report_snapshot_and_uninstall(target):
    target.put_signed_bundle()
    assert target.apply().returncode == 0
    lose_address(target.host, "10.0.0.6")
    target.host.write("/var/lib/etcd/member/snap/db", "stub")
    for verb in ("install", "rollback"):
        assert target.apply(verb).returncode == WRONG_HOST, verb
    # Only the real etcd can apply a WAL, so the snapshot gets as far as reading the stub's data.
    snapshot = target.apply("--", "snapshot", "--output", "/root/x.db")
    assert (snapshot.returncode, "/var/lib/etcd/member/snap/db" in snapshot.stderr) == (14, True), snapshot.stderr
    for arguments in (("report",), ("uninstall", "--local")):
        result = target.apply(*arguments)
        assert result.returncode == 0, result.stdout + result.stderr
    assert len(list(target.host.path("/").glob("infra0*.report.txt"))) == 1
    assert not target.host.path(POD_MANIFEST).exists()


def test_invalid_arguments_exit_with_usage_error(target):
    for args in ((), ("--hlep",), ("",), ("/media/nothing.run",), ("install",), ("/dev/null",)):
        assert target.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, *args).returncode == 2, args


@pytest.mark.long("the signature requirement is rarely dropped")
@pytest.mark.parametrize("operation", ["configure", "renew"])
def test_dropping_signature_requirement_removes_verifier_until_rollback(operation, target):
    """The `renew` case covers a host that skipped the `configure` change that dropped the requirement."""
    target.put_signed_bundle()
    assert target.apply().returncode == 0
    next_change = {"CHANGE": f"2-{operation}", "CHANGE_NUMBER": "2", "OPERATION": operation, "AFTER_CHANGE": "create"}
    target.put_signed_bundle(Payload(conf={**next_change, "MEMBERS_BEFORE": "infra0=10.0.0.6"}))
    result = target.apply()
    assert result.returncode == 0, result.stdout + result.stderr
    assert not target.host.path(layout.APPLY_COMMAND).exists()
    assert not target.host.path(layout.ALLOWED_SIGNERS).exists()
    rollback = target.host.execute("/bin/bash", "-p", f"{CLUSTER_STATE_DIR}/bundle/install.sh", "rollback")
    assert rollback.returncode == 0, rollback.stderr
    assert target.host.path(layout.ALLOWED_SIGNERS).read_bytes() == target.keys.allowed


def apply_directory(target, *arguments):
    return target.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, USB_DIR, *arguments)


def put_signed_change(target):
    """Write the bundle of this host, and two that precede it in SHA256SUMS."""
    target.put_signed_bundle(BasePayload(), "base.run")
    other = target.put_signed_bundle(Payload("infra1", MEMBERS), "another.run")
    return other, target.put_signed_bundle()


def test_directory_runs_the_bundle_of_this_host_and_gets_the_receipt(target):
    other, _ = put_signed_change(target)
    add_execution_marker(other)
    assert apply_directory(target, "preflight").returncode == 0
    assert not (target.stick / "receipts").exists()
    result = apply_directory(target)
    assert result.returncode == 0, result.stdout + result.stderr
    assert [file.name.partition("-")[2] for file in target.stick.glob("receipts/*")] == ["infra0-install.json"]
    assert not target.host.path(EXECUTION_MARKER).exists()

    lose_address(target.host, "10.0.0.6")
    assert apply_directory(target).returncode == WRONG_HOST
    assert apply_directory(target, "uninstall", "--local").returncode == 0


def test_directory_without_an_intact_signed_bundle_for_this_host_runs_nothing(target):
    other, own = put_signed_change(target)
    add_execution_marker(own)
    target.assert_refused(DAMAGED, path=USB_DIR)
    own.write_bytes(other.read_bytes())
    assert apply_directory(target).returncode == DAMAGED
    own.unlink()
    result = apply_directory(target)
    assert (result.returncode, "infra0.run" in result.stderr) == (WRONG_HOST, True)
    target.put_signed_bundle()
    sign_directory(target.stick, target.keys, target.keys.other)
    target.assert_refused(REFUSED, path=USB_DIR)


def test_directory_is_refused_on_a_new_machine_with_the_addresses_of_two_members(target):
    target.put_signed_bundle(Payload("infra0", MEMBERS))
    target.host.execute("/bin/sh", "-c", f"ip address add {MEMBERS['infra1']}/24 dev lo")
    result = apply_directory(target, "preflight")
    assert (result.returncode, "infra0 infra1" in result.stderr) == (2, True)


def test_verb_runs_the_installed_copy_unless_another_user_can_modify_that(target):
    def run_verb(*words):
        return target.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, *words)

    assert run_verb("rollback").returncode == REFUSED
    target.put_signed_bundle()
    assert target.apply().returncode == 0
    installer = target.host.path(f"{CLUSTER_STATE_DIR}/bundle/install.sh")
    installer.chmod(0o702)
    assert run_verb("identify").returncode == REFUSED
    installer.chmod(0o700)
    assert run_verb("uninstall", "--local").returncode == 0
    assert not target.host.path(POD_MANIFEST).exists()
