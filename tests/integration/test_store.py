"""Certificate issuance in the PKI store: reuse, reissue reasons, expiry and file permissions."""

from __future__ import annotations

import json
import os
import stat
import subprocess
from datetime import timedelta
from pathlib import Path

import pytest

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import LEAF_SPECS, RequiredCertificates
from bundlegen.store.store import preview_issuance
from tests.support.issuance_log import read_ledger_entries
from tests.support.pki import (
    NOW,
    YEAR,
    assert_is_ca,
    assert_is_leaf,
    issue_missing_certs,
    make_cluster_with_hosts,
    make_pki_cluster,
)


def read_files(directory: Path) -> dict[str, bytes]:
    """Return the content of every file below ``directory``, except the lock file."""
    files = (file for file in sorted(directory.rglob("*")) if file.is_file() and file.name != ".lock")
    return {file.relative_to(directory).as_posix(): file.read_bytes() for file in files}


def test_new_cluster_gets_a_ca_all_leaf_certificates_and_a_token(tmp_path: Path) -> None:
    progress_calls: list[tuple[int, int]] = []
    issued = issue_missing_certs(
        tmp_path / "pki", make_pki_cluster(), progress=lambda done, total: progress_calls.append((done, total))
    )
    ca = issued.ca.certificate
    assert_is_ca(ca)
    assert set(issued.leaves) == {(f"infra{n}", spec.name) for n in range(3) for spec in LEAF_SPECS}
    for (host, name), pair in issued.leaves.items():
        leaf = pair.certificate
        assert_is_leaf(leaf, ca, server=name in ("etcd-server", "etcd-peer"))
        assert host in leaf.subject.rfc4514_string() or "client" in name
    assert len({pair.key_pem for pair in issued.leaves.values()}) == 12
    assert len({pair.certificate.serial_number for pair in issued.leaves.values()}) == 12
    assert issued.issuance_messages[:2] == ("etcd-ca: new", "infra0 etcd-server: new")
    assert len(issued.issuance_messages) == 1 + 3 * 4
    assert issued.warnings == ()
    assert issued.issued_at == {f"infra{n}": NOW for n in range(3)}
    assert issued.token.startswith("prod-")
    assert len(issued.token) == len("prod-") + 16
    assert progress_calls == [(done, 12) for done in range(1, 13)]


def test_issued_certificates_pass_strict_openssl_verification(tmp_path: Path) -> None:
    for algorithm in ("ECDSA-P256", "RSA-2048"):
        root = tmp_path / algorithm
        issue_missing_certs(root, make_pki_cluster(1, version="v1.22.3", encryptionAlgorithm=algorithm))
        ca = root / "prod" / "ca" / "ca.crt"
        leaves = list((root / "prod" / "hosts").rglob("tls.crt"))
        assert len(leaves) == 4
        for leaf in leaves:
            purpose = "sslserver" if leaf.parent.name.startswith(("etcd-server-", "etcd-peer-")) else "sslclient"
            run_openssl(
                "verify",
                "-x509_strict",
                "-purpose",
                purpose,
                "-attime",
                f"{NOW.timestamp():.0f}",
                "-CAfile",
                f"{ca}",
                f"{leaf}",
            )
            public_key = run_openssl("x509", "-in", f"{leaf}", "-noout", "-pubkey")
            assert run_openssl("pkey", "-in", f"{leaf.with_suffix('.key')}", "-pubout") == public_key
            run_openssl("pkey", "-in", f"{leaf.with_suffix('.key')}", "-check", "-noout")
        server = next(leaf for leaf in leaves if leaf.parent.name.startswith("etcd-server-"))
        text = run_openssl("x509", "-in", f"{server}", "-noout", "-text")
        assert "IP Address:0:0:0:0:0:0:0:1" in text
        client = next(leaf for leaf in leaves if leaf.parent.name.startswith("apiserver-"))
        # The default name format differs between OpenSSL versions; RFC 2253 does not.
        subject = run_openssl("x509", "-in", f"{client}", "-noout", "-subject", "-nameopt", "RFC2253")
        assert subject == "subject=CN=kube-apiserver-etcd-client,O=system:masters\n"


