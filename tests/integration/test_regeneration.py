"""Repeated commands on the changes and Packer templates that an earlier release generated."""

import json
import shutil
import subprocess

import pytest

from bundlegen import __version__, layout
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.system import clock
from bundlegen.system.text import format_timestamp
from tests.older import PREVIOUS_RELEASE, RELEASED_ETCD_IMAGE, OldRelease
from tests.support import image_archives, records
from tests.support.builds import make_spec_data, read_tree, write_spec
from tests.support.cli import run_bundlegen, type_bundlegen
from tests.support.frozen import FROZEN_RELEASES, thaw_case, turn_clock_back

ONE_RELEASE = pytest.mark.long("the same test runs daily for one release")
CREATE = "out/prod/create"


def run_json(directory, command, code=0):
    return json.loads(run_bundlegen(directory, *command.split(), "--json", expect=code).stdout)


def write_receipts(directory, record, **changes):
    (directory / "receipts").mkdir(exist_ok=True)
    now = format_timestamp(clock.now())
    for index, host in enumerate(record["hosts"]):
        receipt = records.make_receipt_json(record, index, startedAt=now, endedAt=now, **changes)
        (directory / f"receipts/{host['name']}.json").write_bytes(receipt)


def load_record(change_dir):
    return json.loads((change_dir / "change.json").read_text())


def list_fixed_files(record):
    """Return the checksums of the installed files that must not depend on the version."""
    return {
        (host["name"], file["path"]): file["sha256"]
        for host in record["hosts"]
        for file in host["files"]
        if file["placed"] and file["path"] not in layout.VERSION_DEPENDENT_FILES
    }


@pytest.fixture(scope="module")
def released_cluster(tmp_path_factory):
    """A store and a first change of the latest release."""
    root = tmp_path_factory.mktemp("released")
    (directory := root / "cluster").mkdir()
    write_spec(directory, make_spec_data(2, backup={"keep": 2}))
    OldRelease(root / "old").run(["build", "cluster.yaml"], directory)
    return directory


@pytest.fixture
def cluster(released_cluster, tmp_path):
    return shutil.copytree(released_cluster, tmp_path / "cluster")


def test_deleted_change_is_regenerated_and_earlier_receipts_stay_valid(cluster):
    original, keys = load_record(cluster / CREATE), read_tree(cluster / "pki/prod/hosts")
    write_receipts(cluster, original)
    (cluster / "out").rename(cluster / "copy")

    planned, built = run_json(cluster, "plan cluster.yaml"), run_json(cluster, "build cluster.yaml")
    assert [text for text in planned["warnings"] if "nightly maintenance" not in text] == built["warnings"]
    *others, regenerated_warning = built["warnings"]
    assert PREVIOUS_RELEASE in regenerated_warning
    assert (built["written"], built["madeBy"], built["issued"]) == (True, __version__, [])
    assert list_fixed_files(built["change"]) == list_fixed_files(original)
    assert read_tree(cluster / "pki/prod/hosts") == keys
    type_bundlegen(cluster, "verify cluster.yaml --pki pki")

    hosts = run_json(cluster, f"reconcile {CREATE} receipts --pki pki")["hosts"]
    assert [host["payloadDigest"] for host in hosts] == [host["payloadDigest"] for host in original["hosts"]]
    write_receipts(cluster, original, payloadDigest="0" * 64)
    assert {item["fault"] for item in run_json(cluster, f"reconcile {CREATE} receipts", 6)["refused"]} == {"foreign"}
    # The hosts have run the earlier build, which gave them no key to verify a rollback with.
    assert "(sudo sha256sum " in type_bundlegen(cluster, "withdraw cluster.yaml", 4)

    regenerated = read_tree(cluster / CREATE)
    shutil.rmtree(cluster / "out")
    # Now that the receipts are complete, a plain build would go on to the new defaults.
    assert run_json(cluster, "build cluster.yaml --change create")["warnings"] == others
    assert read_tree(cluster / CREATE) == regenerated

    type_bundlegen(cluster, "verify cluster.yaml --output copy --pki pki")
    assert run_json(cluster, "build cluster.yaml --change create --output copy")["madeBy"] == PREVIOUS_RELEASE
    with (cluster / "copy/prod/create/SHA256SUMS").open("a") as file:
        file.write("\n")
    assert "SHA256SUMS contains an invalid line" in type_bundlegen(cluster, "verify cluster.yaml --output copy", 6)


@pytest.mark.long("test_deleted_change_is_regenerated_and_earlier_receipts_stay_valid covers the common case")
def test_change_that_hosts_ran_is_regenerated_only_with_its_original_options(cluster):
    write_receipts(cluster, load_record(cluster / CREATE))
    # Once every host has run the change, a build goes on to the new defaults instead of repeating it.
    type_bundlegen(cluster, f"reconcile {CREATE} receipts/infra0.json --pki pki", 6)
    assert run_json(cluster, "build cluster.yaml --replace")["written"] is False
    type_bundlegen(cluster, "build cluster.yaml --ticket CHG1", 4)
    shutil.rmtree(cluster / "out")
    type_bundlegen(cluster, "build cluster.yaml --ticket CHG1 --replace", 4)
    type_bundlegen(cluster, "build cluster.yaml --replace")
    type_bundlegen(cluster, f"reconcile {CREATE} receipts --pki pki")


