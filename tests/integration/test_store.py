"""The store: what it keeps, what it issues anew and why, and what it looks like on disk."""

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


def tree(folder: Path) -> dict[str, bytes]:
    """Every file below a folder and its content, the lock apart."""
    files = (file for file in sorted(folder.rglob("*")) if file.is_file() and file.name != ".lock")
    return {file.relative_to(folder).as_posix(): file.read_bytes() for file in files}


def test_a_new_cluster_gets_everything(tmp_path: Path) -> None:
    steps: list[tuple[int, int]] = []
    issued = issue_missing_certs(
        tmp_path / "pki", make_pki_cluster(), progress=lambda done, total: steps.append((done, total))
    )
    ca = issued.ca.certificate
    assert_is_ca(ca)
    assert set(issued.leaves) == {(f"infra{n}", spec.name) for n in range(3) for spec in LEAF_SPECS}
    for (host, name), pair in issued.leaves.items():
        leaf = pair.certificate
        assert_is_leaf(leaf, ca, server=name in ("etcd-server", "etcd-peer"))
        assert host in leaf.subject.rfc4514_string() or "client" in name
    assert len({pair.key_pem for pair in issued.leaves.values()}) == 12
    assert len({p.certificate.serial_number for p in issued.leaves.values()}) == 12
    assert issued.issuance_messages[:2] == ("etcd-ca: new", "infra0 etcd-server: new")
    assert len(issued.issuance_messages) == 1 + 3 * 4
    assert issued.warnings == ()
    assert issued.issued_at == {f"infra{n}": NOW for n in range(3)}
    assert issued.token.startswith("prod-")
    assert len(issued.token) == len("prod-") + 16
    assert steps == [(done, 12) for done in range(1, 13)]


def test_openssl_agrees(tmp_path: Path) -> None:
    for algorithm in ("ECDSA-P256", "RSA-2048"):
        root = tmp_path / algorithm
        issue_missing_certs(root, make_pki_cluster(1, version="v1.22.3", encryptionAlgorithm=algorithm))
        ca = root / "prod" / "ca" / "ca.crt"
        leaves = list((root / "prod" / "hosts").rglob("tls.crt"))
        assert len(leaves) == 4
        for leaf in leaves:
            purpose = "sslserver" if leaf.parent.name.startswith(("etcd-server-", "etcd-peer-")) else "sslclient"
            openssl(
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
            public = openssl("x509", "-in", f"{leaf}", "-noout", "-pubkey")
            assert openssl("pkey", "-in", f"{leaf.with_suffix('.key')}", "-pubout") == public
            openssl("pkey", "-in", f"{leaf.with_suffix('.key')}", "-check", "-noout")
        server = next(leaf for leaf in leaves if leaf.parent.name.startswith("etcd-server-"))
        text = openssl("x509", "-in", f"{server}", "-noout", "-text")
        assert "IP Address:0:0:0:0:0:0:0:1" in text
        client = next(leaf for leaf in leaves if leaf.parent.name.startswith("apiserver-"))
        # RFC 2253 is the same in every openssl; its own form is not
        subject = openssl("x509", "-in", f"{client}", "-noout", "-subject", "-nameopt", "RFC2253")
        assert subject == "subject=CN=kube-apiserver-etcd-client,O=system:masters\n"


def openssl(*arguments: str) -> str:
    done = subprocess.run(["openssl", *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_a_second_run_changes_nothing(tmp_path: Path) -> None:
    first = issue_missing_certs(tmp_path / "pki", make_pki_cluster())
    before = tree(tmp_path)
    second = issue_missing_certs(tmp_path / "pki", make_pki_cluster(), NOW + timedelta(days=40))
    assert (second.ca, second.leaves, second.token, second.issued_at) == (
        first.ca,
        first.leaves,
        first.token,
        first.issued_at,
    )
    assert (second.issuance_messages, second.warnings) == ((), ())
    assert tree(tmp_path) == before


@pytest.mark.parametrize("umask", [0o000, 0o022, 0o777])
def test_everything_is_private_whatever_the_umask(umask: int, tmp_path: Path) -> None:
    before = os.umask(umask)
    try:
        issue_missing_certs(tmp_path / "deep" / "pki", make_pki_cluster())
        assert os.umask(umask) == umask
    finally:
        os.umask(before)
    found = list((tmp_path / "deep").rglob("*"))
    assert len(found) > 30
    for path in found:
        assert stat.S_IMODE(path.stat().st_mode) == (0o700 if path.is_dir() else 0o600), path


def test_a_changed_address_issues_only_what_names_it(tmp_path: Path) -> None:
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
    ("changes", "version", "words"),
    [
        ({"certificateValidityPeriod": "100h"}, "v1.31.4", "validity period differs from"),
        ({"notBeforeMargin": "10m"}, "v1.31.4", "notBeforeMargin differs from"),
        ({"encryptionAlgorithm": "ECDSA-P384"}, "v1.34.0", "key algorithm differs from"),
        ({}, "v1.28.0", "subject differs from"),
    ],
)
def test_what_differs_is_said(changes: dict[str, str], version: str, words: str, tmp_path: Path) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1))
    issued = issue_missing_certs(tmp_path, make_pki_cluster(1, version, **changes))
    assert issued.issuance_messages
    assert all(
        words in sentence and "the certificate issued 2026-11-22T20:00:00Z" in sentence for sentence in issued.issuance_messages
    )


