"""Another CA: two rounds, what is signed by which, the same bytes again, and what a store then holds."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml
from cryptography import x509

from bundlegen import layout
from tests.support.builds import call_main, read_host_bundle
from tests.support.builds import run_cli_in_process as run
from tests.support.reproducibility import assert_valid_and_reproducible
from tests.support.spec_changes import (
    HEARTBEAT_300,
    edit_spec,
    hosts_with_extra_san,
    import_fake_receipts,
    read_history_entries,
)

NAMES = ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client")
HOSTS = ("infra0", "infra1", "infra2")
PLANES = ("ca.crt", "apiserver-etcd-client.crt", "apiserver-etcd-client.key")


def rotate(folder: Path, *words: str) -> str:
    done = run(folder, "rotate-ca", "cluster.yaml", *words)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def certificates(folder: Path, change: str, host: str, name: str) -> list[x509.Certificate]:
    content = read_host_bundle(folder / "out/prod" / change, host).content(layout.pki_path(f"{name}.crt"))
    return x509.load_pem_x509_certificates(content or b"")


def store_ca(folder: Path, name: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate((folder / "pki/prod" / name / "ca.crt").read_bytes())


def test_the_first_round(here: Path) -> None:
    """Members that trust the old CA accept all of it, and so will those that trust the new one."""
    said = rotate(here)
    assert "4-rotate-ca" in said
    old, new = store_ca(here, "ca"), store_ca(here, "ca-4")
    for host in HOSTS:
        assert certificates(here, "4-rotate-ca", host, "etcd/ca") == [old]
        for name in NAMES:
            leaf, cross = certificates(here, "4-rotate-ca", host, name)
            leaf.verify_directly_issued_by(new)
            leaf.verify_directly_issued_by(cross)
            cross.verify_directly_issued_by(old)
            assert cross.public_key() == new.public_key()
            assert cross.not_valid_after_utc <= old.not_valid_after_utc
        conf = read_host_bundle(here / "out/prod/4-rotate-ca", host).conf
        assert (conf["OPERATION"], conf["CA_ROUND"]) == ("rotate-ca", "1")
    assert len(read_history_entries(here)[-1]["cas"]) == 2
    assert_valid_and_reproducible(here, "4-rotate-ca")


def test_what_control_planes_get(here: Path) -> None:
    rotate(here)
    folder = here / "out/prod/4-rotate-ca/control-plane"
    assert sorted(path.name for path in folder.iterdir()) == sorted(PLANES)
    assert x509.load_pem_x509_certificates((folder / "ca.crt").read_bytes()) == [
        store_ca(here, "ca"),
        store_ca(here, "ca-4"),
    ]
    bundle = read_host_bundle(here / "out/prod/4-rotate-ca", "infra0")
    for name in PLANES[1:]:
        assert (folder / name).read_bytes() == bundle.content(layout.pki_path(name))
    assert (folder / PLANES[2]).stat().st_mode & 0o777 == 0o600
    sums = (here / "out/prod/4-rotate-ca/SHA256SUMS").read_text()
    assert all(f"  control-plane/{name}\n" in sums for name in PLANES)
    record = (here / "out/prod/4-rotate-ca/CHANGE.md").read_text()
    assert "control-plane/ca.crt" in record


def test_sealed_it_holds_no_key(here: Path) -> None:
    rotate(here, "--seal")
    folder = here / "out/prod/4-rotate-ca"
    assert sorted(path.name for path in (folder / "control-plane").iterdir()) == sorted(PLANES[:2])
    assert b"PRIVATE KEY-----" not in b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())
    assert call_main(["verify", str(folder)]) == 0


def test_the_second_round(here: Path) -> None:
    """Hosts trust the new CA alone; their certificates are those of the first round. Then it is over."""
    rotate(here)
    said = rotate(here)
    assert "5-rotate-ca" in said
    assert "round 2 of 2" in said
    assert "--control-planes-ready" in said
    assert "issued" not in said
    new = store_ca(here, "ca-4")
    for host in HOSTS:
        assert certificates(here, "5-rotate-ca", host, "etcd/ca") == [new]
        for name in NAMES:
            assert certificates(here, "5-rotate-ca", host, name) == certificates(here, "4-rotate-ca", host, name)
        conf = read_host_bundle(here / "out/prod/5-rotate-ca", host).conf
        assert (conf["CA_ROUND"], conf["REQUIRED_CHANGE"]) == ("2", "4-rotate-ca")
    [host, *_] = json.loads((here / "out/prod/5-rotate-ca/change.json").read_text())["comparedWith"]["hosts"]
    assert host["restarts"] == ["etcd"]
    assert {each["path"] for each in host["files"]} == {layout.pki_path(f"etcd/ca.{end}") for end in ("crt", "key")}
    assert not (here / "out/prod/5-rotate-ca/control-plane").exists()
    assert_valid_and_reproducible(here, "5-rotate-ca")
    assert_valid_and_reproducible(here, "4-rotate-ca")
    # Asked for once more, it is not another rotation.
    assert "5-rotate-ca" in rotate(here)
    # Hosts that have not run the second round trust the old CA alone; a renewal after that drops the cross certificate.
    import_fake_receipts(here, "5-rotate-ca", 0, 1)
    assert run(here, "renew", "cluster.yaml", "infra0").returncode == 0
    leaf, cross = certificates(here, "6-renew", "infra0", "etcd/server")
    leaf.verify_directly_issued_by(new)
    cross.verify_directly_issued_by(store_ca(here, "ca"))
    assert_valid_and_reproducible(here, "6-renew")
    import_fake_receipts(here, "5-rotate-ca", 2)
    assert_valid_and_reproducible(here, "6-renew")
    assert run(here, "renew", "cluster.yaml").returncode == 0
    assert [len(certificates(here, "7-renew", host, "etcd/server")) for host in HOSTS] == [1, 1, 1]
    certificates(here, "7-renew", "infra2", "etcd/peer")[0].verify_directly_issued_by(new)
    assert_valid_and_reproducible(here, "7-renew")
    # Years later all begins anew.
    rotate(here)
    assert certificates(here, "8-rotate-ca", "infra0", "etcd/ca") == [new]
    certificates(here, "8-rotate-ca", "infra0", "etcd/peer")[1].verify_directly_issued_by(new)


def test_another_one_waits_for_all_hosts(here: Path) -> None:
    """One that has not run the second round trusts the first CA alone, which has not signed the third."""
    rotate(here)
    rotate(here)
    import_fake_receipts(here, "5-rotate-ca", 0)
    done = run(here, "rotate-ca", "cluster.yaml")
    assert done.returncode == 4
    assert not (here / "out/prod/6-rotate-ca").exists()
    # With --now there is none in any case, and the cluster does not serve.
    assert "in a single round" in rotate(here, "--now")
    assert_valid_and_reproducible(here, max((here / "out/prod").glob("*-rotate-ca")).name)


def test_between_the_rounds(here: Path) -> None:
    """Whatever is issued then has the cross certificate as well; and what does not issue changes nothing of it."""
    rotate(here)
    old, new = store_ca(here, "ca"), store_ca(here, "ca-4")
    assert run(here, "renew", "cluster.yaml", "infra1").returncode == 0
    leaf, cross = certificates(here, "5-renew", "infra1", "etcd/peer")
    leaf.verify_directly_issued_by(new)
    cross.verify_directly_issued_by(old)
    assert_valid_and_reproducible(here, "5-renew")
    edit_spec(here, **HEARTBEAT_300, **hosts_with_extra_san(1, "etcd1.example.net"))
    assert run(here, "build", "cluster.yaml").returncode == 0
    assert certificates(here, "6-configure", "infra1", "etcd/peer") == [leaf, cross]
    assert_valid_and_reproducible(here, "6-configure")
    assert "7-rotate-ca" in rotate(here)
    assert certificates(here, "7-rotate-ca", "infra1", "etcd/ca") == [new]


def test_at_once(here: Path) -> None:
    said = rotate(here, "--now")
    assert "--accept-downtime" in said
    new = store_ca(here, "ca-4")
    assert certificates(here, "4-rotate-ca", "infra1", "etcd/ca") == [new]
    assert len(certificates(here, "4-rotate-ca", "infra1", "etcd/peer")) == 1
    assert not (here / "pki/prod/ca-4/cross.crt").exists()
    assert_valid_and_reproducible(here, "4-rotate-ca")
    done = run(here, "rotate-ca", "cluster.yaml")
    assert done.returncode == 4
    import_fake_receipts(here, "4-rotate-ca", 0)
    assert "5-rotate-ca" in rotate(here)


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("ca-4/cross.crt", "pki/prod/ca-4/cross.crt is missing"),
        ("ca-4/ca.key", "pki/prod/ca-4/ca.key is missing"),
        ("ca-4", "does not contain this cluster's CA"),
    ],
)
def test_a_store_that_lost_some_of_it(at: Path, refused: Callable[..., str], name: str, said: str) -> None:
    rotate(at)
    place = at / "pki/prod" / name
    shutil.rmtree(place) if place.is_dir() else place.unlink()
    assert said in refused(4, "rotate-ca", "cluster.yaml")


def test_the_pin_goes_with_it(here: Path) -> None:
    """The CA that is demanded is the one that hosts trust."""
    fingerprint = read_history_entries(here)[-1]["cas"][0]
    text = (here / "cluster.yaml").read_text()
    (here / "cluster.yaml").write_text(pinned(text, fingerprint))
    rotate(here)
    done = run(here, "rotate-ca", "cluster.yaml")
    assert done.returncode == 4
    new = read_history_entries(here)[-1]["cas"][1]
    assert new in done.stderr
    (here / "cluster.yaml").write_text(pinned(text, new))
    rotate(here)
    assert_valid_and_reproducible(here, "5-rotate-ca")


def pinned(text: str, fingerprint: str) -> str:
    document = yaml.safe_load(text)
    document["pki"] = {**document.get("pki", {}), "ca": {"fingerprint": fingerprint}}
    return yaml.safe_dump(document, sort_keys=False)