@pytest.mark.long("test_deleted_change_is_regenerated_and_earlier_receipts_stay_valid covers the common case")
def test_adding_a_ticket_keeps_the_earlier_receipts_and_record_valid(cluster):
    write_receipts(cluster, load_record(cluster / CREATE))
    shutil.copytree(cluster / "out", cluster / "copy")
    type_bundlegen(cluster, "build cluster.yaml --ticket CHG1 --replace")
    type_bundlegen(cluster, "verify cluster.yaml --output copy --pki pki")
    type_bundlegen(cluster, f"reconcile {CREATE} receipts --pki pki")


@pytest.mark.long("tests/integration/test_no_dead_ends.py regenerates later changes too")
@pytest.mark.parametrize("version", ["0.2.0", "0.3.0"])
def test_every_change_of_a_history_is_regenerated(tmp_path, monkeypatch, version):
    turn_clock_back(monkeypatch)
    site, snapshot = thaw_case(version, "history", tmp_path), f"--snapshot sha256:{'5' * 64}"
    (site / "out").rename(site / "copy")

    type_bundlegen(site, "withdraw cluster.yaml")
    assert run_json(site, f"restore cluster.yaml {snapshot}")["folder"] == "out/prod/5-restore"
    type_bundlegen(site, "withdraw cluster.yaml")
    for name in ("create", "2-renew", "3-rotate-ca", "4-rotate-ca", "5-restore"):
        original = load_record(site / "copy/prod" / name)
        built = run_json(site, f"build cluster.yaml --change {name}")
        assert list_fixed_files(built["change"]) == list_fixed_files(original)
        write_receipts(site, original)
        type_bundlegen(site, f"reconcile out/prod/{name} receipts --pki pki")
        type_bundlegen(site, f"verify out/prod/{name}")
        assert run_json(site, f"build cluster.yaml --change {name}")["written"] is False


@pytest.mark.parametrize(
    "version", ["0.3.0", *(pytest.param(v, marks=ONE_RELEASE) for v in FROZEN_RELEASES[:10] if v != "0.3.0")]
)
def test_option_or_image_that_a_kept_directory_lacks_fails_until_it_is_replaced(tmp_path, monkeypatch, version):
    turn_clock_back(monkeypatch)
    site, original = thaw_case(version, "signed-parts", tmp_path), "cluster.yaml --base --split 9M --sign-key key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "other"], cwd=site, check=True)
    (site / "signers").write_text(f"ops {(site / 'key.pub').read_text()}")
    before = read_tree(site / "out")
    # Only a build adds the history that a store of 0.1 lacks.
    for command in ("build", "plan") if version == "0.1.0" else ("plan", "build"):
        for arguments in (original, "cluster.yaml"):
            assert run_json(site, f"{command} {arguments}")["outcome"] == "keep"

    signer = "--require-signer ops --allowed-signers signers"
    edits = [f"{original} {option}" for option in (signer, "--extension txt", "--thin", "--seal")]
    for arguments in (*edits, original.replace("9M", "50K"), original.replace("key key", "key other")):
        type_bundlegen(site, f"build {arguments}", 4)
    type_bundlegen(site, f"build {original} --encrypt-ca-key", 2)
    files = image_archives.make_docker_archive_files(RELEASED_ETCD_IMAGE, content=image_archives.make_layer("second"))
    image_archives.write_image_archive(site / "etcd.tar", files)
    type_bundlegen(site, f"build {original}", 4)
    assert read_tree(site / "out") == before

    assert run_json(site, f"build {original} {signer} --replace")["outcome"] == "replace"
    assert b"ops" in read_bundle(site / CREATE / "base.run").content(layout.SPEC_FILE)


@pytest.mark.parametrize("step", ["renew", pytest.param("build", marks=pytest.mark.long("the renewal runs daily"))])
def test_first_configure_announces_the_restart_for_a_kubelet_configuration_of_another_version(tmp_path, step):
    """Version 0.11 left ``cgroupDriver`` out for Kubernetes 1.38. Neither step replaces the file on a host."""
    release = OldRelease(tmp_path / "old")
    with (tmp_path / "old/templates/kubelet/kubelet.conf.j2").open("a") as template:
        template.write("# The release has rendered this file differently.\n")
    (site := tmp_path / "site").mkdir()
    write_spec(site, make_spec_data(1))
    release.run(["build", "cluster.yaml"], site)
    shutil.rmtree(site / "out")
    type_bundlegen(site, f"{step} cluster.yaml")

    for keep, restarts in ((3, ["kubelet"]), (4, [])):
        write_spec(site, make_spec_data(1, backup={"keep": keep}))
        assert ("restarts kubelet" in type_bundlegen(site, "plan cluster.yaml")) == bool(restarts)
        change = run_json(site, "build cluster.yaml")
        assert [host["restarts"] for host in change["change"]["comparedWith"]["hosts"]] == [restarts]
        type_bundlegen(site, f"verify {change['folder']}")
