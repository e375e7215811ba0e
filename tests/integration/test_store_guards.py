"""A store's refusals of misplaced certificates, a lost history and unsuitable CAs, without a build."""

from __future__ import annotations

import shutil
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import NEW_CA, CaSelection, RequiredCertificates
from bundlegen.pki.issuance import CertKeyPair, certificate_pem
from bundlegen.spec.model import Cluster
from bundlegen.store import ca_copies, discovery, history_file
from bundlegen.store.entries import HostKeysEntry, StolenKeysEntry
from bundlegen.store.history import History
from bundlegen.store.store import IssuedCertificates, Store, require_pinned_ca_in_store
from bundlegen.store.unlock_codes import ensure_unlock_codes, list_code_files
from tests.support.pki import load_fixture_key, make_external_ca, make_pki_cluster
from tests.support.planned_cluster import PlannedCluster, generate_public_keys

# External test CAs are valid at the actual time.
NOW = datetime.now(UTC)
CLUSTER = make_pki_cluster(1)
FOREIGN_CA = make_external_ca(load_fixture_key("ecdsa"), "etcd-ca", None)


@pytest.fixture
def store(tmp_path: Path) -> Path:
    return tmp_path / "pki/prod"


def issue(store: Path, *cas: str, cluster: Cluster = CLUSTER, **fields: Any) -> IssuedCertificates:
    """Issue the certificates of change 2 with the given CAs, or with the initial CA."""
    with Store.open(store.parent, store.name) as opened:
        opened.load_history()
        return opened.issue_missing(RequiredCertificates(cluster, cas=CaSelection(cas, 2), **fields), NOW)


def write_ca(directory: Path, name: str, ca: CertKeyPair) -> dict[str, str]:
    """Write an external CA, and return its fields in the specification."""
    files = {"certificate": directory / f"{name}.crt", "key": directory / f"{name}.key"}
    for path, content in zip(files.values(), (ca.certificate_pem, ca.key_pem), strict=True):
        path.touch(0o600)
        path.write_bytes(content)
    return {field: str(path) for field, path in files.items()}


def test_cross_certificate_must_certify_the_new_ca_and_come_from_the_trusted_one(store: Path) -> None:
    trusted = issue(store).ca
    signer = issue(store, trusted.fingerprint, NEW_CA).signer
    issue(store, trusted.fingerprint, signer.fingerprint)
    for wrong in (trusted, signer):
        (store / "ca-2/cross.crt").write_bytes(wrong.certificate_pem)
        with pytest.raises(StoreError, match="not a valid cross certificate"):
            issue(store, trusted.fingerprint, signer.fingerprint)


def test_ca_of_an_interrupted_emergency_rotation_gets_its_cross_certificate(store: Path) -> None:
    trusted = issue(store).ca
    signer = issue(store, NEW_CA, cert_generations={"infra0": 1}).signer
    for _ in range(2):
        issued = issue(store, trusted.fingerprint, NEW_CA)
        [cross] = issued.leaves["infra0", "etcd-peer"].chain
        assert (issued.signer, (store / "ca-2/cross.crt").read_bytes()) == (signer, certificate_pem(cross))


def test_pinned_fingerprint_also_applies_after_the_first_change(store: Path) -> None:
    with pytest.raises(StoreError, match="fingerprint requires"):
        issue(store, issue(store).ca.fingerprint, cluster=make_pki_cluster(1, ca={"fingerprint": "5c" * 32}))


def test_certificate_file_may_contain_only_one_certificate_of_its_ca(store: Path) -> None:
    ca = issue(store).ca
    [path] = store.glob("hosts/infra0/etcd-peer-*/tls.crt")
    leaf = path.read_bytes()
    for chain in (FOREIGN_CA.certificate_pem, ca.certificate_pem * 2):
        path.write_bytes(leaf + chain)
        with pytest.raises(StoreError, match="additional certificate"):
            issue(store)


def test_certificate_for_another_key_of_the_host_is_refused(store: Path) -> None:
    previous, current = ({"infra0": generate_public_keys("infra0")} for _ in range(2))
    issue(store, public_keys=previous)
    [source] = store.glob("hosts/infra0/etcd-peer-*/tls.crt")
    issue(store, public_keys=current)
    [target] = {*store.glob("hosts/infra0/etcd-peer-*/tls.crt")} - {source}
    shutil.copy(source, target)
    with pytest.raises(StoreError, match="does not certify the key of infra0"):
        issue(store, public_keys=current)


def test_rotation_never_takes_the_leftover_ca_of_another_attempt(store: Path, tmp_path: Path) -> None:
    trusted = issue(store).ca.fingerprint
    first, second = (
        make_pki_cluster(1, ca=write_ca(tmp_path, name, make_external_ca(load_fixture_key(name), name, None)))
        for name in ("ca", "ecdsa")
    )
    issue(store, trusted, NEW_CA, cluster=first)
    for cluster in (second, CLUSTER):
        with pytest.raises(StoreError, match="ca-2 was created for"):
            issue(store, trusted, NEW_CA, cluster=cluster)