def run_openssl(*arguments: str) -> str:
    result = subprocess.run(["openssl", *arguments], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout


def test_second_run_changes_nothing(tmp_path: Path) -> None:
    first = issue_missing_certs(tmp_path / "pki", make_pki_cluster())
    before = read_files(tmp_path)
    second = issue_missing_certs(tmp_path / "pki", make_pki_cluster(), NOW + timedelta(days=40))
    assert (second.ca, second.leaves, second.token, second.issued_at) == (
        first.ca,
        first.leaves,
        first.token,
        first.issued_at,
    )
    assert (second.issuance_messages, second.warnings) == ((), ())
    assert read_files(tmp_path) == before


@pytest.mark.parametrize("umask", [0o000, 0o022, 0o777])
def test_store_is_private_under_any_umask(umask: int, tmp_path: Path) -> None:
    original_umask = os.umask(umask)
    try:
        issue_missing_certs(tmp_path / "deep" / "pki", make_pki_cluster())
        assert os.umask(umask) == umask
    finally:
        os.umask(original_umask)
    paths = list((tmp_path / "deep").rglob("*"))
    assert len(paths) > 30
    for path in paths:
        assert stat.S_IMODE(path.stat().st_mode) == (0o700 if path.is_dir() else 0o600), path


def test_changed_address_reissues_only_certificates_that_contain_it(tmp_path: Path) -> None:
    hosts = [{"name": "infra0", "address": "10.0.0.6"}, {"name": "infra1", "address": "10.0.0.7"}]
    first = issue_missing_certs(tmp_path, make_cluster_with_hosts(*hosts))
    hosts[1]["address"] = "10.0.0.17"
    later = NOW + timedelta(days=2)
    second = issue_missing_certs(tmp_path, make_cluster_with_hosts(*hosts), later)
    reason = "new, SANs differ from the certificate issued 2026-11-22T20:00:00Z: added 10.0.0.17, removed 10.0.0.7"
    assert second.issuance_messages == (f"infra1 etcd-server: {reason}", f"infra1 etcd-peer: {reason}")
    changed = {key for key in first.leaves if first.leaves[key] != second.leaves[key]}
    assert changed == {("infra1", "etcd-server"), ("infra1", "etcd-peer")}
    assert second.issued_at == {"infra0": NOW, "infra1": later}
    hosts[1]["address"] = "10.0.0.7"
    assert issue_missing_certs(tmp_path, make_cluster_with_hosts(*hosts), later).leaves == first.leaves
    assert [entry["reason"] for entry in read_ledger_entries(tmp_path)[-2:]] == [reason, reason]


@pytest.mark.parametrize(
    ("changes", "version", "reason"),
    [
        ({"certificateValidityPeriod": "100h"}, "v1.31.4", "validity period differs from"),
        ({"notBeforeMargin": "10m"}, "v1.31.4", "notBeforeMargin differs from"),
        ({"encryptionAlgorithm": "ECDSA-P384"}, "v1.34.0", "key algorithm differs from"),
        ({}, "v1.28.0", "subject differs from"),
    ],
)
def test_reissue_message_names_the_changed_property(
    changes: dict[str, str], version: str, reason: str, tmp_path: Path
) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1))
    issued = issue_missing_certs(tmp_path, make_pki_cluster(1, version, **changes))
    assert issued.issuance_messages
    assert all(
        reason in message and "the certificate issued 2026-11-22T20:00:00Z" in message
        for message in issued.issuance_messages
    )


def test_changed_ca_settings_warn_and_keep_the_ca(tmp_path: Path) -> None:
    first = issue_missing_certs(tmp_path, make_pki_cluster(1))
    cluster = make_pki_cluster(1, "v1.34.0", encryptionAlgorithm="ECDSA-P384", caCertificateValidityPeriod="99999h")
    second = issue_missing_certs(tmp_path, cluster)
    assert second.ca == first.ca
    assert len(second.warnings) == 2
    assert "ECDSA-P256" in second.warnings[0]
    assert "caCertificateValidityPeriod" in second.warnings[1]


def test_missing_key_pair_is_reissued(tmp_path: Path) -> None:
    first = issue_missing_certs(tmp_path / "pki", make_pki_cluster(1))
    pair = next((tmp_path / "pki" / "prod" / "hosts" / "infra0").glob("etcd-peer-*"))
    pair.rename(tmp_path / "away")
    second = issue_missing_certs(tmp_path / "pki", make_pki_cluster(1))
    assert second.issuance_messages == (
        "infra0 etcd-peer: new, the certificate issued 2026-11-22T20:00:00Z is not in the store",
    )
    assert second.leaves["infra0", "etcd-peer"] != first.leaves["infra0", "etcd-peer"]


