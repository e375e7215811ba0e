"""The ZIP file for a ticket, the commands that read it, and what may be attached."""

from __future__ import annotations

import json
import shutil
import subprocess
import zipfile
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from tests.support.builds import find_unlock_code, make_spec_data, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.bundle_tampering import set_conf_values
from tests.support.bundle_verification import repack_bundle, rewrite_checksums
from tests.support.etcd_database import make_snapshot

ARCHIVE = "out/prod-create.zip"
TRUST = ("--allowed-signers", "signers", "--signer", "ops")


def build(directory: Path, *options: str, seal: bool = True) -> str:
    spec = make_spec_data(2)
    write_spec(directory, spec | {"pki": {**spec.get("pki", {}), "seal": seal}})
    for name in ("key", "other"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / name], check=True)
    (directory / "signers").write_text(f"ops {(directory / 'key.pub').read_text()}")
    result = run(directory, "build", "--ticket", "CHG1", *options)
    assert result.returncode == 0, result.stderr
    return result.stdout


def read_json(directory: Path, *words: str) -> dict[str, Any]:
    result = run(directory, *words, "--json")
    return {**json.loads(result.stdout), "status": result.returncode}


@pytest.fixture(scope="module")
def template(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("template")
    assert f"Attach {ARCHIVE}\n" in build(directory, "--sign-key", "key")
    return directory


@pytest.fixture
def site(template: Path, tmp_path: Path) -> Path:
    return shutil.copytree(template, tmp_path / "site")


def test_every_command_reads_the_archive_and_its_contents(site: Path) -> None:
    shutil.unpack_archive(site / ARCHIVE, site / "unpacked")
    shutil.make_archive(str(site / "by-hand"), "zip", site / "out/prod", "create")
    shutil.rmtree(site / "pki")
    for path in (ARCHIVE, "unpacked", "by-hand.zip"):
        assert run(site, "verify", path, "--full", *TRUST).returncode == 0
        assert read_json(site, "audit", path)["keyStates"] == {"infra0.run": "sealed", "infra1.run": "sealed"}
        paths = [bundle["path"] for bundle in read_json(site, "inspect", path)["bundles"]]
        assert paths == [f"{path}/infra0.run", f"{path}/infra1.run"]
        assert run(site, "diff", "out/prod/create", path).returncode == 0
    assert run(site, "inspect", ARCHIVE, "--effects").stdout.count("# SHA-256: ") == 1
    assert read_json(site, "inspect", f"{ARCHIVE}/infra1.run")["conf"]["HOST"] == "infra1"
    assert read_json(site, "audit", "out")["attachable"]


def test_archive_is_reproduced_and_goes_with_its_change(site: Path) -> None:
    original = (site / ARCHIVE).read_bytes()
    shutil.rmtree(site / "out")
    run(site, "build", "--ticket", "CHG1", "--sign-key", "key")
    assert (site / ARCHIVE).read_bytes() == original
    run(site, "build", "--ticket", "CHG2", "--sign-key", "key", "--replace")
    assert b"CHG2" in zipfile.ZipFile(site / ARCHIVE).read("change.txt")
    run(site, "build", "--ticket", "CHG2", "--sign-key", "key", "--replace", "--extension", "txt")
    assert [*site.glob("out/*.zip*")] == [site / f"{ARCHIVE}.txt"]
    run(site, "withdraw", "cluster.yaml")
    assert not [*site.glob("out/*.zip*")]


def test_archive_has_only_the_record_if_keys_are_readable(tmp_path: Path) -> None:
    build(tmp_path, "--sign-key", "key", "--extension", "txt", seal=False)
    assert run(tmp_path, "rotate-ca", "cluster.yaml", "--ticket", "CHG2", "--sign-key", "key").returncode == 0
    for archive in (f"{ARCHIVE}.txt", "out/prod-2-rotate-ca.zip"):
        assert not [name for name in zipfile.ZipFile(tmp_path / archive).namelist() if ".run" in name or "/" in name]
        assert read_json(tmp_path, "audit", archive)["attachable"]
    audit = read_json(tmp_path, "audit", "out/prod/2-rotate-ca")
    assert (audit["status"], audit["attachable"], {*audit["keyStates"].values()}) == (0, False, {"readable"})
    assert "control-plane/apiserver-etcd-client.key contains a private key" in audit["obstacles"]
    result = run(tmp_path, "verify", "out/prod/2-rotate-ca")
    assert (result.returncode, "infra0.run contains readable private keys" in result.stdout) == (0, True)
    assert "No secret" not in result.stdout
    shutil.rmtree(tmp_path / "pki")
    assert run(tmp_path, "verify", f"{ARCHIVE}.txt").returncode == 6
    assert "the signature of ops vouches" in run(tmp_path, "verify", f"{ARCHIVE}.txt", *TRUST).stdout


def test_split_archive_is_read_from_its_first_part(tmp_path: Path) -> None:
    build(tmp_path, "--split", "100K", "--extension", "txt")
    parts = sorted((tmp_path / "out").glob("*.zip*"))
    assert max(part.stat().st_size for part in parts) == 100_000
    assert run(tmp_path, "verify", f"{ARCHIVE}.001.txt", "--full").returncode == 0
    assert read_json(tmp_path, "audit", "out")["attachable"]
    (tmp_path / "joined.zip").write_bytes(b"".join(part.read_bytes() for part in parts))
    shutil.unpack_archive(tmp_path / "joined.zip", tmp_path / "unpacked")
    assert run(tmp_path, "verify", "unpacked", "--full").returncode == 0
    parts[1].unlink()
    assert "incomplete or damaged" in run(tmp_path, "verify", f"{ARCHIVE}.001.txt").stdout


def add_link(archive: zipfile.ZipFile) -> None:
    entry = zipfile.ZipInfo("link")
    entry.external_attr = 0o120777 << 16
    archive.writestr(entry, "change.txt")


BAD_ARCHIVES: dict[str, Callable[[zipfile.ZipFile], object]] = {
    "unsafe path": lambda archive: archive.writestr("../outside", "x"),
    "not a regular file": add_link,
    "twice": lambda archive: archive.writestr("./infra0.run", "x"),
    "unusual compression": lambda archive: archive.writestr("x", "x", zipfile.ZIP_BZIP2),
    "when unpacked": lambda archive: archive.writestr("x", bytes(80 << 20), zipfile.ZIP_DEFLATED, 1),
    "too many files": lambda archive: [archive.writestr(f"{number:0250}", "") for number in range(8000)],
    "is not listed": lambda archive: archive.writestr("notes.txt", "x"),
}


@pytest.mark.parametrize("message", BAD_ARCHIVES)
def test_bad_archive_is_refused_with_the_reason(site: Path, message: str) -> None:
    with zipfile.ZipFile(site / ARCHIVE, "a") as archive:
        BAD_ARCHIVES[message](archive)
    result = run(site, "verify", ARCHIVE)
    assert (result.returncode, message in result.stdout) == (6, True), result.stdout + result.stderr


def test_audit_finds_each_secret_next_to_sealed_bundles(site: Path) -> None:
    code = find_unlock_code(site / "pki/prod", "infra0", "create")
    secrets = {
        "an unlock code": f"infra0 {code}\n".encode(),
        "contains an unlock code": code.lower().encode("utf-16"),
        "a private key": (site / "key").read_bytes(),
        "a readable etcd snapshot": make_snapshot("3.5.0"),
        "could not be searched": b"\x1f\x8b\x08\0\0",
    }
    for message, content in secrets.items():
        (site / "out/prod/create/snapshot.sealed").write_bytes(content)
        result = run(site, "audit", "out/prod/create")
        lines = result.stdout.splitlines()
        assert (message in lines[-2], lines[-1]) == (True, "Do NOT attach these files to a ticket.")
        assert result.returncode == 6
        assert code not in "".join(lines)


@pytest.mark.parametrize("command", ["verify", "inspect", "audit"])
def test_other_version_passes_only_with_a_trusted_signature(site: Path, command: str) -> None:
    change = site / "out/prod/create"
    (site / "pki").rename(site / "elsewhere")
    for bundle in change.glob("*.run"):
        bundle.write_bytes(repack_bundle(bundle, set_conf_values(BUNDLEGEN_VERSION="0.99.0")))
    rewrite_checksums(change, site / "elsewhere/prod")
    for key, status in (("other", 6), ("key", 0)):
        (change / "SHA256SUMS.sig").unlink()
        sign = ["ssh-keygen", "-q", "-Y", "sign", "-n", "bundlegen", "-f", site / key, change / "SHA256SUMS"]
        subprocess.run(sign, check=True)
        for path in (change, change / "infra0.run"):
            assert run(site, command, str(path)).returncode == 6
            result = run(site, command, str(path), *TRUST)
            assert (result.returncode, "the signature of ops vouches" in result.stdout) == (status, status == 0)
    assert run(site, command, str(change), "--store-key", "elsewhere/prod/store.pub").returncode == 0
    assert run(site, "verify", str(change), *TRUST, "--full").returncode == 6
    assert run(site, command, str(change), *TRUST, "--pki", "elsewhere").returncode == 6


def test_sealed_snapshot_may_be_attached_but_stays_out_of_the_archive(site: Path) -> None:
    (site / "backup.db").write_bytes(make_snapshot("3.5.0"))
    assert (
        run(
            site, "restore", "cluster.yaml", "--snapshot", "backup.db", "--ticket", "CHG2", "--sign-key", "key"
        ).returncode
        == 0
    )
    assert (site / "out/prod/2-restore/snapshot.sealed").exists()
    archive = "out/prod-2-restore.zip"
    assert not [name for name in zipfile.ZipFile(site / archive).namelist() if name.startswith("snapshot")]
    assert run(site, "verify", archive, "--full").returncode == 0
    assert read_json(site, "audit", "out")["attachable"]


def test_verify_alone_tells_an_approver_the_signer_the_secrets_and_the_checksum(site: Path) -> None:
    shutil.unpack_archive(site / ARCHIVE, site / "unpacked")
    checksum = sha256((site / "unpacked/SHA256SUMS").read_bytes()).hexdigest()
    for path, options, signature in (
        (ARCHIVE, TRUST, "Signed by ops."),
        ("unpacked", (), "Signed by the store with pki/prod/store.pub."),
    ):
        assert run(site, "verify", path, *options).stdout.splitlines() == [
            signature,
            "No secret is readable in these files.",
            f"Checksum of SHA256SUMS, for the approval: {checksum}",
            f"{path}: good",
        ]
    assert run(site / "out", "verify", "../unpacked").stdout.startswith("The signer was not checked.")
    [result] = read_json(site, "verify", ARCHIVE, *TRUST)["results"]
    assert (result["signedBy"], result["attachable"], result["obstacles"]) == ("ops", True, [])
    for name in ("change.txt", "change.html", "CHANGE.md"):
        assert "bundlegen verify FILE.zip" in (site / "unpacked" / name).read_text()


def test_effects_of_an_altered_bundle_start_with_the_failure(site: Path) -> None:
    bundle = site / "out/prod/create/infra1.run"
    bundle.write_bytes(bundle.read_bytes().replace(b"umask 077", b"umask 000", 1))
    result = run(site, "inspect", "out/prod/create", "--effects")
    assert (result.returncode, result.stdout.startswith("# VERIFICATION FAILED: infra1.run: the stub")) == (6, True)


def test_archive_of_a_replacement_has_its_plans_and_effects(site: Path) -> None:
    assert run(site, "replace", "cluster.yaml", "infra1", "--ticket", "CHG2", "--allow-unsigned").returncode == 0
    archive = "out/prod-2-replace.zip"
    assert "does not mean that the old member is back" in (site / "out/prod/2-replace/change-plans.txt").read_text()
    assert "allow a run to:\n#\n" not in run(site, "inspect", archive, "--effects").stdout


def test_bundle_is_extracted_from_an_archive_by_either_path(site: Path) -> None:
    shutil.make_archive(str(site / "by-hand"), "zip", site / "out/prod", "create")
    for number, path in enumerate((ARCHIVE, "by-hand.zip", "by-hand.zip/create")):
        assert run(site, "extract", f"{path}/infra1.run", f"new{number}").returncode == 0
        assert "HOST='infra1'" in (site / f"new{number}/bundle.conf").read_text()
    assert f"{ARCHIVE}/infra0.run" in run(site, "extract", ARCHIVE, "new").stderr


def test_mishandled_attachment_is_reported_with_its_cause_and_remedy(site: Path) -> None:
    change = site / "download/change"
    shutil.unpack_archive(site / ARCHIVE, change)
    shutil.copy(site / ARCHIVE, change)
    (change / "SHA256SUMS.sig").unlink()
    (change / "infra0.run").write_bytes((change / "infra0.run").read_bytes()[:-100])
    (site / "empty.zip").touch()
    (site / "login-page.zip").write_text("<html>")
    for path, messages in {
        "empty.zip": ["is empty", "download it again"],
        "login-page.zip": ["damaged ZIP archive", "download it again"],
        "download": ["bundlegen verify download/change"],
        "download/change": ["is incomplete", "download it again", "move the ZIP file", "omit --allowed-signers"],
    }.items():
        result = run(site, "verify", path, *TRUST)
        assert (result.returncode, [text for text in messages if text not in result.stdout]) == (6, [])
    assert run(site, "audit", "download").stdout.endswith("Do NOT attach these files to a ticket.\n")