@pytest.mark.parametrize(
    ("key", "name", "message"), [("ecdsa", "other", "same key"), ("ca", "etcd-ca", "same subject")]
)
def test_rotation_refuses_a_ca_that_hosts_would_confuse_with_the_active_one(
    store: Path, tmp_path: Path, key: str, name: str, message: str
) -> None:
    active = write_ca(tmp_path, "active", FOREIGN_CA)
    trusted = issue(store, cluster=make_pki_cluster(1, ca=active)).ca.fingerprint
    new = write_ca(tmp_path, "new", make_external_ca(load_fixture_key(key), name, None))
    with pytest.raises(StoreError, match=message):
        issue(store, trusted, NEW_CA, cluster=make_pki_cluster(1, ca=new | {"previous": active}))


def test_external_ca_never_signs_with_the_key_of_another_ca(store: Path, tmp_path: Path) -> None:
    ca = issue(store, cluster=make_pki_cluster(1, ca=write_ca(tmp_path, "active", FOREIGN_CA))).ca
    ca_copies.save_copy(store, ca)
    other = write_ca(tmp_path, "other", make_external_ca(load_fixture_key("ca"), "etcd-ca", None))
    with pytest.raises(StoreError, match="needs the external CA"):
        issue(store, ca.fingerprint, cluster=make_pki_cluster(1, ca=other))


@pytest.mark.parametrize(
    ("name", "also_lost"), [("changes.jsonl", "hosts"), ("changes.jsonl", "store.json"), ("issued.jsonl", "hosts")]
)
def test_emptied_log_is_never_taken_for_a_new_store(store: Path, tmp_path: Path, name: str, also_lost: str) -> None:
    issue(store)
    (store / name).write_bytes(b"")
    (store / also_lost).rename(tmp_path / also_lost)
    with pytest.raises(StoreError, match=f"{name} is empty"):
        issue(store)


def test_theft_covers_the_earlier_keys_of_its_host_only(store: Path) -> None:
    cluster = PlannedCluster(pki={"keys": "host", "encryptionAlgorithm": "ECDSA-P256"})
    certified = {name: cluster.offer_keys(name) for name in ("infra0", "infra1", "infra2")}
    cluster.build()
    before, other, after = (
        HostKeysEntry(host=name, time=NOW, public_keys=generate_public_keys(name))
        for name in ("infra0", "infra1", "infra0")
    )
    with Store.open(store.parent, store.name) as opened:
        opened.load_history()
        theft = StolenKeysEntry(host="infra0", time=NOW)
        history_file.append_history(store, [*cluster.history.entries, before, other, theft, after])
        history = opened.load_history()
    assert history.stolen_keys == {*certified["infra0"].values(), *before.public_keys.values()}
    assert [offer.after_change for offer in history.key_offers] == [1, 1, 1]


@pytest.mark.parametrize("name", ["hosts", "hosts/infra0"])
def test_directory_of_key_pairs_that_others_can_write_is_refused(store: Path, name: str) -> None:
    issue(store)
    (store / name).chmod(0o777)
    with pytest.raises(StoreError, match="accessible to other users"):
        issue(store)


def test_directory_of_unlock_codes_that_others_can_write_is_refused(store: Path) -> None:
    issue(store)
    ensure_unlock_codes(store, {"infra0": 0})
    (store / "unlock").chmod(0o777)
    for access in (lambda: ensure_unlock_codes(store, {"infra0": 0}), lambda: list_code_files(store)):
        with pytest.raises(StoreError, match="accessible to other users"):
            access()


def test_pin_accepts_the_ca_of_a_store_that_has_no_change_yet(store: Path) -> None:
    require_pinned_ca_in_store(store, make_pki_cluster(1, ca={"fingerprint": issue(store).ca.fingerprint}), History())
    with pytest.raises(StoreError, match="fingerprint"):
        require_pinned_ca_in_store(store, make_pki_cluster(1, ca={"fingerprint": "5c" * 32}), History())


def test_certificate_of_another_host_is_refused(store: Path) -> None:
    cluster = make_pki_cluster(2)
    issue(store, cluster=cluster)
    own, other = sorted(store.glob("hosts/*/etcd-peer-*"))
    shutil.copytree(other, own, dirs_exist_ok=True)
    with pytest.raises(StoreError, match="hosts/infra0"):
        issue(store, cluster=cluster)


def test_rebuild_refuses_a_store_that_has_lost_certificates(store: Path) -> None:
    issue(store)
    shutil.rmtree(store / "hosts/infra0")
    with Store.open(store.parent, store.name) as opened, pytest.raises(StoreError, match="no longer contains"):
        opened.load_issued(RequiredCertificates(CLUSTER), "create", NOW)


def test_feature_is_recorded_once(store: Path) -> None:
    issue(store)
    for _ in range(2):
        history_file.record_encrypted_ca_key(store, history_file.load_history(store))
        assert (store / history_file.HISTORY_FILE).read_text().count("encrypted-ca-key") == 1


@pytest.mark.parametrize(
    ("name", "content", "is_store"),
    [
        ("store.json", "", True),
        ("changes.jsonl", "damaged\n", True),
        ("changes.jsonl", "", False),
        ("notes", "", False),
    ],
)
def test_any_remains_of_a_store_count_as_a_store(tmp_path: Path, name: str, content: str, is_store: bool) -> None:
    (tmp_path / name).touch(0o600)
    (tmp_path / name).write_text(content)
    assert discovery.is_store(tmp_path) is is_store
