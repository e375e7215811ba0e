"""Encrypted and intermediate CAs in a cluster whose hosts generate their own keys."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.builds import read_tree
from tests.support.company_pki import PASSPHRASE, ROOT_CA, WITH_PASSPHRASE, make_ca, write_pkcs12, write_private_file
from tests.support.enrolled_cluster import HOST_KEYS, MEMBERS, EnrolledCluster


@pytest.mark.long("each feature has faster tests of its own")
def test_only_signing_keys_are_written_unencrypted_from_creation_through_rotation_and_renewal(tmp_path: Path) -> None:
    cluster, ca = EnrolledCluster(tmp_path), make_ca("etcd CA", ROOT_CA, days=400)
    write_private_file(tmp_path / "passphrase", PASSPHRASE)
    cluster.write_spec()
    cluster.enroll(*MEMBERS)

    def build_and_install(*args: str) -> int:
        """Return the index of the key set that the change certifies."""
        change, _ = cluster.build(*args)
        cluster.install(change, *MEMBERS)
        assert "No secrets in 3 of 3" in cluster.run("audit", str(change)).stdout
        assert change.stat().st_mode & 0o777 == 0o755
        return cluster.find_certified(change, "infra0")

    assert build_and_install("build", "--encrypt-ca-key", *WITH_PASSPHRASE) == 0
    cluster.write_spec(pki={**HOST_KEYS, "ca": write_pkcs12(tmp_path / "ca.pfx", ca)})
    assert build_and_install("rotate-ca", *WITH_PASSPHRASE) == 1
    assert build_and_install("rotate-ca") == 1
    write_pkcs12(tmp_path / "ca.pfx", make_ca("etcd CA", ROOT_CA, key=ca.key))
    assert build_and_install("rotate-ca", *WITH_PASSPHRASE) == 3
    assert build_and_install("renew", *WITH_PASSPHRASE) == 4

    files = read_tree(tmp_path / "pki")
    keys = [name for name, content in files.items() if b"PRIVATE KEY" in content]
    assert [name for name in keys if not name.startswith("prod/signing/")] == ["prod/ca/ca.key"]
    assert b"ENCRYPTED PRIVATE KEY" in files["prod/ca/ca.key"]
