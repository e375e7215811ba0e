"""Errors for PKI stores with damaged, misplaced or insecure files."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest

from bundlegen.errors import StoreError
from bundlegen.pki.catalog import RequiredCertificates
from bundlegen.store.private_files import StagedFiles
from bundlegen.store.store import preview_issuance
from tests.support.pki import NOW, issue_missing_certs, make_pki_cluster


@pytest.fixture
def store(tmp_path: Path) -> Path:
    """Return the store of a two-host cluster."""
    issue_missing_certs(tmp_path / "pki", make_pki_cluster(2))
    return tmp_path / "pki" / "prod"


def expect_store_error(store: Path) -> StoreError:
    """Return the error that issuance raises, after asserting that a preview raises the same and nothing is modified."""
    before = read_store(store)
    with pytest.raises(StoreError) as excinfo:
        issue_missing_certs(store.parent, make_pki_cluster(2))
    with pytest.raises(StoreError) as preview_excinfo:
        preview_issuance(store.parent, RequiredCertificates(make_pki_cluster(2)), NOW)
    assert preview_excinfo.value.lines() == excinfo.value.lines()
    assert read_store(store) == before
    assert "PRIVATE" not in str(excinfo.value)
    assert excinfo.value.hint
    return excinfo.value


def read_store(store: Path) -> dict[str, bytes | str]:
    contents: dict[str, bytes | str] = {}
    for path in sorted(store.rglob("*")):
        if path.name != ".lock":
            contents[str(path)] = (
                str(path.readlink()) if path.is_symlink() else path.read_bytes() if path.is_file() else ""
            )
    return contents


def find_store_file(store: Path, name: str) -> Path:
    """Resolve ``name`` in the store. A leaf name such as ``etcd-server.crt`` refers to infra0."""
    if name.startswith(("ca/", "store.json")):
        return store / name
    kind, _, suffix = name.partition(".")
    return next((store / "hosts" / "infra0").glob(f"*{kind}-[0-9a-f]*")) / f"tls.{suffix}"


FILES = ["ca/ca.crt", "ca/ca.key", "etcd-server.crt", "etcd-server.key", "apiserver-etcd-client.key", "store.json"]


def delete(path: Path) -> None:
    path.unlink()


def truncate(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:100])


def make_empty(path: Path) -> None:
    path.write_bytes(b"")


def write_garbage(path: Path) -> None:
    path.write_bytes(b"\x00\xff" * 50)


def replace_with_directory(path: Path) -> None:
    path.unlink()
    path.mkdir()


def replace_with_symlink(path: Path) -> None:
    path.rename(path.with_suffix(".away"))
    path.symlink_to(path.with_suffix(".away"))


def replace_with_fifo(path: Path) -> None:
    path.unlink()
    os.mkfifo(path, 0o600)


def make_group_readable(path: Path) -> None:
    path.chmod(0o640)


def make_world_readable(path: Path) -> None:
    path.chmod(0o604)


DAMAGES = [
    delete,
    truncate,
    make_empty,
    write_garbage,
    replace_with_directory,
    replace_with_symlink,
    replace_with_fifo,
    make_group_readable,
    make_world_readable,
]


@pytest.mark.parametrize("damage", DAMAGES, ids=lambda function: function.__name__)
@pytest.mark.parametrize("name", FILES)
def test_error_names_the_damaged_file(name: str, damage: Callable[[Path], None], store: Path) -> None:
    path = find_store_file(store, name)
    damage(path)
    if path.is_fifo():
        with pytest.raises(StoreError):
            issue_missing_certs(store.parent, make_pki_cluster(2))
        return
    error = expect_store_error(store)
    assert str(path) in error.message


def test_error_names_a_key_that_does_not_match_its_certificate(store: Path) -> None:
    key = find_store_file(store, "etcd-peer.key")
    shutil.copy(find_store_file(store, "etcd-server.key"), key)
    assert str(key) in expect_store_error(store).message


def test_ca_copied_from_another_store_is_refused(store: Path, tmp_path: Path) -> None:
    issue_missing_certs(tmp_path / "other", make_pki_cluster(2))
    for name in ("ca.crt", "ca.key"):
        shutil.copy(tmp_path / "other" / "prod" / "ca" / name, store / "ca" / name)
    expect_store_error(store)


@pytest.mark.parametrize("name", ["ca", "hosts/infra0"])
def test_missing_ca_directory_is_refused_and_missing_host_is_reissued(name: str, store: Path) -> None:
    shutil.rmtree(store / name)
    if name == "ca":
        assert f"{store / 'ca'} is missing" in expect_store_error(store).message
    else:
        assert len(issue_missing_certs(store.parent, make_pki_cluster(2)).issuance_messages) == 4


def test_rsa_key_with_one_changed_character_is_refused(tmp_path: Path) -> None:
    cluster = make_pki_cluster(1, encryptionAlgorithm="RSA-2048")
    issue_missing_certs(tmp_path, cluster)
    key = find_store_file(tmp_path / "prod", "etcd-peer.key")
    lines = key.read_bytes().split(b"\n")
    line = lines[len(lines) // 2]
    lines[len(lines) // 2] = line[:20] + (b"A" if line[20:21] != b"A" else b"B") + line[21:]
    key.write_bytes(b"\n".join(lines))
    with pytest.raises(StoreError, match=r"etcd-peer-[0-9a-f]{16}/tls\.key"):
        issue_missing_certs(tmp_path, cluster)


@pytest.mark.parametrize("mode", [0o750, 0o705, 0o777])
def test_store_accessible_to_other_users_is_refused(mode: int, store: Path) -> None:
    store.chmod(mode)
    error = expect_store_error(store)
    assert error.message == f"{store} is accessible to other users (mode {mode:04o})"
    assert f"chmod -R go-rwx {store}" in error.hint


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to change the owner of a store")
def test_store_owned_by_another_user_is_refused(store: Path) -> None:
    os.chown(store, 65534, 65534)
    assert "65534" in expect_store_error(store).message
    os.chown(store, 0, 0)
    os.chown(find_store_file(store, "etcd-server.key"), 65534, 65534)
    assert str(find_store_file(store, "etcd-server.key")) in expect_store_error(store).message


def test_pki_directory_writable_by_others_is_refused_unless_sticky(store: Path) -> None:
    pki_dir = store.parent.rename(store.parent.with_name("my pki"))
    pki_dir.chmod(0o775)
    with pytest.raises(StoreError) as excinfo:
        issue_missing_certs(pki_dir, make_pki_cluster(2))
    assert excinfo.value.hint == f"chmod go-w '{pki_dir}'"
    pki_dir.chmod(0o1777)
    assert issue_missing_certs(pki_dir, make_pki_cluster(2)).issuance_messages == ()


def test_pki_path_that_is_a_file_is_refused_with_a_hint(tmp_path: Path) -> None:
    (tmp_path / "pki").write_text("")
    with pytest.raises(StoreError) as excinfo:
        issue_missing_certs(tmp_path / "pki", make_pki_cluster(2))
    assert "--pki" in excinfo.value.hint


def test_store_of_another_cluster_is_refused(store: Path) -> None:
    cluster = make_pki_cluster(2)
    store.rename(store.with_name("test"))
    with pytest.raises(StoreError, match=r"store\.json"):
        issue_missing_certs(store.parent, cluster.model_copy(update={"name": "test"}))


def test_store_with_newer_format_is_refused_and_not_modified(store: Path) -> None:
    path = store / "store.json"
    path.write_text(path.read_text(encoding="utf-8").replace('"format": 2', '"format": 3'), encoding="utf-8")
    expect_store_error(store)


@pytest.mark.parametrize("text", ["[]", "{}", '{"format": 1}', '{"format": 1, "ca": {"source": "x"}}', "nonsense"])
def test_invalid_store_json_is_reported_as_damaged(text: str, store: Path) -> None:
    (store / "store.json").write_text(text, encoding="utf-8")
    assert f"{store / 'store.json'} is damaged" in expect_store_error(store).message


@pytest.mark.parametrize("kind", ["directory", "non-empty directory", "file"])
def test_commit_refuses_to_overwrite_an_existing_destination(kind: str, tmp_path: Path) -> None:
    destination = tmp_path / "place"
    if kind == "file":
        destination.write_bytes(b"mine")
    else:
        destination.mkdir()
    if kind == "non-empty directory":
        (destination / "tls.key").write_bytes(b"mine")
    with StagedFiles(tmp_path) as staged:
        staged.add_directory(destination, {"tls.key": b"other"})
        with pytest.raises(StoreError):
            staged.commit()
    remaining = {path.relative_to(tmp_path).as_posix() for path in tmp_path.rglob("*")}
    assert remaining == {"place"} | ({"place/tls.key"} if kind == "non-empty directory" else set())
    assert all(path.read_bytes() == b"mine" for path in tmp_path.rglob("*") if path.is_file())


def test_error_for_a_damaged_key_contains_no_key_material(store: Path) -> None:
    key = find_store_file(store, "etcd-server.key")
    secret = key.read_text(encoding="ascii").splitlines()[1]
    key.write_bytes(key.read_bytes()[:-30])
    error = expect_store_error(store)
    assert secret not in repr(error) + str(error.__cause__) + str(error.__context__) + "".join(error.lines())


def test_clock_before_the_start_of_validity_is_refused(store: Path) -> None:
    with pytest.raises(StoreError):
        issue_missing_certs(store.parent, make_pki_cluster(2), NOW - timedelta(days=1))
