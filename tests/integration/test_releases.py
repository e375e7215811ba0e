"""The stores, receipts and change directories of every release, from frozen files."""

from __future__ import annotations

import hashlib
import json
import shutil
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import pytest
from cryptography import x509

from bundlegen import layout
from bundlegen.releases import list_released_versions
from bundlegen.store.formats import HISTORY_FORMAT
from bundlegen.store.history_file import load_history
from bundlegen.store.lineage import ChangeGraph
from tests.older import RELEASED_ETCD_IMAGE
from tests.support.builds import read_host_bundle, read_installed_file, read_tree, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen
from tests.support.frozen import FROZEN_RELEASES, SIGNER, read_change_ids, thaw_site
from tests.support.parametrization import LONG

CA_KEY: Final = layout.pki_path("etcd/ca.key")
SAMPLE_RELEASES: Final = ("0.1.0", FROZEN_RELEASES[-1])
SAMPLE: Final = [pytest.param(version, marks=() if version in SAMPLE_RELEASES else LONG) for version in FROZEN_RELEASES]
WITH_EARLIER_DEFAULTS: Final = FROZEN_RELEASES[: FROZEN_RELEASES.index("0.11.0")]
"""The releases that, by default, sealed nothing, started no timers and gave a host the CA key."""


def open_site(version: str, name: str, directory: Path) -> Path:
    """Unpack a site. The store of 0.1 gets its history from the first build."""
    site = thaw_site(version, name, directory)
    if version == "0.1.0":
        before = read_tree(site / "out")
        run_bundlegen(site, "build", "cluster.yaml", *list_key_options(site))
        assert read_tree(site / "out") == before
    return site


def list_key_options(site: Path) -> list[str]:
    options = {"--sign-key": "id", "--ca-passphrase-file": "passphrase"}
    return [word for option, name in options.items() if (site / name).exists() for word in (option, name)]


def list_changes(site: Path) -> list[str]:
    return sorted(str(path.parent.relative_to(site)) for path in site.glob("out/prod/*/change.json"))


def load_ids(site: Path) -> dict[str, str]:
    return {change.entry.name: change.id for change in ChangeGraph(load_history(site / "pki/prod")).changes}


def run_json(site: Path, *arguments: str) -> Any:
    return json.loads(run_bundlegen(site, *arguments, "--json").stdout)


def test_every_release_is_frozen_and_refuses_what_this_version_writes(tmp_path: Path) -> None:
    assert tuple(FROZEN_RELEASES) == list_released_versions(), "run: python -m tests.freeze_release VERSION"
    lines = (thaw_site(FROZEN_RELEASES[-1], "plain", tmp_path) / "pki/prod/changes.jsonl").read_text().splitlines()
    assert max(json.loads(line)["format"] for line in lines) < HISTORY_FORMAT


