"""Detection of forgeries in a change after the first one, which is round 1 of a CA rotation here."""

from __future__ import annotations

import hashlib
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.bundle import pieces
from bundlegen.errors import VerificationError
from bundlegen.pki.issuance import certificate_pem
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.reader.change_files import load_change_files
from bundlegen.record.builder import render_checksums
from bundlegen.verify.check_bundle import check_bundle_contents
from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.bundle_tampering import BundleEdit, replace_in_file, set_conf_values
from tests.support.bundle_verification import Entries, fatal_messages, repack_bundle
from tests.support.cli import run_bundlegen
from tests.support.pki import load_fixture_key, make_external_ca

PEER_CERTIFICATE = layout.pki_path("etcd/peer.crt")
FOREIGN_CA = certificate_pem(make_external_ca(load_fixture_key("ecdsa"), "etcd-ca", None).certificate)


@pytest.fixture(scope="module")
def rotation(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("rotation")
    write_spec(directory, make_spec_data(2, pki={"encryptionAlgorithm": "ECDSA-P256", "seal": False}))
    build_cluster_in_process(directory)
    run_bundlegen(directory, "rotate-ca", "cluster.yaml")
    return directory / "out/prod/2-rotate-ca"


def forge_bundle(rotation: Path, directory: Path, edit: BundleEdit) -> Path:
    forged = directory / "infra1.run"
    forged.write_bytes(repack_bundle(rotation / forged.name, edit))
    return forged


def list_faults(bundle: Path) -> str:
    return "\n".join(check_bundle_contents(read_bundle(bundle)).faults)


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"REMOVES": "infra0"}, "REMOVES='infra0' is not valid"),
        ({"REPLACED": "infra1"}, "REPLACED='infra1' is not valid"),
        ({"CA_ROUND": ""}, "CA_ROUND='' is not valid"),
        ({"SNAPSHOT_SHA256": "a" * 64}, "SNAPSHOT_SHA256="),
        ({"MOVES_IN": "yes"}, "MOVES_IN='yes' is not valid"),
        ({"AFTER_CHANGE": ""}, "chronological order"),
        ({"MEMBERS_BEFORE": "infra1=10.0.0.7"}, "cannot change the members"),
        ({"INITIAL_CLUSTER": "infra0=https://10.0.0.6:2380"}, "does not include this host"),
    ],
)
def test_setting_that_contradicts_the_operation_is_reported(
    rotation: Path, tmp_path: Path, values: dict[str, str], message: str
) -> None:
    """The rest of the bundle is reconstructed from these settings, so no comparison can reveal them."""
    assert message in list_faults(forge_bundle(rotation, tmp_path, set_conf_values(**values)))


def test_certificate_must_be_followed_by_exactly_the_cross_certificate(rotation: Path, tmp_path: Path) -> None:
    cross = (rotation.parents[2] / "pki/prod/ca-2/cross.crt").read_bytes()
    for chain, message in ((b"", "lacks the cross"), (FOREIGN_CA, "does not chain"), (cross * 2, "does not chain")):
        assert message in list_faults(forge_bundle(rotation, tmp_path, replace_in_file(PEER_CERTIFICATE, cross, chain)))


def test_payload_must_have_exactly_the_files_of_its_manifest(
    rotation: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def set_content(content: bytes | None) -> BundleEdit:
        def apply(entries: Entries) -> None:
            entries[layout.HEALTH_COMMAND] = replace(entries[layout.HEALTH_COMMAND], content=content)

        return apply

    for content, message in ((b"id\n", "does not match its checksum in MANIFEST"), (None, "missing from the payload")):
        with pytest.raises(VerificationError, match=message):
            read_bundle(forge_bundle(rotation, tmp_path, set_content(content)))

    render_manifest = pieces.render_manifest
    for edit_list, message in (
        (lambda files: files[1:], "is not listed in MANIFEST"),
        (lambda files: [files[0], *files], "lists a file twice"),
        (lambda files: [replace(files[0], destination="/../a"), *files[1:]], "invalid line"),
    ):
        monkeypatch.setattr(pieces, "render_manifest", lambda files, edit=edit_list: render_manifest(edit(files)))
        with pytest.raises(VerificationError, match=message):
            read_bundle(forge_bundle(rotation, tmp_path, lambda _entries: None))


def test_appended_data_is_refused(rotation: Path, tmp_path: Path) -> None:
    (tmp_path / "infra1.run").write_bytes((rotation / "infra1.run").read_bytes() + b"x")
    with pytest.raises(VerificationError, match="its size is"):
        read_bundle(tmp_path / "infra1.run")


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("ca.crt", "does not match the list of active CAs"),
        ("apiserver-etcd-client.crt", "differs from the file in the bundle"),
        ("apiserver-etcd-client.key", "differs from the file in the bundle"),
    ],
)
def test_files_for_api_servers_must_match_the_bundles(rotation: Path, tmp_path: Path, name: str, message: str) -> None:
    change = Path(shutil.copytree(rotation, tmp_path / rotation.name))
    path = f"{layout.CONTROL_PLANE_DIR}/{name}"
    content = (change / path).read_bytes() + FOREIGN_CA
    (change / path).write_bytes(content)
    checksums = {**load_change_files(change).checksums, path: hashlib.sha256(content).hexdigest()}
    (change / layout.CHECKSUMS_FILE).write_bytes(render_checksums(checksums))
    assert any(path in finding and message in finding for finding in fatal_messages(change))


def test_single_bundle_must_be_listed_and_have_the_required_signature(rotation: Path, tmp_path: Path) -> None:
    bundle, allowed = Path(shutil.copy(rotation / "infra1.run", tmp_path)), tmp_path / "allowed_signers"
    allowed.touch()
    assert fatal_messages(bundle) == []
    assert any(layout.CHECKSUMS_FILE in finding for finding in fatal_messages(bundle, allowed=allowed, signer="ops"))
    line = f"{'a' * 64}  infra0.run\n"
    for content, message in ((line, "is not listed"), (line * 2, "invalid line"), (f"{'a' * 64}  ../a\n", "invalid")):
        (tmp_path / layout.CHECKSUMS_FILE).write_text(content)
        [finding] = fatal_messages(bundle)
        assert message in finding
