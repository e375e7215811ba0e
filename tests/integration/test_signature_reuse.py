"""The recognition of a signing key, and of a signature that a rebuild may keep."""

import subprocess

import pytest

from bundlegen.spec.sections import Trust
from bundlegen.verify.signature import check_signing_key, read_valid_signature, sign_content


@pytest.fixture
def keys(tmp_path):
    paths = [tmp_path / "own", tmp_path / "other"]
    for path in paths:
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    return paths


def test_signature_is_kept_only_if_the_same_key_has_signed_the_same_content(keys, tmp_path):
    own, other = keys
    signature = tmp_path / "signature"
    signature.write_bytes(sign_content(b"content", own))
    assert read_valid_signature(b"content", signature, own) == signature.read_bytes()
    assert read_valid_signature(b"content", signature, other) == b""
    assert read_valid_signature(b"edited", signature, own) == b""


@pytest.mark.parametrize("form", ["private key", "public key", "private key alone"])
def test_untrusted_key_is_recognized_in_any_form(keys, form):
    trust = Trust(signer="ops", signers=(f"ops {keys[0].with_suffix('.pub').read_text().strip()}",))
    for key in keys:
        if form == "private key alone":
            key.with_suffix(".pub").unlink()
    paths = [key.with_suffix(".pub") if form == "public key" else key for key in keys]
    assert [bool(check_signing_key(path, trust)) for path in paths] == [False, True]
