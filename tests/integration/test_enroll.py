"""The ``enroll`` command, and the refusal of enrollment files and receipts that must not obtain a certificate."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from bundlegen.pki.validation import parse_private_key
from tests.support import enrollment
from tests.support.binaries import write_release_files
from tests.support.builds import make_spec_data, read_tree
from tests.support.enrolled_cluster import MEMBERS, EnrolledCluster, create_cluster
from tests.support.enrollment import generate_keys, make_enrollment
from tests.support.shell.etcd_responses import VALID_SNAPSHOT


@pytest.fixture(scope="module")
def created(tmp_path_factory: pytest.TempPathFactory) -> EnrolledCluster:
    return create_cluster(tmp_path_factory.mktemp("enroll"))


@pytest.fixture
def cluster(created: EnrolledCluster, tmp_path: Path) -> EnrolledCluster:
    return created.copy(tmp_path / "here")


def read_history(cluster: EnrolledCluster) -> bytes:
    return (cluster.directory / "pki/prod/changes.jsonl").read_bytes()


def test_script_is_written_without_a_store_and_has_every_host(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec(controlPlane={"hosts": [{"name": "cp0", "address": "10.0.0.21"}]})
    output = json.loads(cluster.run("enroll", "cluster.yaml", "--json").stdout)
    assert [host["state"] for host in output["hosts"]] == ["missing"] * 4
    assert not (tmp_path / "pki").exists()
    assert "not a bundle" in cluster.run("verify", output["script"], expect=6).stderr
    subprocess.run(["sh", output["script"], "--quiet", "--noexec", "--target", "x"], cwd=tmp_path, check=True)
    files = read_tree(tmp_path / "x")
    assert {"install.sh", "member.sh", "control-plane.sh", "hosts/cp0/MANIFEST"} <= files.keys()
    assert b"HOST_KEYS='ECDSA-P256'" in files["hosts/infra2/bundle.conf"]
    assert not [name for name in files if name.endswith((".key", ".crt"))]

    cluster.enroll(*MEMBERS, "cp0")
    cluster.build()
    assert json.loads(cluster.run("audit", "out", "--json").stdout)["good"]


def test_directory_of_the_script_verifies_unless_it_poses_as_a_change(tmp_path: Path) -> None:
    cluster, directory = EnrolledCluster(tmp_path), tmp_path / "out/prod/enroll"
    cluster.write_spec(1)
    cluster.run("enroll", "cluster.yaml")
    assert "only a trusted signature" in cluster.run("verify", str(directory), expect=6).stdout
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"], check=True)
    (tmp_path / "signers").write_text(f"ops {(tmp_path / 'key.pub').read_text()}")
    trust = ("--allowed-signers", "signers", "--signer", "ops")
    cluster.run("enroll", "cluster.yaml", "--sign-key", "key")
    assert "enroll.run: is not a bundle" in cluster.run("verify", str(directory), *trust).stderr
    cluster.run("verify", str(shutil.copytree(directory, tmp_path / "2-renew")), *trust, expect=6)
    (directory / "infra0.run").touch()
    cluster.run("verify", str(directory), *trust, expect=6)
    (directory / "infra0.run").unlink()
    with (directory / "enroll.run").open("a") as script:
        script.write("\n")
    assert "is damaged" in cluster.run("verify", str(directory), expect=6).stdout


def test_help_describes_the_operand_as_an_enrollment_file(tmp_path: Path) -> None:
    assert re.search(r"PATH +an enrollment file", EnrolledCluster(tmp_path).run("enroll", "--help").stdout)


def test_script_for_a_hundred_hosts_is_smaller_than_four_bundles(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec(100)
    script = tmp_path / json.loads(cluster.run("enroll", "cluster.yaml", "--json").stdout)["script"]
    assert script.stat().st_size < 2_000_000


@pytest.mark.long("each feature has its own tests")
def test_cluster_with_binaries_enrolls_and_is_proven_to_have_no_secret(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec(binaries=write_release_files(tmp_path, "v1.31.4"))
    cluster.run("enroll", "cluster.yaml")
    cluster.enroll(*MEMBERS)
    cluster.build("build", "--base")
    assert len(json.loads(cluster.run("audit", "out", "--json").stdout)["withoutSecrets"]) == 4


def test_cluster_with_workstation_keys_cannot_enroll(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec(pki=make_spec_data()["pki"])
    assert "pki.keys" in cluster.run("enroll", "cluster.yaml", expect=3).stderr


def test_repeated_import_changes_nothing_and_prints_the_fingerprints(cluster: EnrolledCluster) -> None:
    before = read_history(cluster)
    output = cluster.run("enroll", "cluster.yaml", "drive").stdout
    assert all(enrollment.fingerprint_keys(cluster.generated[host][0]) in output for host in MEMBERS)
    assert read_history(cluster) == before


@pytest.mark.parametrize("is_signed", [False, True])
def test_first_import_names_the_options_that_protect_the_build(tmp_path: Path, is_signed: bool) -> None:
    cluster = EnrolledCluster(tmp_path)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"], check=True)
    (tmp_path / "signers").write_text(f"ops {(tmp_path / 'key.pub').read_text()}")
    cluster.write_spec(1, **({"trust": {"signer": "ops", "allowedSigners": "signers"}} if is_signed else {}))
    cluster.enroll("infra0")
    output = cluster.run("enroll", "cluster.yaml", "drive").stdout
    assert "--encrypt-ca-key" in output
    assert ("--sign-key" in output) == is_signed


def edit_first_key(**fields: Any) -> dict[str, Any]:
    """Return an enrollment of infra1 in which fields of one key are replaced, or removed if they are None."""
    data = make_enrollment("infra1", generate_keys("infra1"))
    data["keys"][0] = {name: value for name, value in (data["keys"][0] | fields).items() if value is not None}
    return data


def with_server_key(key: Any) -> dict[str, Any]:
    return make_enrollment("infra1", {**generate_keys("infra1"), "etcd-server": key})


def read_ca_key(cluster: EnrolledCluster) -> Any:
    return parse_private_key((cluster.directory / "pki/prod/ca/ca.key").read_bytes())


REFUSED_FILES: dict[str, tuple[Callable[[EnrolledCluster], Any], str]] = {
    "renamed file": (lambda _: make_enrollment("infra2", generate_keys("infra2")), "contains the keys of infra2"),
    "edited host": (lambda _: make_enrollment("infra2", generate_keys("infra2")) | {"host": "infra1"}, "invalid proof"),
    "other cluster": (lambda _: make_enrollment("infra1", generate_keys("infra1"), "test"), "cluster 'test'"),
    "unknown host": (lambda _: make_enrollment("x\x1b", generate_keys("x")), "not a host in the specification"),
    "other host's key": (lambda cluster: with_server_key(cluster.generated["infra2"][0]["etcd-peer"]), "seen before"),
    "own old key": (lambda cluster: with_server_key(cluster.generated["infra1"][0]["etcd-server"]), "seen before"),
    "CA key": (lambda cluster: with_server_key(read_ca_key(cluster)), "seen before"),
    "short key": (lambda _: with_server_key(rsa.generate_private_key(65537, 1024)), "weak key"),
    "other algorithm": (lambda _: make_enrollment("infra1", generate_keys("infra1", "ECDSA-P384")), "ECDSA-P384"),
    "no proof": (lambda _: edit_first_key(proof=None), "no proof of possession"),
    "garbled proof": (lambda _: edit_first_key(proof="\u00e9"), "invalid proof"),
    "garbled key": (lambda _: edit_first_key(publicKey="AAAA"), "invalid or unsupported public key"),
    "missing key": (lambda _: make_enrollment("infra1", generate_keys("cp")), "exactly one key for each"),
    "not an object": (lambda _: [], "not an enrollment file"),
}


@pytest.mark.parametrize("case", REFUSED_FILES)
def test_bad_file_is_refused_by_name_and_nothing_is_imported(cluster: EnrolledCluster, case: str) -> None:
    make_content, message = REFUSED_FILES[case]
    before = read_history(cluster)
    enrollment.write_enrollment(cluster.directory / "new", "infra0", generate_keys("infra0"))
    (cluster.directory / "new/infra1.enroll.json").write_text(json.dumps(make_content(cluster)))
    error, _ = json.loads(cluster.run("enroll", "cluster.yaml", "new", "--json", expect=6).stdout)["errors"]
    assert error["message"].startswith("new/infra1.enroll.json ")
    assert message in error["message"]
    assert read_history(cluster) == before


def test_superseded_enrollment_is_refused(cluster: EnrolledCluster) -> None:
    cluster.enroll("infra1")
    enrollment.write_enrollment(cluster.directory / "old", "infra1", cluster.generated["infra1"][0])
    assert "seen before" in cluster.run("enroll", "cluster.yaml", "old", expect=6).stderr


def test_names_in_an_enrollment_do_not_reach_the_certificate(cluster: EnrolledCluster) -> None:
    data = make_enrollment("infra1", cluster.generate("infra1")) | {"address": "10.6.6.6", "sans": ["DNS:evil"]}
    (cluster.directory / "file.json").write_text(json.dumps(data))
    cluster.run("enroll", "cluster.yaml", "file.json")
    change, _ = cluster.build("renew", "infra1")
    [host] = json.loads((change / "change.json").read_text())["hosts"]
    names = {name for certificate in host["certificates"] if not certificate["ca"] for name in certificate["sans"]}
    assert names == {"DNS:infra1", "DNS:localhost", "IP:10.0.0.7", "IP:127.0.0.1", "IP:::1"}


@pytest.mark.parametrize(
    ("signer", "offered", "message"),
    [
        ("new", "new", "not signed by the current key of infra1"),
        ("infra2", "new", "not signed by the current key of infra1"),
        ("infra1", "infra2", "seen before"),
        ("infra1", "infra1", "seen before"),
    ],
)
def test_receipt_with_bad_next_keys_is_rejected(
    cluster: EnrolledCluster, signer: str, offered: str, message: str
) -> None:
    keys = {"new": generate_keys("infra1"), **{host: sets[0] for host, sets in cluster.generated.items()}}
    change, before = cluster.directory / "out/prod/create", read_history(cluster)
    enrollment.write_receipt(cluster.directory / "receipt.json", change, "infra1", keys[signer], keys[offered])
    output = json.loads(
        cluster.run("reconcile", str(change), "receipt.json", "--pki", "pki", "--json", expect=6).stdout
    )
    [refused] = output["refused"]
    assert (refused["receipt"], output["hosts"][1]["state"]) == ("receipt.json", "missing")
    assert message in refused["why"]
    assert read_history(cluster) == before


def test_retired_key_cannot_sign_next_keys(cluster: EnrolledCluster) -> None:
    first = cluster.directory / "out/prod/create"
    cluster.install(first, "infra1")
    renewal, _ = cluster.build("renew", "infra1")
    retired = cluster.generated["infra1"][0]
    for change in (first, renewal):
        enrollment.write_receipt(cluster.directory / "forged.json", change, "infra1", retired, generate_keys("infra1"))
        cluster.run("reconcile", str(change), "forged.json", "--pki", "pki", expect=6)
    status = json.loads(cluster.run("status", "--json").stdout)["clusters"][0]["hosts"][1]
    assert status["nextKeyFingerprint"] is None


def test_status_of_a_cluster_with_only_enrollments_recommends_the_first_build(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec()
    cluster.enroll("infra0")
    for names in ((), ("prod",)):
        result = cluster.run("status", *names)
        assert "prod: the cluster has no changes yet" in result.stdout
        assert "bundlegen build cluster.yaml" in result.stdout
        assert result.stderr == ""


def test_importing_the_script_is_refused_with_the_missing_step(cluster: EnrolledCluster) -> None:
    cluster.run("enroll", "cluster.yaml")
    error = cluster.run("enroll", "cluster.yaml", "out/prod/enroll/enroll.run", expect=6).stderr
    assert "is a script, not an enrollment file (run enroll.run on each host" in error


def test_second_enrollment_before_the_first_install_recommends_a_rebuild(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec()
    cluster.enroll(*MEMBERS)
    cluster.build()
    cluster.enroll("infra0")
    steps = "  bundlegen withdraw cluster.yaml\n  bundlegen build cluster.yaml\n"
    assert steps in cluster.run("enroll", "cluster.yaml", "drive").stdout
    cluster.run("withdraw", "cluster.yaml")
    change, _ = cluster.build()
    assert cluster.find_certified(change, "infra0") == 1

    cluster.install(change, *MEMBERS)
    cluster.enroll("infra0")
    assert "withdraw" not in cluster.run("enroll", "cluster.yaml", "drive/infra0.enroll.json").stdout


@pytest.mark.parametrize("receipts", [(), ("infra0",)])
def test_enrollment_during_a_restore_prints_the_restore_that_certifies_the_keys(
    cluster: EnrolledCluster, receipts: tuple[str, ...]
) -> None:
    (cluster.directory / "snap.db").write_bytes(VALID_SNAPSHOT)
    change, _ = cluster.build("restore", "--snapshot", "snap.db")
    if receipts:
        cluster.install(change, *receipts)
    cluster.enroll("infra1")
    output = cluster.run("enroll", "cluster.yaml", "drive/infra1.enroll.json").stdout
    assert re.findall(r"^  bundlegen (\w+)", output, re.MULTILINE) == ["restore", "renew", "diagnose"]
    (options,) = re.findall(r"bundlegen restore cluster.yaml (.*)", output)
    change, _ = cluster.build("restore", *options.split())
    assert (change.name, cluster.find_certified(change, "infra1")) == ("3-restore", 1)


def test_only_member_is_sent_to_diagnose_instead_of_being_replaced(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec(1)
    cluster.enroll("infra0")
    cluster.install(cluster.build()[0], "infra0")
    cluster.enroll("infra0")
    output = cluster.run("enroll", "cluster.yaml", "drive").stdout
    assert re.findall(r"^  bundlegen (\w+)", output, re.MULTILINE) == ["renew", "diagnose"]
    assert "bundlegen diagnose cluster.yaml" in cluster.run("replace", "cluster.yaml", "infra0", expect=2).stderr


def test_outdated_files_on_the_drive_do_not_block_a_new_enrollment(cluster: EnrolledCluster) -> None:
    cluster.enroll("infra1")
    for name in ("infra0", "infra1"):
        enrollment.write_enrollment(cluster.directory / "usb/earlier", name, cluster.generated[name][0])
    enrollment.write_enrollment(cluster.directory / "usb/latest", "infra0", cluster.generate("infra0"))
    result = cluster.run("enroll", "cluster.yaml", "usb/earlier", "usb/latest", "--json")
    assert [host["name"] for host in json.loads(result.stdout)["hosts"] if host["imported"]] == ["infra0"]
    change, _ = cluster.build("renew", "infra0", "infra1")
    assert [cluster.find_certified(change, name) for name in ("infra0", "infra1")] == [1, 1]