def test_expiring_certificates_warn_and_expired_ones_are_refused(tmp_path: Path) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1))
    near_expiry = issue_missing_certs(tmp_path, make_pki_cluster(1), NOW + YEAR - timedelta(days=29))
    assert near_expiry.warnings == (
        "4 certificates expire within 30 days; the earliest is infra0 apiserver-etcd-client on 2027-11-22T20:00:00Z",
    )
    assert issue_missing_certs(tmp_path, make_pki_cluster(1), NOW + YEAR).issuance_messages == ()
    with pytest.raises(StoreError, match="2027-11-22T20:00:00Z") as excinfo:
        issue_missing_certs(tmp_path, make_pki_cluster(1), NOW + YEAR + timedelta(seconds=1))
    assert "bundlegen renew SPEC" in excinfo.value.hint
    with pytest.raises(StoreError):
        issue_missing_certs(tmp_path, make_pki_cluster(1), NOW + 11 * YEAR)


def test_leaf_that_would_outlive_the_ca_is_refused_without_writing(tmp_path: Path) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1, caCertificateValidityPeriod="8760h"))
    before = read_files(tmp_path)
    with pytest.raises(StoreError, match="infra1") as excinfo:
        issue_missing_certs(tmp_path, make_pki_cluster(2, caCertificateValidityPeriod="8760h"), NOW + timedelta(days=1))
    assert "at most 8736h" in excinfo.value.hint
    assert read_files(tmp_path) == before


def test_token_in_spec_overrides_the_generated_token(tmp_path: Path) -> None:
    cluster = make_pki_cluster(1)
    generated_token = issue_missing_certs(tmp_path, cluster).token
    cluster_with_token = cluster.model_copy(
        update={"etcd": cluster.etcd.model_copy(update={"initial_cluster_token": "mine"})}
    )
    assert issue_missing_certs(tmp_path, cluster_with_token).token == "mine"
    assert issue_missing_certs(tmp_path, cluster).token == generated_token


def test_new_generation_issues_new_keys_and_keeps_the_previous_ones(tmp_path: Path) -> None:
    cluster = make_pki_cluster(2)
    first = issue_missing_certs(tmp_path, cluster)
    second = issue_missing_certs(tmp_path, cluster, issues={"infra1": 1})
    assert [message.split(":")[0] for message in second.issuance_messages] == [
        f"infra1 {spec.name}" for spec in LEAF_SPECS
    ]
    assert second.issuance_messages[0].endswith(": renewed")
    for spec in LEAF_SPECS:
        assert second.leaves["infra0", spec.name] == first.leaves["infra0", spec.name]
        assert second.leaves["infra1", spec.name].key_pem != first.leaves["infra1", spec.name].key_pem
    assert issue_missing_certs(tmp_path, cluster).leaves == first.leaves
    assert preview_issuance(tmp_path, RequiredCertificates(cluster, {"infra1": 1}), NOW).issuance_messages == ()
    assert len(preview_issuance(tmp_path, RequiredCertificates(cluster, {"infra1": 2}), NOW).issuance_messages) == len(
        LEAF_SPECS
    )
    generations = [
        json.loads(line).get("issue") for line in (tmp_path / "prod" / "issued.jsonl").read_text().splitlines()
    ]
    assert generations == [None] * 9 + [1] * 4


def test_preview_matches_issuance_and_writes_nothing(tmp_path: Path) -> None:
    root = tmp_path / "pki"
    preview = preview_issuance(root, RequiredCertificates(make_pki_cluster()), NOW)
    assert list(tmp_path.iterdir()) == []
    assert preview.issuance_messages == issue_missing_certs(root, make_pki_cluster()).issuance_messages
    before = read_files(tmp_path)
    preview = preview_issuance(root, RequiredCertificates(make_pki_cluster(4)), NOW)
    assert read_files(tmp_path) == before
    assert [message.split(":")[0] for message in preview.issuance_messages] == [
        f"infra3 {spec.name}" for spec in LEAF_SPECS
    ]
    assert preview.issuance_messages == issue_missing_certs(root, make_pki_cluster(4)).issuance_messages


def test_key_files_are_created_exclusively_with_mode_0600(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    created_files: list[tuple[str, int, int]] = []
    real_open = os.open

    def recording_open(path: str, flags: int, mode: int = 0o777, *, dir_fd: int | None = None) -> int:
        descriptor = real_open(path, flags, mode, dir_fd=dir_fd)
        if flags & os.O_CREAT:
            created_files.append((f"{path}", flags, stat.S_IMODE(os.fstat(descriptor).st_mode)))
        return descriptor

    original_umask = os.umask(0)
    try:
        monkeypatch.setattr(os, "open", recording_open)
        issue_missing_certs(tmp_path / "pki", make_pki_cluster())
    finally:
        monkeypatch.undo()
        os.umask(original_umask)
    assert {mode for _, _, mode in created_files} == {0o600}
    key_flags = [flags for path, flags, _ in created_files if path.endswith(".key")]
    assert len(key_flags) == 13
    assert all(flags & os.O_EXCL for flags in key_flags)
