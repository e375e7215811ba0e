"""``bundlegen verify`` and ``bundlegen audit`` on valid and tampered changes."""

from __future__ import annotations

import hashlib
import json
import shutil
import subprocess
import sys
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.bundle import bundle_plan
from bundlegen.bundle.stub import KNOWN_STUBS, make_stub
from bundlegen.change import bundles
from bundlegen.errors import VerificationError
from bundlegen.reader import known_scripts
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.system.clock import now
from tests.support.builds import call_main
from tests.support.bundle_tampering import BundleEdit, combine_edits, plant_file, replace_in_file
from tests.support.bundle_verification import (
    PLAIN_SPEC,
    build_first_change,
    fatal_findings,
    fatal_locations,
    put_entry,
    repack_bundle,
    replace_bundle,
    rewrite_checksums,
)
from tests.support.prerequisites import require_command

PKI = "/etc/kubernetes/pki"


@pytest.fixture(scope="module")
def built_change(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_first_change(tmp_path_factory.mktemp("verify"), PLAIN_SPEC).directory


@pytest.fixture
def change(built_change: Path, tmp_path: Path) -> Path:
    """Return a copy of the change directory that the test may modify."""
    return Path(shutil.copytree(built_change, tmp_path / "change"))


def test_unmodified_change_and_bundles_pass_verification(
    built_change: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert fatal_findings(built_change) == []
    assert all(fatal_findings(path) == [] for path in built_change.glob("*.run"))
    assert call_main(["verify", str(built_change)]) == 0
    assert capsys.readouterr().out.endswith(f"\n{built_change}: good\n")


def test_stub_of_a_built_bundle_is_recognized(built_change: Path) -> None:
    assert known_scripts.check_stub(read_bundle(built_change / "infra0.run")) == ""


def test_stub_of_the_installed_makeself_is_in_known_stubs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bundlegen.bundle.stub.detect_makeself_version", lambda _template: "any")
    stub = make_stub()
    digest = hashlib.sha256(stub.template.encode()).hexdigest()
    assert KNOWN_STUBS.get(digest) == stub.version, f"the generated stub has changed: add {digest} to KNOWN_STUBS"


def copy_from_bundle(path: str, source: str, host: str = "infra0") -> Callable[[Path], BundleEdit]:
    """Return an edit factory that overwrites ``path`` with the file ``source`` from the bundle of ``host``."""
    return lambda change: (
        lambda entries: put_entry(
            entries,
            path,
            read_bundle(change / f"{host}.run").content(source) or b"",
            entries[path].mode if path in entries else 0o600,
        )
    )


def constant_edit(edit: BundleEdit) -> Callable[[Path], BundleEdit]:
    return lambda _: edit


SERVER, PEER, CA = (f"{PKI}/etcd/{name}" for name in ("server", "peer", "ca"))
PKI_EDITS: dict[str, tuple[Callable[[Path], BundleEdit], str]] = {
    "extra key": (copy_from_bundle(f"{PKI}/sa.key", f"{SERVER}.key"), f"{PKI}/sa.key"),
    "the CA's key on another host": (copy_from_bundle(f"{CA}.key", f"{CA}.key"), f"{CA}.key"),
    "another host's certificate": (copy_from_bundle(f"{SERVER}.crt", f"{SERVER}.crt"), f"{SERVER}.crt"),
    "a client's certificate": (copy_from_bundle(f"{SERVER}.crt", f"{PKI}/apiserver-etcd-client.crt"), f"{SERVER}.crt"),
    "another key": (copy_from_bundle(f"{SERVER}.key", f"{PEER}.key"), f"{SERVER}.key"),
    "another CA": (copy_from_bundle(f"{CA}.crt", f"{PEER}.crt"), f"{PEER}.crt"),
    "world-readable key": (
        lambda change: plant_file(
            f"{PEER}.key", read_bundle(change / "infra1.run").content(f"{PEER}.key") or b"", 0o644
        ),
        f"{PEER}.key",
    ),
    "truncated certificate": (
        constant_edit(plant_file(f"{PEER}.crt", b"-----BEGIN CERTIFICATE-----\n")),
        f"{PEER}.crt",
    ),
    "two CAs": (
        lambda change: plant_file(f"{CA}.crt", (read_bundle(change / "infra1.run").content(f"{CA}.crt") or b"") * 2),
        f"{CA}.crt",
    ),
    "private key in the drop-in": (
        constant_edit(plant_file(layout.KUBELET_DROPIN, b"# -----BEGIN EC PRIVATE KEY-----\n")),
        "private key",
    ),
}


@pytest.mark.parametrize("case", PKI_EDITS)
def test_wrong_key_or_certificate_is_reported_despite_updated_checksums(change: Path, case: str) -> None:
    make_edit, expected_text = PKI_EDITS[case]
    replace_bundle(change, "infra1.run", repack_bundle(change / "infra1.run", make_edit(change)))
    assert [
        finding
        for finding in fatal_findings(change)
        if finding.where == "infra1.run" and expected_text in finding.sentence
    ]


def test_certificates_are_rejected_outside_their_validity_period(built_change: Path) -> None:
    assert len(fatal_findings(built_change / "infra0.run", at=now() + timedelta(days=366))) == 4
    assert len(fatal_findings(built_change / "infra0.run", at=now() - timedelta(days=1))) == 5
    assert call_main(["verify", str(built_change), "--at", "2100-01-01"]) == 6
    assert call_main(["verify", str(built_change), "--at", "soon"]) == 2


def test_extra_missing_and_symlinked_files_are_reported(change: Path) -> None:
    (change / "extra.txt").write_text("x")
    assert fatal_locations(change) == {"extra.txt"}
    (change / "extra.txt").unlink()
    (change / "infra2.run").unlink()
    assert fatal_locations(change) == {"infra2.run"}
    (change / "infra1.run").rename(change.parent / "elsewhere")
    (change / "infra1.run").symlink_to("../elsewhere")
    assert fatal_locations(change) == {"infra2.run", "infra1.run"}
    rewrite_checksums(change)
    assert "infra2.run" in fatal_locations(change)
    (change / layout.CHECKSUMS_FILE).unlink()
    assert fatal_findings(change)


def test_swapped_bundles_are_rejected(change: Path) -> None:
    first, second = ((change / name).read_bytes() for name in ("infra0.run", "infra1.run"))
    (change / "infra0.run").write_bytes(second)
    (change / "infra1.run").write_bytes(first)
    assert fatal_locations(change) == {"infra0.run", "infra1.run"}
    rewrite_checksums(change)
    assert fatal_locations(change) >= {"infra0.run", "infra1.run"}


def test_build_writes_no_output_when_verification_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    real_build_entries = bundle_plan.build_pki_entries
    seen_leaves: list = []

    def build_with_shared_keys(cluster, host, leaves, cas):
        """Give every host the keys of the first host."""
        seen_leaves.append(leaves)
        return real_build_entries(cluster, host, seen_leaves[0], cas)

    monkeypatch.setattr(bundles, "build_pki_entries", build_with_shared_keys)
    with pytest.raises(VerificationError, match=r"infra1\.run"):
        build_first_change(tmp_path, PLAIN_SPEC)
    assert [path for path in (tmp_path / "out").rglob("*") if path.is_file()] == []


def test_audit_reports_a_key_that_is_in_two_bundles(
    built_change: Path, change: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call_main(["audit", str(built_change)]) == 0
    capsys.readouterr()
    replace_bundle(
        change, "infra1.run", repack_bundle(change / "infra1.run", copy_from_bundle(f"{CA}.key", f"{CA}.key")(change))
    )
    assert call_main(["audit", str(change), "--json"]) == 6
    report = json.loads(capsys.readouterr().out)
    assert [key["bundles"] for key in report["keys"] if len(key["bundles"]) > 1] == [["infra0.run", "infra1.run"]]
    assert not report["good"]
    assert len(PLAIN_SPEC["hosts"]) == len(report["bundles"])


def test_change_of_another_version_is_still_checked_for_integrity_and_shared_keys(
    change: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bundlegen.verify.check_bundle.__version__", "0.0.1")
    monkeypatch.setattr("bundlegen.store.formats.__version__", "0.0.1")
    assert fatal_findings(change) == []
    edits = (copy_from_bundle(f"{SERVER}.{suffix}", f"{SERVER}.{suffix}")(change) for suffix in ("crt", "key"))
    replace_bundle(change, "infra1.run", repack_bundle(change / "infra1.run", combine_edits(*edits)))
    assert [finding.where for finding in fatal_findings(change)] == ["private keys"]
    (change / "infra0.run").write_bytes((change / "infra0.run").read_bytes() + b"x")
    assert fatal_findings(change)


def test_verify_extract_and_diff_execute_no_subprocess(change: Path, tmp_path: Path) -> None:
    require_command("strace")
    bundle, log = change / "infra0.run", tmp_path / "strace"
    bundle.write_bytes(repack_bundle(bundle, replace_in_file(layout.INSTALLER, b"\n", b"\ntouch /tmp/executed\n")))
    for arguments in (
        ["verify", change],
        ["extract", bundle, tmp_path / "new"],
        ["diff", bundle, change / "infra1.run"],
    ):
        argv = ["strace", "-f", "-qq", "-e", "trace=execve,execveat", "-o", log, sys.executable, "-m", "bundlegen"]
        subprocess.run([*argv, *arguments], capture_output=True, check=False)
        assert len([line for line in log.read_text().splitlines() if "exec" in line and "= 0" in line]) == 1


@pytest.mark.parametrize("is_edited", [False, True])
def test_inspect_vouches_only_for_an_unedited_installer_and_stub(
    change: Path, capsys: pytest.CaptureFixture[str], is_edited: bool
) -> None:
    path = change / "infra0.run"
    if is_edited:
        edit = replace_in_file(layout.INSTALLER, b"set -E", b"set  -E")
        path.write_bytes(repack_bundle(path, edit, lambda stub: stub.replace(b"umask 077", b"umask 000", 1)))
    assert call_main(["inspect", str(path)]) == (6 if is_edited else 0)
    output = capsys.readouterr().out
    assert ["matches bundlegen" in output, "stub: matches" in output] == [not is_edited] * 2
    call_main(["inspect", str(path), "--json"])
    assert f'"stubKnown": {json.dumps(not is_edited)}' in capsys.readouterr().out


def test_audit_table_marks_the_bundle_that_has_the_ca_key(
    built_change: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert call_main(["audit", str(built_change)]) == 0
    (row,) = (line for line in capsys.readouterr().out.splitlines() if "ca.key" in line)
    assert row.split()[-3:] == ["x", "-", "-"]


def test_key_of_another_version_must_match_its_certificate(change: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bundlegen.verify.check_bundle.__version__", "0.0.1")
    monkeypatch.setattr("bundlegen.store.formats.__version__", "0.0.1")
    path = change / "infra1.run"
    edit = copy_from_bundle(f"{PKI}/etcd/peer.key", f"{PKI}/etcd/peer.key")(change)
    replace_bundle(change, path.name, repack_bundle(path, edit))
    assert fatal_locations(path) == {path.name}