def test_the_ca_is_kept_whatever_is_asked(tmp_path: Path) -> None:
    first = issue_missing_certs(tmp_path, make_pki_cluster(1))
    asked = make_pki_cluster(1, "v1.34.0", encryptionAlgorithm="ECDSA-P384", caCertificateValidityPeriod="99999h")
    second = issue_missing_certs(tmp_path, asked)
    assert second.ca == first.ca
    assert len(second.warnings) == 2
    assert "ECDSA-P256" in second.warnings[0]
    assert "caCertificateValidityPeriod" in second.warnings[1]


def test_a_pair_moved_away_is_issued_again(tmp_path: Path) -> None:
    first = issue_missing_certs(tmp_path / "pki", make_pki_cluster(1))
    pair = next((tmp_path / "pki" / "prod" / "hosts" / "infra0").glob("etcd-peer-*"))
    pair.rename(tmp_path / "away")
    second = issue_missing_certs(tmp_path / "pki", make_pki_cluster(1))
    assert second.issuance_messages == (
        "infra0 etcd-peer: new, the certificate issued 2026-11-22T20:00:00Z is not in the store",
    )
    assert second.leaves["infra0", "etcd-peer"] != first.leaves["infra0", "etcd-peer"]


def test_expiry_is_foretold_and_then_refused(tmp_path: Path) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1))
    soon = issue_missing_certs(tmp_path, make_pki_cluster(1), NOW + YEAR - timedelta(days=29))
    assert soon.warnings == (
        "4 certificates expire within 30 days; the earliest is infra0 apiserver-etcd-client on 2027-11-22T20:00:00Z",
    )
    assert issue_missing_certs(tmp_path, make_pki_cluster(1), NOW + YEAR).issuance_messages == ()
    with pytest.raises(StoreError, match="2027-11-22T20:00:00Z") as refused:
        issue_missing_certs(tmp_path, make_pki_cluster(1), NOW + YEAR + timedelta(seconds=1))
    assert "bundlegen renew SPEC" in refused.value.hint
    with pytest.raises(StoreError):
        issue_missing_certs(tmp_path, make_pki_cluster(1), NOW + 11 * YEAR)


