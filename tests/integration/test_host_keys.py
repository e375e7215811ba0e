"""Builds for clusters with ``pki.keys: host``: which keys each operation certifies, and that no secret is written."""

from __future__ import annotations

import json
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import patch

import pytest

from bundlegen.pki.entropy import generate_key
from bundlegen.pki.validation import parse_private_key
from bundlegen.store.formats import HISTORY_FORMAT
from tests.support import company_pki, enrollment
from tests.support.builds import make_spec_data, read_installed_file, read_tree
from tests.support.bundle_tampering import BundleEdit, plant_file, replace_in_file
from tests.support.bundle_verification import repack_bundle
from tests.support.enrolled_cluster import HOST_KEYS, MEMBERS, EnrolledCluster, create_cluster
from tests.support.pki import make_external_ca

SLOW = pytest.mark.long("the tests of create, renew and replace cover the selection of keys")
SNAPSHOT = ("--snapshot", "sha256:" + "a" * 64)
CONTROL_PLANE = {"controlPlane": {"hosts": [{"name": "cp0", "address": "10.0.0.21"}]}}


@pytest.fixture(scope="module")
def created(tmp_path_factory: pytest.TempPathFactory) -> EnrolledCluster:
    return create_cluster(tmp_path_factory.mktemp("host-keys"))


@pytest.fixture
def cluster(created: EnrolledCluster, tmp_path: Path) -> EnrolledCluster:
    return created.copy(tmp_path / "here")


def get_first_change(cluster: EnrolledCluster) -> Path:
    return cluster.directory / "out/prod/create"


def list_certified(cluster: EnrolledCluster, change: Path) -> list[int]:
    return [cluster.find_certified(change, host) for host in MEMBERS]


def test_first_change_certifies_enrolled_keys_and_holds_no_secret(created: EnrolledCluster) -> None:
    change = get_first_change(created)
    assert list_certified(created, change) == [0, 0, 0]
    with_keys = [name for name, data in read_tree(created.directory).items() if b"PRIVATE KEY-----" in data]
    assert [Path(name).parent.as_posix() for name in with_keys] == ["pki/prod/ca", "pki/prod/signing"]
    record = json.loads((change / "change.json").read_text())
    fingerprints = [enrollment.fingerprint_keys(created.generated[host][0]) for host in MEMBERS]
    assert [host["keyFingerprint"] for host in record["hosts"]] == fingerprints
    assert (record["keyOrigin"], record["caKeyHost"]) == ("host", None)
    assert "contain no secrets" in " ".join((change / "change.txt").read_text().split())
    assert created.run("verify", "cluster.yaml").stderr == ""
    assert fingerprints[0] in created.run("inspect", str(change / "infra0.run")).stdout
    audit = json.loads(created.run("audit", "out", "--json").stdout)
    assert (audit["keys"], audit["withoutSecrets"]) == ([], [f"prod/create/{host}.run" for host in MEMBERS])


@pytest.mark.parametrize(
    "edit",
    [
        plant_file("/etc/kubernetes/pki/etcd/peer.key", b"secret", 0o600),
        replace_in_file("/etc/kubernetes/kubeadmcfg.yaml", b"apiVersion", b"# c2VjcmV0\napiVersion"),
        replace_in_file("/etc/kubernetes/pki/etcd/peer.crt", b"-----BEGIN", b"c2VjcmV0\n-----BEGIN"),
    ],
    ids=["key file", "in a configuration file", "in a certificate file"],
)
def test_audit_fails_if_a_bundle_has_additional_data(cluster: EnrolledCluster, edit: BundleEdit) -> None:
    bundle = get_first_change(cluster) / "infra1.run"
    bundle.write_bytes(repack_bundle(bundle, edit))
    audit = json.loads(cluster.run("audit", "out/prod/create", "--json", expect=6).stdout)
    assert audit["withoutSecrets"] == ["infra0.run", "infra2.run"]


