"""Receipt checksums and chaining, which `bundlegen reconcile` verifies."""

import json
from hashlib import sha256

import pytest

from bundlegen.host_files.documents import find_documents
from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, Payload

KEY = f"{PKI}/etcd/server.key"
OUTCOMES = {"install": "installed", "uninstall": "uninstalled"}


def _load_verified_receipt(path):
    """Load a receipt, asserting that its last field is the checksum of the preceding lines."""
    text = path.read_text()
    receipt = json.loads(text)
    last = f'  "receiptDigest": "{receipt["receiptDigest"]}"\n}}\n'
    assert text.endswith(last)
    assert sha256(text.removesuffix(last).encode()).hexdigest() == receipt["receiptDigest"]
    assert [document.text for document in find_documents(text)] == [text]
    return receipt


@pytest.mark.parametrize("clock", ["right", pytest.param("ahead", marks=pytest.mark.long("clock skew is rare"))])
def test_receipts_describe_the_run_and_form_a_chain(host, clock):
    """A receipt written while the clock was ahead sorts last by name, but the chain must follow the order of runs."""
    payload = Payload(mode="kubeadm")
    directory = host.unpack(payload)
    digest = sha256(host.path(f"{directory}/MANIFEST").read_bytes()).hexdigest()
    previous_digest = None
    for verb in ("install", "uninstall"):
        known = {*host.receipts()}
        assert host.run(directory, verb, env={"SUDO_USER": 'ann "a"'}).returncode == 0
        (file,) = {*host.receipts()} - known
        assert file.stat().st_mode & 0o7777 == 0o600
        receipt = _load_verified_receipt(file)
        assert receipt["previousReceiptDigest"] == previous_digest
        previous_digest = sha256(file.read_bytes()).hexdigest()
        if clock == "ahead" and not known:
            file.rename(file.with_name("20990101T000000Z-infra0-install.json"))
        assert (receipt["verb"], receipt["outcome"], receipt["exitCode"]) == (verb, OUTCOMES[verb], 0)
        assert receipt["payloadDigest"] == digest
        assert (receipt["operator"], receipt.get("health")) == ('ann "a"', "cluster" if verb == "install" else None)
        assert (receipt["machineId"], receipt["hostname"]) == ("0123456789abcdef0123456789abcdef", "infra0")
        (key,) = (entry for entry in receipt["changed"] if entry["path"] == KEY)
        installed_digest = sha256(payload.files[KEY][1]).hexdigest()
        expected = (None, installed_digest, "0600") if verb == "install" else (installed_digest, None, None)
        assert (key["before"], key["after"], key["mode"]) == expected


@pytest.mark.long("test_rollback.py covers an interrupted run of another bundle")
def test_run_killed_before_writing_receipt_blocks_other_bundles_until_resumed(host):
    host.ensure_installed(Payload())
    host.ensure_installed(configure_payload())
    (last,) = (path for path in host.receipts() if json.loads(path.read_text())["change"] == "2-configure")
    last.unlink()
    host.path(f"{CLUSTER_STATE_DIR}/generations/0002").rename(host.path(f"{CLUSTER_STATE_DIR}/transaction"))
    host.expect_refusal(configure_payload("3-configure"))
    host.expect_exit(0, configure_payload())
    assert {json.loads(path.read_text())["change"] for path in host.receipts()} == {"create", "2-configure"}