@pytest.mark.parametrize("version", FROZEN_RELEASES)
def test_store_opens_unaltered_with_its_ids_and_change_directories_verify(version: str, tmp_path: Path) -> None:
    for name, ids in read_change_ids(version).items():
        site = open_site(version, name, tmp_path)
        store = read_tree(site / "pki")
        assert ids.items() <= load_ids(site).items()
        [status] = json.loads(run_cli_in_process(site, "status", "--json").stdout)["clusters"]
        assert not any(status[key] for key in ("problem", "contradiction", "missingFiles")), status
        assert status["newestChange"] == [*load_ids(site)][-1]
        signers = ["--allowed-signers", "signers", "--signer", SIGNER] if (site / "signers").exists() else []
        for change in list_changes(site):
            run_bundlegen(site, "verify", change, "--pki", "pki", *signers)
        assert read_tree(site / "pki") == store

        # Otherwise, these tests would begin to fail one day.
        for path in site.glob("pki/**/*.crt"):
            certificate = x509.load_pem_x509_certificate(path.read_bytes())
            assert certificate.not_valid_after_utc > datetime(2120, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize("version", FROZEN_RELEASES)
def test_receipts_reconcile_with_and_without_the_store(version: str, tmp_path: Path) -> None:
    """The installer of the release wrote these receipts. The store does not have the last one yet."""
    site = open_site(version, "plain", tmp_path)
    latest = load_history(site / "pki/prod").changes[-1]
    run_bundlegen(site, "reconcile", f"out/prod/{latest.name}", "receipts")
    run_bundlegen(site, "reconcile", "cluster.yaml", "receipts")
    history = load_history(site / "pki/prod")
    assert [history.hosts_that_completed(change) for change in history.changes] == [("infra0",)] * latest.number


@pytest.mark.parametrize("version", FROZEN_RELEASES)
def test_cluster_is_renewed_with_its_ca_and_without_restarts(version: str, tmp_path: Path) -> None:
    """The hosts run a renewal in any order, or all at once. An edit to a template could restart every member then."""
    for name in ("protected", "payload", "customized"):
        site = open_site(version, name, tmp_path)
        ids, previous = load_ids(site), load_history(site / "pki/prod").changes[-1]
        lines, codes = (site / "pki/prod/changes.jsonl").read_bytes(), read_tree(site / "pki/prod/unlock")
        assert (b"ENCRYPTED" in b"".join(read_tree(site / "pki/prod/ca").values())) == (site / "passphrase").exists()

        result = run_json(site, "renew", "cluster.yaml", *list_key_options(site))
        files = [file for host in result["change"]["comparedWith"]["hosts"] for file in host["files"]]
        # The drop-in of 0.1 did not run the guard.
        expected = {layout.KUBELET_DROPIN} if version == "0.1.0" else set()
        assert {file["path"] for file in files if file["effect"] != "none"} == expected
        code_state = "needed" if version in WITH_EARLIER_DEFAULTS else "remembered"
        assert {host["unlockCode"] for host in result["change"]["hosts"]} == {code_state}
        renewal = load_history(site / "pki/prod").changes[-1]
        assert (renewal.operation, renewal.cas, renewal.parent) == ("renew", previous.cas, ids[previous.name])
        assert load_ids(site) == ids | {renewal.name: renewal.id}
        # Only a history that is appended to can be merged with another copy.
        assert (site / "pki/prod/changes.jsonl").read_bytes().startswith(lines)
        assert codes.items() <= read_tree(site / "pki/prod/unlock").items()
        assert previous.code_numbers.get("infra0", 0) == renewal.code_numbers["infra0"] == 0
        comparison = run_cli_in_process(site, "diff", f"out/prod/{previous.name}", result["folder"])
        assert (comparison.returncode, "server.crt" in comparison.stdout) == (1, True), comparison.stderr


@pytest.mark.parametrize("version", FROZEN_RELEASES[4:])
def test_rotation_that_the_release_began_is_finished(version: str, tmp_path: Path) -> None:
    site = open_site(version, "moved-in", tmp_path)
    first_round = load_history(site / "pki/prod").changes[-1]
    run_bundlegen(site, "rotate-ca", "cluster.yaml")
    assert load_history(site / "pki/prod").changes[-1].cas == first_round.cas[1:]


@pytest.mark.parametrize("version", FROZEN_RELEASES[3:])
def test_host_keys_and_thefts_are_remembered(version: str, tmp_path: Path) -> None:
    history = load_history(open_site(version, "host-keys", tmp_path) / "pki/prod")
    [change] = history.changes
    assert [member.initial_cluster.count("=") for member in change.members] == [10] * 10
    stolen = [host for host, keys in change.public_keys.items() if history.is_stolen(keys)]
    assert stolen == ([] if version == "0.4.0" else ["infra9"])
    assert all(history.is_offer_valid(offers[-1]) for offers in history.key_offers_by_host.values())


@pytest.mark.parametrize("version", SAMPLE)
@pytest.mark.parametrize("name", ["plain", "protected"])
def test_lost_directory_is_regenerated_with_its_keys_and_its_id(version: str, name: str, tmp_path: Path) -> None:
    site = open_site(version, name, tmp_path)
    change = site / list_changes(site)[-1]
    ids, keys, is_sealed = load_ids(site), read_key_checksums(change), bool(read_host_bundle(change).sealed)
    assert is_sealed == (name == "protected" or version not in WITH_EARLIER_DEFAULTS)
    rebuild = ("build", "cluster.yaml", "--change", change.name, *list_key_options(site))
    assert run_json(site, *rebuild)["outcome"] == "keep"
    shutil.rmtree(change)
    assert run_json(site, *rebuild)["outcome"] == "regenerate"
    assert run_json(site, *rebuild)["outcome"] == "reproduce"
    assert (load_ids(site), bool(read_host_bundle(change).sealed)) == (ids, is_sealed)
    installed = {path: hashlib.sha256(read_installed_file(change, "infra0", path) or b"").hexdigest() for path in keys}
    assert installed == keys


@pytest.mark.parametrize("version", [WITH_EARLIER_DEFAULTS[0], WITH_EARLIER_DEFAULTS[-1]])
def test_renewal_brings_the_defaults_and_keeps_the_etcd(version: str, tmp_path: Path) -> None:
    site = open_site(version, "plain", tmp_path)
    first, renewal = site / "out/prod/create", site / run_json(site, "renew", "cluster.yaml", "--new")["folder"]
    before, after = read_host_bundle(first), read_host_bundle(renewal)
    assert CA_KEY in read_key_checksums(first)
    assert after.sealed == read_key_checksums(renewal).keys() == read_key_checksums(first).keys() - {CA_KEY}
    assert all(map(after.content, (layout.SNAPSHOT_TIMER, layout.HEALTH_TIMER)))
    assert after.content(layout.KUBEADM_CONFIG) == before.content(layout.KUBEADM_CONFIG) is not None
    assert after.conf["ETCD_IMAGE"] == RELEASED_ETCD_IMAGE
    assert RELEASED_ETCD_IMAGE in run_bundlegen(site, "images", "cluster.yaml").stdout


@pytest.mark.parametrize("version", FROZEN_RELEASES)
def test_next_change_has_only_the_edit_and_the_defaults(version: str, tmp_path: Path) -> None:
    site = open_site(version, "customized", tmp_path)
    spec = json.loads((site / "cluster.yaml").read_text())
    spec["etcd"]["extraArgs"]["heartbeat-interval"] = "200"
    write_spec(site, spec)
    expected = {"etcd.extraArgs.heartbeat-interval"}
    if version in WITH_EARLIER_DEFAULTS:
        expected |= {"health.timer"} if "backup" in spec else {"health.timer", "backup.schedule", "backup.keep"}
    assert {edit["field"] for edit in run_json(site, "build", "cluster.yaml")["differences"]} == expected


def read_key_checksums(change: Path) -> dict[str, str]:
    """Return the checksum of each private key that the first host installs, whether or not it is sealed."""
    installed = (line for line in read_host_bundle(change).manifest if line.destination.startswith("/"))
    return {line.destination: line.sha256 for line in installed if line.destination.endswith(".key")}