def test_enrolled_keys_are_in_format_3_and_rebuild_is_identical(cluster: EnrolledCluster) -> None:
    lines = (cluster.directory / "pki/prod/changes.jsonl").read_text().splitlines()
    assert [json.loads(line)["format"] for line in lines] == [HISTORY_FORMAT] * 5
    change = get_first_change(cluster)
    original = read_tree(change)
    cluster.install(change, "infra0")
    shutil.rmtree(change)
    assert "private keys" not in cluster.run("build", "cluster.yaml").stdout
    assert read_tree(change) == original


def test_renew_uses_next_keys_and_otherwise_certifies_current_keys_again(cluster: EnrolledCluster) -> None:
    cluster.install(get_first_change(cluster), "infra0", "infra1")
    status = json.loads(cluster.run("status", "--json").stdout)["clusters"][0]["hosts"]
    expected = [enrollment.fingerprint_keys(cluster.generated[host][1]) for host in MEMBERS[:2]]
    assert [host["nextKeyFingerprint"] for host in status] == [*expected, None]
    change, warnings = cluster.build("renew")
    assert list_certified(cluster, change) == [1, 1, 0]
    assert "certifies the current keys of infra2 again" in warnings

    cluster.install(get_first_change(cluster), "infra2")
    assert list_certified(cluster, cluster.build("renew")[0]) == [1, 1, 0]
    assert cluster.build("renew", "--replace")[0] == change
    assert list_certified(cluster, change) == [1, 1, 1]
    cluster.run("verify", "cluster.yaml")


def test_replace_and_add_need_a_new_enrollment(cluster: EnrolledCluster) -> None:
    cluster.install(get_first_change(cluster), *MEMBERS)
    assert "bundlegen enroll cluster.yaml" in cluster.run("replace", "cluster.yaml", "infra1", expect=4).stderr
    cluster.enroll("infra1")
    change, _ = cluster.build("replace", "infra1")
    assert cluster.find_certified(change, "infra1") == 2
    cluster.write_spec(4)
    assert "infra3" in cluster.run("plan", "cluster.yaml", expect=4).stderr
    cluster.enroll("infra3")
    assert cluster.find_certified(cluster.build()[0], "infra3") == 0


def test_seal_and_ca_key_host_are_refused(cluster: EnrolledCluster) -> None:
    cluster.run("renew", "cluster.yaml", "--seal", expect=2)
    cluster.write_spec(name="new", pki={**HOST_KEYS, "caKeyHost": "infra0"})
    assert "pki.caKeyHost" in cluster.run("plan", "cluster.yaml", expect=3).stderr


@SLOW
def test_replace_option_certifies_keys_of_a_host_that_enrolled_again(cluster: EnrolledCluster) -> None:
    cluster.enroll("infra2")
    change, warnings = cluster.build()
    assert "infra2" in warnings
    untouched = (change / "infra0.run").read_bytes()
    assert cluster.build("build", "--replace") == (change, "")
    assert list_certified(cluster, change) == [0, 0, 1]
    assert (change / "infra0.run").read_bytes() == untouched


@SLOW
def test_configure_keeps_the_keys_and_removed_host_must_enroll_again(cluster: EnrolledCluster) -> None:
    cluster.install(get_first_change(cluster), *MEMBERS)
    cluster.write_spec(pki={**HOST_KEYS, "certificateValidityPeriod": "4000h"})
    assert list_certified(cluster, cluster.build()[0]) == [0, 0, 0]
    cluster.write_spec(2, pki={**HOST_KEYS, "certificateValidityPeriod": "4000h"})
    change, _ = cluster.build()
    cluster.run("verify", "cluster.yaml")
    assert cluster.find_certified(change, "infra2") == 0
    enrollment.write_receipt(cluster.directory / "left.json", change, "infra2")
    cluster.run("reconcile", str(change), "left.json", "--pki", "pki", expect=6)
    cluster.write_spec(pki={**HOST_KEYS, "certificateValidityPeriod": "4000h"})
    cluster.run("enroll", "cluster.yaml", "drive/infra2.enroll.json", expect=6)
    assert "still have to enroll: infra2" in cluster.run("enroll", "cluster.yaml", "drive").stdout
    assert "infra2" in cluster.run("build", "cluster.yaml", expect=4).stderr


