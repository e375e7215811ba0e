"""Sealed changes: confidentiality of the keys, unlock codes, and installation."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import zlib
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from bundlegen import layout
from bundlegen.errors import StoreError
from bundlegen.pki import sealed_keys
from bundlegen.pki.issuance import key_pem
from bundlegen.reader.bundle_file import read_bundle
from tests.support.builds import (
    STANDALONE_BINARY,
    call_main,
    load_unlock_codes,
    make_spec_data,
    run_cli_in_process,
    write_spec,
)
from tests.support.bundle_tampering import plant_file
from tests.support.bundle_verification import SPEC, build_first_change, fatal_findings, repack_bundle
from tests.support.manual import inline_commands_for

TWO_HOSTS = {"hosts": SPEC["hosts"][:2]}
SERVER_KEY = "/etc/kubernetes/pki/etcd/server.key"


@pytest.fixture(scope="module")
def workdir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build one cluster unsealed and sealed. It uses RSA keys, so that the scan can search for their primes."""
    directory = tmp_path_factory.mktemp("sealed")
    spec = SPEC | TWO_HOSTS | {"pki": {"encryptionAlgorithm": "RSA-2048", "seal": False}}
    build_first_change(directory, spec, "open")
    build_first_change(directory, spec, "sealed", seal=True)
    return directory


def list_secret_encodings(store: Path) -> list[bytes]:
    """Return the store's private keys, their RSA parameters and the unlock codes in every likely encoding."""
    forms = []
    for path in [*store.rglob("tls.key"), *store.rglob("ca.key")]:
        pem = path.read_bytes()
        key = load_pem_private_key(pem, None)
        assert isinstance(key, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey)
        forms += [
            key.private_bytes(Encoding.DER, form, NoEncryption())
            for form in (PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL)
        ]
        forms += [line for line in pem.splitlines()[1:-1] if len(line) > 40]
        assert isinstance(key, rsa.RSAPrivateKey)
        numbers = key.private_numbers()
        for number in (numbers.p, numbers.q, numbers.d, numbers.dmp1, numbers.dmq1, numbers.iqmp):
            size = (number.bit_length() + 7) // 8
            forms += [
                number.to_bytes(size, "big"),
                number.to_bytes(size, "little"),
                f"{number:x}".encode(),
                str(number).encode(),
            ]
    forms += [code.encode() for code in load_unlock_codes(store).values()]
    forms += [code.replace("-", "").encode() for code in load_unlock_codes(store).values()]
    return forms


def read_files_and_gzip_streams(directory: Path) -> dict[str, bytes]:
    """Return every file below ``directory``, plus the decompressed content of each embedded gzip stream."""
    contents = {}
    for path in directory.rglob("*"):
        if path.is_file():
            data = path.read_bytes()
            contents[str(path)] = data
            offset = data.find(b"\x1f\x8b\x08")
            while offset >= 0:
                with suppress(zlib.error):
                    contents[f"{path}@{offset}"] = zlib.decompressobj(31).decompress(data[offset:])
                offset = data.find(b"\x1f\x8b\x08", offset + 1)
    return contents


def test_sealed_change_contains_no_key_material_or_unlock_code(workdir: Path) -> None:
    forms = list_secret_encodings(workdir / "pki/prod")
    scanned = read_files_and_gzip_streams(workdir / "sealed")
    hits = [(name, form[:8]) for name, data in scanned.items() for form in forms if form in data]
    control = {
        name for name, data in read_files_and_gzip_streams(workdir / "open").items() for form in forms if form in data
    }
    print(f"\n{len(forms)} forms of keys searched for in {len(scanned)} files and streams: {len(hits)} found")
    assert hits == []
    assert len(control) == 2, "the scan must find the keys in both unsealed bundles"


def test_verify_inspect_audit_and_diff_need_no_unlock_code(workdir: Path, capsys: pytest.CaptureFixture[str]) -> None:
    change = workdir / "sealed/prod/create"
    assert fatal_findings(change) == []
    assert call_main(["inspect", str(change / "infra0.run"), "--json"]) == 0
    inspection = json.loads(capsys.readouterr().out)
    assert {
        file["keyFingerprint"] for file in inspection["files"] if file["path"].endswith(".key") and file["placed"]
    } == {"sealed"}
    assert call_main(["audit", str(workdir / "sealed")]) == 0
    assert call_main(["diff", str(workdir / "open/prod/create"), str(change)]) == 1


