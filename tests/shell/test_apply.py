"""A host that demands a signature: not a byte of a bundle is run before it is known to be signed."""

import os

import pytest

from bundlegen import layout
from tests.support.shell.first_boot import MEMBERS
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, BasePayload, Payload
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
def at(host, stub, keys):
    return SignatureRequiringHost(host, stub, keys)


def test_the_right_one(at):
    at.put_signed_bundle()
    for words in ((), ("preflight",), ("--", "rollback")):
        done = at.apply(*words)
        assert done.returncode == 0, done.stdout + done.stderr
        assert not list(at.host.path("/run").glob("bundlegen-unpack*"))
    assert not at.host.path(PKI).exists()


def test_whose_it_is(at):
    at.put_signed_bundle()
    done = at.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, "--identify", f"{USB_DIR}/infra0.run")
    assert done.returncode == 0
    assert done.stdout.splitlines()[:5] == [
        "kind host", "host infra0", "address 10.0.0.6", "cluster test", "change create",
    ]  # fmt: skip
    assert not at.host.path(CLUSTER_STATE_DIR).exists()


def test_its_stub_is_never_run(at):
    """Signed or not: of a bundle the installer alone is run, and that from memory."""
    place = at.put_signed_bundle()
    add_execution_marker(place)
    sign_directory(at.stick, at.keys)
    at.apply()
    assert not at.host.path(EXECUTION_MARKER).exists()


def signed(at, content):
    (at.stick / layout.CHECKSUMS_FILE).write_bytes(content)
    (at.stick / layout.SIGNATURE_FILE).write_bytes(at.keys.sign(content))


def no_file(path):
    path.unlink()
    path.mkdir()


SPOILT = {
    "another's key": (REFUSED, lambda at, place: sign_directory(at.stick, at.keys, at.keys.other)),
    "another namespace": (REFUSED, lambda at, place: sign_directory(at.stick, at.keys, namespace="file")),
    "no signature": (REFUSED, lambda at, place: (at.stick / layout.SIGNATURE_FILE).unlink()),
    "a folder as signature": (REFUSED, lambda at, place: no_file(at.stick / layout.SIGNATURE_FILE)),
    "no sums": (REFUSED, lambda at, place: (at.stick / layout.CHECKSUMS_FILE).unlink()),
    "altered with its sums": (REFUSED, lambda at, place: (add_execution_marker(place), sums(at, format_checksums([place])))),
    "sums without end": (REFUSED, lambda at, place: os.truncate(at.stick / layout.CHECKSUMS_FILE, 1 << 30)),
    "nonsense that is signed": (
        REFUSED, lambda at, place: signed(at, format_checksums([place]) + b"$(touch /var/lib/it-ran)  x.run\n"),
    ),
    "a name twice": (REFUSED, lambda at, place: signed(at, format_checksums([place]) + b"0" * 64 + b"  infra0.run\n")),
    "signed as what is no bundle": (
        DAMAGED, lambda at, place: signed(at, format_checksums([place]).replace(b"infra0.run", b"CHANGE.md")),
    ),
    "a list that others may write": (REFUSED, lambda at, place: at.host.path(layout.ALLOWED_SIGNERS).chmod(0o666)),
    "no list": (REFUSED, lambda at, place: at.host.path(layout.ALLOWED_SIGNERS).unlink()),
    "altered": (DAMAGED, lambda at, place: add_execution_marker(place)),
    "cut": (DAMAGED, lambda at, place: place.write_bytes(place.read_bytes()[:-1])),
    "empty": (DAMAGED, lambda at, place: place.write_bytes(b"")),
}  # fmt: skip


def sums(at, content):
    (at.stick / layout.CHECKSUMS_FILE).write_bytes(content)


def test_what_is_not_as_demanded(at):
    for case, (code, spoil) in SPOILT.items():
        at.require_signature()
        spoil(at, at.put_signed_bundle())
        at.assert_refused(code, case)


def test_altered_anywhere(at):
    """One bit after every so many bytes."""
    place = at.put_signed_bundle()
    content = place.read_bytes()
    for offset in range(0, len(content), 40 << 10):
        changed = bytearray(content)
        changed[offset] ^= 1
        place.write_bytes(changed)
        done = at.apply()
        assert done.returncode == DAMAGED, offset
    assert not at.host.path(PKI).exists()


def test_swapped_while_it_is_read(at):
    """What is run is what was read, not what the file holds by then."""
    place = at.put_signed_bundle()
    evil = at.stick / "evil"
    evil.write_bytes(place.read_bytes())
    add_execution_marker(evil)
    swap = f'#!/bin/bash\ncp {USB_DIR}/evil {USB_DIR}/infra0.run\nexec /usr/bin/gzip "$@"\n'
    at.host.path("/usr/local/sbin/gzip").write_text(swap)
    at.host.path("/usr/local/sbin/gzip").chmod(0o755)
    assert at.apply().returncode == 0
    assert not at.host.path(EXECUTION_MARKER).exists()
    assert at.apply().returncode == DAMAGED


def test_signed_once_and_old_by_now(at):
    at.host.write("/usr/local/lib/bundlegen/bundle/bundle.conf", "CHANGE_NUMBER='3'\nCHANGE='3-configure'\n")
    at.put_signed_bundle(numbered_payload(at.keys, 2))
    at.assert_refused(REFUSED)


def test_of_another_cluster(at):
    at.put_signed_bundle(numbered_payload(at.keys, 1, CLUSTER="other", STATE_DIR="/var/lib/bundlegen/other"))
    at.assert_refused(REFUSED)


def test_of_another_machine_or_of_none(at):
    for payload in (Payload("infra1", MEMBERS), Payload(conf={"MACHINE_ID": "f" * 32}), BasePayload()):
        at.put_signed_bundle(payload)
        assert at.apply().returncode == WRONG_HOST
    assert not at.host.path(PKI).exists()


def test_wrong_use(at):
    for words in ((), ("--help",), ("",), ("/media/nothing.run",), ("/media",)):
        assert at.host.execute("/bin/bash", "-p", layout.APPLY_COMMAND, *words).returncode == 2, words


@pytest.mark.long("one that demands less is rare")
@pytest.mark.parametrize("operation", ["configure", "renew"])
def test_a_demand_that_is_dropped(operation, at):
    """The next change places neither the program nor the list, and takes those of the one before away; also where the
    `configure` that dropped them was skipped."""
    at.put_signed_bundle()
    assert at.apply().returncode == 0
    later = {"CHANGE": f"2-{operation}", "CHANGE_NUMBER": "2", "OPERATION": operation, "AFTER_CHANGE": "create"}
    at.put_signed_bundle(Payload(conf={**later, "MEMBERS_BEFORE": "infra0=10.0.0.6"}))
    done = at.apply()
    assert done.returncode == 0, done.stdout + done.stderr
    assert not at.host.path(layout.APPLY_COMMAND).exists()
    assert not at.host.path(layout.ALLOWED_SIGNERS).exists()
    back = at.host.execute("/bin/bash", "-p", f"{CLUSTER_STATE_DIR}/bundle/install.sh", "rollback")
    assert back.returncode == 0, back.stderr
    assert at.host.path(layout.ALLOWED_SIGNERS).read_bytes() == at.keys.allowed