@SLOW
def test_ca_rotation_uses_next_keys_in_round_1_only(cluster: EnrolledCluster) -> None:
    cluster.install(get_first_change(cluster), *MEMBERS)
    first, _ = cluster.build("rotate-ca")
    assert list_certified(cluster, first) == [1, 1, 1]
    assert sorted(path.name for path in (first / "control-plane").iterdir()) == ["apiserver-etcd-client.crt", "ca.crt"]
    cluster.install(first, *MEMBERS)
    second, warnings = cluster.build("rotate-ca")
    assert (list_certified(cluster, second), warnings) == ([1, 1, 1], "")
    cluster.install(second, *MEMBERS)
    assert list_certified(cluster, cluster.build("rotate-ca", "--now")[0]) == [3, 3, 3]
    cluster.run("verify", *map(str, sorted((cluster.directory / "out/prod").iterdir())))


@SLOW
def test_restore_uses_an_enrollment_only_where_there_is_one(cluster: EnrolledCluster) -> None:
    cluster.enroll("infra0")
    change, warnings = cluster.build("restore", *SNAPSHOT)
    assert list_certified(cluster, change) == [1, 0, 0]
    assert "infra1, infra2" in warnings
    cluster.run("status")


@SLOW
def test_control_plane_enrolls_and_renews(cluster: EnrolledCluster) -> None:
    cluster.write_spec(**CONTROL_PLANE)
    cluster.run("build", "cluster.yaml", expect=4)
    cluster.enroll("cp0")
    change, _ = cluster.build()
    cluster.install(change, "cp0")
    assert cluster.find_certified(cluster.build("renew", "cp0")[0], "cp0") == 1
    cluster.run("verify", "cluster.yaml")


@SLOW
def test_new_algorithm_needs_an_enrollment_of_every_host(cluster: EnrolledCluster) -> None:
    cluster.write_spec(pki={**HOST_KEYS, "encryptionAlgorithm": "ECDSA-P384"})
    assert "ECDSA-P384" in cluster.run("build", "cluster.yaml", expect=4).stderr
    cluster.enroll(*MEMBERS, algorithm="ECDSA-P384")
    assert list_certified(cluster, cluster.build()[0]) == [1, 1, 1]


@SLOW
def test_withdrawn_renewal_leaves_the_next_keys_available(cluster: EnrolledCluster) -> None:
    cluster.install(get_first_change(cluster), *MEMBERS)
    cluster.build("renew")
    cluster.run("withdraw", "cluster.yaml")
    change, warnings = cluster.build("renew")
    assert (change.name, list_certified(cluster, change), warnings) == ("3-renew", [1, 1, 1], "")