@pytest.mark.parametrize("form", ["plain", "of another algorithm", "of release 0.10"])
def test_verify_rejects_a_file_that_is_not_this_sealed_key(workdir: Path, tmp_path: Path, form: str) -> None:
    other_key = key_pem(ec.derive_private_key(1, ec.SECP256R1()))
    content = {
        "plain": read_bundle(workdir / "open/prod/create/infra0.run").content(SERVER_KEY) or b"",
        "of another algorithm": sealed_keys.seal(other_key, sealed_keys.format_unlock_code(1), SERVER_KEY),
        "of release 0.10": b"Salted__" + bytes(8 + 1680),
    }[form]
    edit = plant_file(layout.sealed_path(SERVER_KEY), content, layout.MODE_SECRET)
    (tmp_path / "infra0.run").write_bytes(repack_bundle(workdir / "sealed/prod/create/infra0.run", edit))
    assert any("is not a valid sealed key" in str(finding) for finding in fatal_findings(tmp_path / "infra0.run"))


@pytest.mark.skipif(bool(STANDALONE_BINARY), reason="it counts the calls in this process")
def test_later_change_seals_only_its_own_keys(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_spec(tmp_path, make_spec_data(1))
    assert run_cli_in_process(tmp_path, "build").returncode == 0
    spy = Mock(wraps=sealed_keys.seal)
    monkeypatch.setattr(sealed_keys, "seal", spy)
    assert run_cli_in_process(tmp_path, "renew").returncode == 0
    assert spy.call_count == len(read_bundle(tmp_path / "out/prod/2-renew/infra0.run").sealed)
    assert "keys sealed" not in (tmp_path / "out/prod/2-renew/CHANGE.md").read_text()


def test_documented_openssl_command_decrypts_a_sealed_key(workdir: Path) -> None:
    bundle = read_bundle(workdir / "sealed/prod/create/infra1.run")
    code = load_unlock_codes(workdir / "pki/prod")["infra1"]
    (documented_command,) = (command for command in inline_commands_for("seal") if " pkcs8 " in command)
    arguments = [*shlex.split(documented_command), "-passin", "stdin", "-in"]
    sealed_file = workdir / "box"
    sealed_file.write_bytes(bundle.content(layout.sealed_path(SERVER_KEY)) or b"")
    decrypted = subprocess.run(
        [*arguments, sealed_file],
        input=f"{sealed_keys.parse_unlock_code(code)}\n".encode(),
        capture_output=True,
        check=True,
    )
    assert decrypted.stdout == read_bundle(workdir / "open/prod/create/infra1.run").content(SERVER_KEY)


def install(
    bundle: Path, root: Path, *arguments: str, typed: str = "", cwd: Path | None = None
) -> subprocess.CompletedProcess[str]:
    """Install into ``root`` without a controlling terminal, with ``typed`` on standard input."""
    root.mkdir(exist_ok=True)
    argv = ["sh", str(bundle), "--", "install", "--root", str(root), *arguments]
    return subprocess.run(
        argv, input=typed, cwd=cwd, capture_output=True, text=True, check=False, start_new_session=True, timeout=120
    )


def read_installed_files(root: Path) -> dict[str, tuple[int, bytes]]:
    """Return the mode and content of each file below ``root``, except the installer's state."""
    files = (path for path in root.rglob("*") if path.is_file() and "var/lib/bundlegen" not in str(path))
    return {str(path.relative_to(root)): (path.stat().st_mode, path.read_bytes()) for path in files}


needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="installing needs root")


def list_leaked_key_dirs() -> set[Path]:
    """Return the directories of unsealed keys whose process has exited. Live ones belong to concurrent tests."""
    directories = {path for directory in ("/dev/shm", "/run") for path in Path(directory).glob("bundlegen-unpack.*")}
    return {path for path in directories if not Path("/proc", re.split("[.-]", path.name)[2]).exists()}


