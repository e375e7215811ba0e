"""Tests that building, verifying and ssh-keygen agree on the forms of an allowed signers file."""

from __future__ import annotations

import os
import subprocess
from hashlib import sha256

import pytest

from bundlegen.addresses import InvalidValueError
from bundlegen.errors import ToolError
from bundlegen.spec import signers
from bundlegen.spec.referenced_files import read_allowed_signers
from bundlegen.system.clock import now
from bundlegen.verify import signature
from tests.support.builds import ROOT

SIGNER = "ops@example.net"
CHECKSUM = sha256(b"").hexdigest()
CONTENT = f"{CHECKSUM}  base.run\n".encode()


@pytest.fixture(scope="module")
def signed(tmp_path_factory):
    """Return a directory with a key and a signed SHA256SUMS."""
    directory = tmp_path_factory.mktemp("signed")
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "ops", "-f", directory / "key"], check=True)
    (directory / "base.run").touch()
    (directory / "SHA256SUMS").write_bytes(CONTENT)
    (directory / "SHA256SUMS.sig").write_bytes(signature.sign_content(CONTENT, directory / "key"))
    return directory


def write_signers(path, signed, form):
    path.write_bytes(form.replace(b"KEY", (signed / "key.pub").read_bytes().strip()))
    return path


def is_verified(signed, allowed):
    return signature.check_signature(CONTENT, signed / "SHA256SUMS.sig", allowed, SIGNER) == ""


def is_verified_by_packer(signed, allowed):
    env = {"CHANGE": signed, "FILES": "base.run", "SUMS": CHECKSUM, "ALLOWED_SIGNERS": allowed, "SIGNER": SIGNER}
    script = ROOT / "templates/packer/scripts/check.sh"
    return subprocess.run(["bash", script], env=os.environ | env, capture_output=True, check=False).returncode == 0


@pytest.mark.parametrize(
    "form",
    [
        pytest.param(b"\xef\xbb\xbfops@example.net KEY\r\n", id="byte order mark"),
        pytest.param(b"ops@example.net\xc2\xa0KEY\n", id="no-break space"),
        pytest.param(b"a KEY\n\xef\xbb\xbfops@example.net KEY", id="concatenated files"),
        pytest.param(b'"Ops Team,ops@example.net" KEY\n', id="quoted principals"),
        pytest.param(b'  *@example.net\tNAMESPACES="git,bundlegen"  KEY\n', id="pattern and options"),
        pytest.param("j\u00fcrgen,ops@example.net KEY J\u00fcrgen\u2028x\n".encode(), id="UTF-8"),
        pytest.param(b"# \xfc\nops@example.net KEY J\xfcrgen\n", id="Latin-1"),
        pytest.param(b"bob ssh-future AAAA\nnotes\nops@example.net KEY\n", id="malformed lines of others"),
        pytest.param(b"bob KEY\n" * 1000 + b"ops@example.net KEY\n", id="large file"),
    ],
)
def test_every_reader_accepts_the_form(signed, tmp_path, form):
    allowed = write_signers(tmp_path / "allowed", signed, form)
    assert is_verified(signed, allowed)
    assert is_verified_by_packer(signed, allowed)
    lines = read_allowed_signers(allowed, SIGNER)
    assert len(lines) <= signers.MAX_ENTRIES
    assert tuple(map(signers.validate_signer_line, lines)) == lines
    assert signers.explain_unusable_signer(lines, SIGNER, now()) == ""
    installed = tmp_path / "installed"
    installed.write_text("".join(f"{line}\n" for line in lines), "ascii")
    command = ["ssh-keygen", "-Y", "verify", "-f", installed, "-I", SIGNER, "-n", "bundlegen", "-s", "SHA256SUMS.sig"]
    subprocess.run(command, cwd=signed, input=CONTENT, capture_output=True, check=True)


@pytest.mark.parametrize(
    "form", [b'"*,!ops@example.net" KEY', b"[o]ps@example.net KEY", b"\xef\xbb\xbf#,ops@example.net KEY"]
)
def test_every_reader_rejects_a_file_that_excludes_the_signer(signed, tmp_path, form):
    allowed = write_signers(tmp_path / "allowed", signed, form)
    assert not is_verified(signed, allowed)
    assert not is_verified_by_packer(signed, allowed)
    with pytest.raises(InvalidValueError, match="no entry"):
        read_allowed_signers(allowed, SIGNER)


def test_every_reader_accepts_utf_16(signed, tmp_path):
    allowed = write_signers(tmp_path / "allowed", signed, b"ops@example.net KEY\n")
    lines = read_allowed_signers(allowed, SIGNER)
    allowed.write_text(allowed.read_text(), "utf-16", newline="\r\n")
    assert is_verified(signed, allowed)
    assert is_verified_by_packer(signed, allowed)
    assert read_allowed_signers(allowed, SIGNER) == lines


@pytest.mark.parametrize(
    ("form", "cause"),
    [
        (b"", "is empty"),
        (b"\x1b[32mops@example.net\x1b[0m KEY", "no entry for ops@example.net"),
        (b"KEY", "not a valid allowed signers entry"),
        (b'ops@example.net namespaces="git" KEY', "limited to the namespace git"),
    ],
)
def test_verify_names_the_fault_of_the_file_instead_of_blaming_the_signature(signed, tmp_path, form, cause):
    allowed = write_signers(tmp_path / "allowed", signed, form)
    assert cause in signature.check_signature(CONTENT, signed / "SHA256SUMS.sig", allowed, SIGNER)


@pytest.mark.parametrize("save", [bytes.rstrip, lambda key: b"\xef\xbb\xbf" + key.replace(b"\n", b"\r\n")])
def test_key_from_a_password_manager_signs_only_if_it_is_private(signed, tmp_path, save):
    key = tmp_path / "key"
    key.write_bytes(save((signed / "key").read_bytes()))
    key.chmod(0o600)
    assert signature.sign_content(CONTENT, key) == signature.read_valid_signature(
        CONTENT, signed / "SHA256SUMS.sig", key
    )
    key.chmod(0o644)
    with pytest.raises(ToolError):
        signature.sign_content(CONTENT, key)