def test_a_leaf_beyond_the_cas_end_is_refused_and_leaves_nothing(tmp_path: Path) -> None:
    issue_missing_certs(tmp_path, make_pki_cluster(1, caCertificateValidityPeriod="8760h"))
    before = tree(tmp_path)
    with pytest.raises(StoreError, match="infra1") as refused:
        issue_missing_certs(tmp_path, make_pki_cluster(2, caCertificateValidityPeriod="8760h"), NOW + timedelta(days=1))
    assert "at most 8736h" in refused.value.hint
    assert tree(tmp_path) == before


def test_the_specifications_token_wins(tmp_path: Path) -> None:
    asked = make_pki_cluster(1)
    own = issue_missing_certs(tmp_path, asked).token
    named = asked.model_copy(update={"etcd": asked.etcd.model_copy(update={"initial_cluster_token": "mine"})})
    assert issue_missing_certs(tmp_path, named).token == "mine"
    assert issue_missing_certs(tmp_path, asked).token == own


def test_another_issue_is_another_certificate_and_the_first_one_stays(tmp_path: Path) -> None:
    asked = make_pki_cluster(2)
    first = issue_missing_certs(tmp_path, asked)
    second = issue_missing_certs(tmp_path, asked, issues={"infra1": 1})
    assert [sentence.split(":")[0] for sentence in second.issuance_messages] == [
        f"infra1 {spec.name}" for spec in LEAF_SPECS
    ]
    assert second.issuance_messages[0].endswith(": renewed")
    for spec in LEAF_SPECS:
        assert second.leaves["infra0", spec.name] == first.leaves["infra0", spec.name]
        assert second.leaves["infra1", spec.name].key_pem != first.leaves["infra1", spec.name].key_pem
    assert issue_missing_certs(tmp_path, asked).leaves == first.leaves
    assert preview_issuance(tmp_path, RequiredCertificates(asked, {"infra1": 1}), NOW).issuance_messages == ()
    assert len(preview_issuance(tmp_path, RequiredCertificates(asked, {"infra1": 2}), NOW).issuance_messages) == len(
        LEAF_SPECS
    )
    said = [json.loads(line).get("issue") for line in (tmp_path / "prod" / "issued.jsonl").read_text().splitlines()]
    assert said == [None] * 9 + [1] * 4


def test_survey_says_the_same_and_writes_nothing(tmp_path: Path) -> None:
    root = tmp_path / "pki"
    said = preview_issuance(root, RequiredCertificates(make_pki_cluster()), NOW)
    assert list(tmp_path.iterdir()) == []
    assert said.issuance_messages == issue_missing_certs(root, make_pki_cluster()).issuance_messages
    before = tree(tmp_path)
    said = preview_issuance(root, RequiredCertificates(make_pki_cluster(4)), NOW)
    assert tree(tmp_path) == before
    assert [sentence.split(":")[0] for sentence in said.issuance_messages] == [
        f"infra3 {spec.name}" for spec in LEAF_SPECS
    ]
    assert said.issuance_messages == issue_missing_certs(root, make_pki_cluster(4)).issuance_messages


def test_keys_are_never_made_readable_not_even_for_a_moment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    made: list[tuple[str, int, int]] = []
    real = os.open

    def watched(path: str, flags: int, mode: int = 0o777, *, dir_fd: int | None = None) -> int:
        descriptor = real(path, flags, mode, dir_fd=dir_fd)
        if flags & os.O_CREAT:
            made.append((f"{path}", flags, stat.S_IMODE(os.fstat(descriptor).st_mode)))
        return descriptor

    before = os.umask(0)
    try:
        monkeypatch.setattr(os, "open", watched)
        issue_missing_certs(tmp_path / "pki", make_pki_cluster())
    finally:
        monkeypatch.undo()
        os.umask(before)
    assert {mode for _, _, mode in made} == {0o600}
    keys = [flags for path, flags, _ in made if path.endswith(".key")]
    assert len(keys) == 13
    assert all(flags & os.O_EXCL for flags in keys)
