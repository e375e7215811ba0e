"""Receipts are whole, and each names the one before: what `bundlegen reconcile` checks them by."""

import json
from hashlib import sha256

import pytest

from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, Payload

KEY = f"{PKI}/etcd/server.key"
OUTCOMES = {"install": "installed", "uninstall": "uninstalled"}


def _checked(path):
    """The receipt, once its last line is the digest of all above."""
    text = path.read_text()
    receipt = json.loads(text)
    last = f'  "receiptDigest": "{receipt["receiptDigest"]}"\n}}\n'
    assert text.endswith(last)
    assert sha256(text.removesuffix(last).encode()).hexdigest() == receipt["receiptDigest"]
    return receipt


@pytest.mark.parametrize("clock", ["right", pytest.param("ahead", marks=pytest.mark.long("clocks are mostly right"))])
def test_what_they_hold(host, clock):
    """A receipt of a clock that was ahead has the latest name for long, and only the next one follows it."""
    payload = Payload(mode="kubeadm")
    folder = host.unpack(payload)
    digest = sha256(host.path(f"{folder}/MANIFEST").read_bytes()).hexdigest()
    before = None
    for verb in ("install", "uninstall"):
        known = {*host.receipts()}
        assert host.run(folder, verb).returncode == 0
        (file,) = {*host.receipts()} - known
        assert file.stat().st_mode & 0o7777 == 0o600
        receipt = _checked(file)
        assert receipt["previousReceiptDigest"] == before
        before = sha256(file.read_bytes()).hexdigest()
        if clock == "ahead" and not known:
            file.rename(file.with_name("20990101T000000Z-infra0-install.json"))
        assert (receipt["verb"], receipt["outcome"], receipt["exitCode"]) == (verb, OUTCOMES[verb], 0)
        assert receipt["payloadDigest"] == digest
        assert (receipt["machineId"], receipt["hostname"]) == ("0123456789abcdef0123456789abcdef", "infra0")
        (key,) = (each for each in receipt["changed"] if each["path"] == KEY)
        placed = sha256(payload.files[KEY][1]).hexdigest()
        expected = (None, placed, "0600") if verb == "install" else (placed, None, None)
        assert (key["before"], key["after"], key["mode"]) == expected


@pytest.mark.long("test_rollback.py: an interrupted run of another bundle")
def test_a_run_that_was_killed_at_its_very_end_is_no_other_bundles(host):
    """All was done, but for the receipt and for putting the journal away."""
    host.ensure_installed(Payload())
    host.ensure_installed(configure_payload())
    (last,) = (path for path in host.receipts() if json.loads(path.read_text())["change"] == "2-configure")
    last.unlink()
    host.path(f"{CLUSTER_STATE_DIR}/generations/0002").rename(host.path(f"{CLUSTER_STATE_DIR}/transaction"))
    host.expect_refusal(configure_payload("3-configure"))
    host.expect_exit(0, configure_payload())
    assert {json.loads(path.read_text())["change"] for path in host.receipts()} == {"create", "2-configure"}
