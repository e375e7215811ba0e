"""verify and audit: a good change is good, and each thing that can be wrong with one has a sentence of its own."""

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
from bundlegen.system.clock import now
from bundlegen.verify import known_scripts
from bundlegen.verify.reader import read_bundle
from tests.support.builds import call_main
from tests.support.bundle_tampering import BundleEdit, combine_edits, plant_file, replace_in_file
from tests.support.bundle_verification import (
    SPEC,
    build_first_change,
    fatal_findings,
    fatal_locations,
    put_entry,
    repack_bundle,
    replace_bundle,
    rewrite_checksums,
)

PKI = "/etc/kubernetes/pki"


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_first_change(tmp_path_factory.mktemp("verify")).directory


@pytest.fixture
def change(built: Path, tmp_path: Path) -> Path:
    """A copy to spoil."""
    return Path(shutil.copytree(built, tmp_path / "change"))


def test_a_good_change_is_good(built: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert fatal_findings(built) == []
    assert all(fatal_findings(path) == [] for path in built.glob("*.run"))
    assert call_main(["verify", str(built)]) == 0
    assert capsys.readouterr().out == f"{built}: good\n"


def test_the_stub_is_known_without_makeself(built: Path) -> None:
    assert known_scripts.check_stub(read_bundle(built / "infra0.run")) == ""


def test_the_stub_of_this_makeself_is_in_the_table(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bundlegen.bundle.stub.detect_makeself_version", lambda _template: "any")
    stub = make_stub()
    digest = hashlib.sha256(stub.template.encode()).hexdigest()
    assert KNOWN_STUBS.get(digest) == stub.version, f"stub.py makes another stub now: add {digest} to KNOWN_STUBS"


def another(path: str, of: str, host: str = "infra0") -> Callable[[Path], BundleEdit]:
    """The content of a file of a bundle in the place of another one."""
    return lambda change: (
        lambda entries: put_entry(
            entries,
            path,
            read_bundle(change / f"{host}.run").content(of) or b"",
            entries[path].mode if path in entries else 0o600,
        )
    )


def fixed(how: BundleEdit) -> Callable[[Path], BundleEdit]:
    return lambda _: how


SERVER, PEER, CA = (f"{PKI}/etcd/{name}" for name in ("server", "peer", "ca"))
FAULTS: dict[str, tuple[Callable[[Path], BundleEdit], str]] = {
    "a key more": (another(f"{PKI}/sa.key", f"{SERVER}.key"), f"{PKI}/sa.key"),
    "the CA's key on another host": (another(f"{CA}.key", f"{CA}.key"), f"{CA}.key"),
    "another host's certificate": (another(f"{SERVER}.crt", f"{SERVER}.crt"), f"{SERVER}.crt"),
    "a client's certificate": (another(f"{SERVER}.crt", f"{PKI}/apiserver-etcd-client.crt"), f"{SERVER}.crt"),
    "another key": (another(f"{SERVER}.key", f"{PEER}.key"), f"{SERVER}.key"),
    "another CA": (another(f"{CA}.crt", f"{PEER}.crt"), f"{PEER}.crt"),
    "a key that all can read": (
        lambda change: plant_file(f"{PEER}.key", read_bundle(change / "infra1.run").content(f"{PEER}.key") or b"", 0o644),
        f"{PEER}.key",
    ),
    "half a certificate": (fixed(plant_file(f"{PEER}.crt", b"-----BEGIN CERTIFICATE-----\n")), f"{PEER}.crt"),
    "two CAs": (
        lambda change: plant_file(f"{CA}.crt", (read_bundle(change / "infra1.run").content(f"{CA}.crt") or b"") * 2), f"{CA}.crt"
    ),
    "a key in a text": (fixed(plant_file(layout.KUBELET_DROPIN, b"# -----BEGIN EC PRIVATE KEY-----\n")), "private key"),
}  # fmt: skip


@pytest.mark.parametrize("what", FAULTS)
def test_keys_and_certificates_that_are_not_the_hosts_are_found(change: Path, what: str) -> None:
    """Every sum was made to fit; the file is named."""
    how, named = FAULTS[what]
    replace_bundle(change, "infra1.run", repack_bundle(change / "infra1.run", how(change)))
    assert [each for each in fatal_findings(change) if each.where == "infra1.run" and named in each.sentence]


def test_dates(built: Path) -> None:
    assert len(fatal_findings(built / "infra0.run", at=now() + timedelta(days=366))) == 4
    assert len(fatal_findings(built / "infra0.run", at=now() - timedelta(days=1))) == 5
    assert call_main(["verify", str(built), "--at", "2100-01-01"]) == 6
    assert call_main(["verify", str(built), "--at", "soon"]) == 2


def test_what_lies_about(change: Path) -> None:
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


def test_swapped_bundles(change: Path) -> None:
    first, second = ((change / name).read_bytes() for name in ("infra0.run", "infra1.run"))
    (change / "infra0.run").write_bytes(second)
    (change / "infra1.run").write_bytes(first)
    assert fatal_locations(change) == {"infra0.run", "infra1.run"}
    rewrite_checksums(change)
    assert fatal_locations(change) >= {"infra0.run", "infra1.run"}


def test_build_verifies_before_the_folder_appears(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    real = bundle_plan.build_pki_entries
    first: list = []

    def careless(cluster, host, leaves, cas):
        """Every host gets the first one's keys."""
        first.append(leaves)
        return real(cluster, host, first[0], cas)

    monkeypatch.setattr(bundles, "build_pki_entries", careless)
    with pytest.raises(VerificationError, match=r"infra1\.run"):
        build_first_change(tmp_path)
    assert [path for path in (tmp_path / "out").rglob("*") if path.is_file()] == []


def test_audit(built: Path, change: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert call_main(["audit", str(built)]) == 0
    capsys.readouterr()
    replace_bundle(
        change, "infra1.run", repack_bundle(change / "infra1.run", another(f"{CA}.key", f"{CA}.key")(change))
    )
    assert call_main(["audit", str(change), "--json"]) == 6
    found = json.loads(capsys.readouterr().out)
    assert [each["bundles"] for each in found["keys"] if len(each["bundles"]) > 1] == [["infra0.run", "infra1.run"]]
    assert not found["good"]
    assert len(SPEC["hosts"]) == len(found["bundles"])


def test_a_change_of_another_version_is_for_that_one_to_prove(change: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bundlegen.verify.check_bundle.__version__", "7.0")
    assert fatal_findings(change) == []
    assert call_main(["inspect", str(change / "infra0.run")]) == 0
    pair = (another(f"{SERVER}.{end}", f"{SERVER}.{end}")(change) for end in ("crt", "key"))
    replace_bundle(change, "infra1.run", repack_bundle(change / "infra1.run", combine_edits(*pair)))
    assert [each.where for each in fatal_findings(change)] == ["private keys"]
    (change / "infra0.run").write_bytes((change / "infra0.run").read_bytes() + b"x")
    assert fatal_findings(change)


@pytest.mark.skipif(shutil.which("strace") is None, reason="strace is not installed")
def test_nothing_of_a_bundle_is_executed(change: Path, tmp_path: Path) -> None:
    bundle, log = change / "infra0.run", tmp_path / "strace"
    bundle.write_bytes(repack_bundle(bundle, replace_in_file(layout.INSTALLER, b"\n", b"\ntouch /tmp/executed\n")))
    for words in (["verify", change], ["extract", bundle, tmp_path / "new"], ["diff", bundle, change / "infra1.run"]):
        argv = ["strace", "-f", "-qq", "-e", "trace=execve,execveat", "-o", log, sys.executable, "-m", "bundlegen"]
        subprocess.run([*argv, *words], capture_output=True, check=False)
        assert len([line for line in log.read_text().splitlines() if "exec" in line and "= 0" in line]) == 1