@needs_root
def test_sealed_bundle_installs_the_same_files_as_an_unsealed_one(workdir: Path, tmp_path: Path) -> None:
    before = list_leaked_key_dirs()
    code = load_unlock_codes(workdir / "pki/prod")["infra0"]
    (tmp_path / "code").write_text(f"{code}\n")
    sealed = workdir / "sealed/prod/create/infra0.run"
    assert install(workdir / "open/prod/create/infra0.run", tmp_path / "open").returncode == 0
    from_file = install(sealed, tmp_path / "file", "--unlock-file", "code", cwd=tmp_path)
    assert from_file.returncode == 0, from_file.stderr
    from_stdin = install(sealed, tmp_path / "typed", typed=code.lower().replace("-", " ") + "\n")
    assert from_stdin.returncode == 0, from_stdin.stderr
    assert code not in from_file.stdout + from_file.stderr + from_stdin.stdout + from_stdin.stderr
    assert (
        read_installed_files(tmp_path / "open")
        == read_installed_files(tmp_path / "file")
        == read_installed_files(tmp_path / "typed")
    )
    assert SERVER_KEY[1:] in read_installed_files(tmp_path / "file")
    second_run = install(sealed, tmp_path / "file")
    assert (second_run.returncode, "nothing changed" in second_run.stdout) == (0, True), (
        "reinstalling must not need the code"
    )
    assert list_leaked_key_dirs() <= before


@needs_root
@pytest.mark.parametrize(("typed", "message"), [("", "is required"), ("{infra1}\n", "belongs to another host")])
def test_wrong_or_missing_unlock_code_installs_nothing(workdir: Path, tmp_path: Path, typed: str, message: str) -> None:
    before = list_leaked_key_dirs()
    codes = load_unlock_codes(workdir / "pki/prod")
    result = install(workdir / "sealed/prod/create/infra0.run", tmp_path / "root", typed=typed.format(**codes))
    assert result.returncode == 2
    assert message in result.stderr
    assert "bundlegen unlock-codes prod" in result.stderr
    assert list((tmp_path / "root").rglob("*")) == []
    assert list_leaked_key_dirs() <= before


def test_unlock_codes_go_to_a_new_private_file_and_never_to_a_pipe(
    workdir: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    arguments = ["unlock-codes", "prod", "--pki", str(workdir / "pki")]
    assert call_main(arguments) == 2
    assert call_main([*arguments, "--file", str(tmp_path / "codes")]) == 0
    assert (tmp_path / "codes").stat().st_mode & 0o777 == 0o600
    codes = load_unlock_codes(workdir / "pki/prod")
    assert sorted(codes) == ["infra0", "infra1"]
    assert all(f"{host}  {code}" in (tmp_path / "codes").read_text() for host, code in codes.items())
    assert call_main([*arguments, "--file", str(tmp_path / "codes")]) == 4
    captured = capsys.readouterr()
    assert not any(code in captured.out + captured.err for code in codes.values())
    assert call_main(["unlock-codes", "../prod", "--pki", str(workdir / "pki")]) == 2


def test_unlock_codes_file_keeps_its_format(workdir: Path, tmp_path: Path) -> None:
    """Scripts parse this file: a header, then one line per host with its name and code."""
    assert call_main(["unlock-codes", "prod", "--pki", str(workdir / "pki"), "--file", str(tmp_path / "codes")]) == 0
    text = (tmp_path / "codes").read_bytes().decode("ascii")
    assert re.fullmatch(r"HOST +UNLOCK CODE\n([a-z0-9.-]+ +([0-9A-HJKMNP-TV-Z]{3}-){8}[0-9A-HJKMNP-TV-Z]{3}\n)+", text)
    assert dict(line.split() for line in text.splitlines()[1:]) == load_unlock_codes(workdir / "pki/prod")


def test_missing_damaged_or_insecure_unlock_code_raises_store_error(workdir: Path, tmp_path: Path) -> None:
    build_first_change(tmp_path, SPEC | {"pki": SPEC["pki"] | {"seal": False}})
    assert run_cli_in_process(tmp_path, "unlock-codes", "prod", "--file", "codes").returncode == StoreError.exit_code
    build_first_change(tmp_path, SPEC, "sealed", seal=True)
    (tmp_path / "pki/prod/unlock/infra0").write_text("AAA\n")
    rebuild = run_cli_in_process(tmp_path, "build", "--change", "create")
    assert (rebuild.returncode, "unlock code" in rebuild.stderr) == (StoreError.exit_code, True)
    (tmp_path / "pki/prod/unlock/infra0").chmod(0o644)
    with pytest.raises(StoreError, match="is accessible to other users"):
        load_unlock_codes(tmp_path / "pki/prod")