@SLOW
def test_adopt_certifies_enrolled_keys(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    ca = make_external_ca(generate_key("ECDSA-P256"), "etcd-ca", None)
    (tmp_path / "ca.crt").write_bytes(ca.certificate_pem)
    (tmp_path / "ca.key").write_bytes(ca.key_pem)
    (tmp_path / "ca.key").chmod(0o600)
    cluster.write_spec(pki={**HOST_KEYS, "ca": {"certificate": "ca.crt", "key": "ca.key"}})
    cluster.enroll(*MEMBERS)
    assert list_certified(cluster, cluster.build("adopt")[0]) == [0, 0, 0]


@SLOW
def test_encrypted_intermediate_ca_and_profile_need_the_passphrase_only_to_build(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    ca = company_pki.write_pkcs12(tmp_path / "ca.pfx", company_pki.make_ca("etcd CA", company_pki.ROOT_CA))
    company_pki.write_private_file(tmp_path / "passphrase", company_pki.PASSPHRASE.encode())
    cluster.write_spec(pki={**HOST_KEYS, "ca": ca}, profile="cis")
    cluster.run("enroll", "cluster.yaml")
    cluster.enroll(*MEMBERS)
    change, _ = cluster.build("build", "--ca-passphrase-file", "passphrase")
    cluster.install(change, *MEMBERS)
    cluster.enroll("infra2")
    assert list_certified(cluster, cluster.build("renew", "--ca-passphrase-file", "passphrase")[0]) == [1, 1, 2]
    keys = [Path(name) for name, data in read_tree(tmp_path).items() if b"PRIVATE KEY-----" in data]
    assert [key.parent for key in keys] == [Path("pki/prod/signing")]
    cluster.run("audit", "out")


@SLOW
def test_plan_and_verify_work_with_only_the_history(cluster: EnrolledCluster) -> None:
    cluster.install(get_first_change(cluster), *MEMBERS)
    for name in ("ca", "hosts"):
        shutil.rmtree(cluster.directory / "pki/prod" / name)
    for name in ("store.json", "issued.jsonl"):
        (cluster.directory / "pki/prod" / name).unlink()
    cluster.run("verify", "cluster.yaml")
    cluster.write_spec(etcd={"extraArgs": {"heartbeat-interval": "200"}})
    assert json.loads(cluster.run("plan", "cluster.yaml", "--json").stdout)["change"] == "2-configure"


@SLOW
def test_renew_after_expiry_needs_no_receipt(cluster: EnrolledCluster) -> None:
    with patch("bundlegen.system.clock.now", return_value=datetime.now(UTC) + timedelta(days=730)):
        cluster.run("verify", "cluster.yaml", expect=6)
        change, warnings = cluster.build("renew")
        cluster.run("verify", "cluster.yaml")
    assert list_certified(cluster, change) == [0, 0, 0]
    assert "current keys of infra0, infra1, infra2 again" in warnings


def test_existing_cluster_switches_without_an_enrollment_and_back(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec(1, pki=make_spec_data()["pki"] | {"caKeyHost": "infra0"})
    first, _ = cluster.build()
    paths = ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client")
    pems = [read_installed_file(first, "infra0", f"/etc/kubernetes/pki/{path}.key") for path in paths]
    keys = [parse_private_key(pem or b"") for pem in pems]
    cluster.generated["infra0"] = [dict(zip(enrollment.MEMBER_KEYS, keys, strict=True))]
    assert '"entry":"keys"' not in (tmp_path / "pki/prod/changes.jsonl").read_text()

    cluster.write_spec(1)
    [planned] = json.loads(cluster.run("plan", "cluster.yaml", "--json").stdout)["hosts"]
    assert (planned["removes"], planned["restarts"]) == (["/etc/kubernetes/pki/etcd/ca.key"], [])
    switch, _ = cluster.build()
    assert cluster.find_certified(switch, "infra0") == 0
    differences = cluster.run("diff", "out/prod/create", str(switch), expect=1).stdout
    assert "ca.key" in differences
    assert "server.key" not in differences
    cluster.install(switch, "infra0")
    renewal, warnings = cluster.build("renew")
    assert (cluster.find_certified(renewal, "infra0"), warnings) == (1, "")

    cluster.write_spec(1, pki={**HOST_KEYS, "keys": "workstation"})
    key = read_installed_file(cluster.build()[0], "infra0", "/etc/kubernetes/pki/etcd/peer.key")
    assert key not in (None, *pems)
    cluster.run("verify", *map(str, sorted((tmp_path / "out/prod").iterdir())))


def test_record_lists_the_files_that_the_hosts_generate(cluster: EnrolledCluster) -> None:
    generated = (get_first_change(cluster) / "CHANGE.md").read_text().partition("Files that the hosts generate")[2]
    assert all(f"/etc/kubernetes/{name}`" in generated for name in ("pki/etcd/peer.key", "manifests/etcd.yaml"))
    cluster.enroll("infra0")
    change, _ = cluster.build("renew")
    compared = json.loads((change / "change.json").read_text())["comparedWith"]["hosts"]
    # The other hosts have offered no new keys, so they keep theirs.
    assert [sum(file["path"].endswith(".key") for file in host["files"]) for host in compared] == [4, 0, 0]


def test_missing_enrollment_is_reported_before_a_new_passphrase_is_needed(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec()
    assert "bundlegen enroll" in cluster.run("build", "cluster.yaml", "--encrypt-ca-key", expect=4).stderr
