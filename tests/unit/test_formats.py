"""Files that are something else than what is asked for, and say so by how they begin."""

from __future__ import annotations

import bz2
import gzip
import lzma
import tarfile
import zipfile
from pathlib import Path

import pytest

from bundlegen.change.snapshot import compute_snapshot_digest
from bundlegen.errors import SpecError, UsageError
from bundlegen.spec.load import load_spec

GOOD = "name: a\nkubernetesVersion: v1.31.4\nhosts: [{name: h0, address: 10.0.0.1}]\n"


@pytest.mark.parametrize("how", ["gzip", "xz", "bzip2", "tar", "ZIP"])
def test_a_packed_snapshot_is_said_to_be_packed(tmp_path: Path, how: str) -> None:
    plain, packed = tmp_path / "s.db", tmp_path / "packed"
    plain.write_bytes(bytes(range(256)) * 8)
    if how == "tar":
        with tarfile.open(packed, "w") as archive:
            archive.add(plain, "s.db")
    elif how == "ZIP":
        with zipfile.ZipFile(packed, "w") as zipped:
            zipped.write(plain, "s.db")
    else:
        packed.write_bytes({"gzip": gzip, "xz": lzma, "bzip2": bz2}[how].compress(plain.read_bytes()))
    with pytest.raises(UsageError, match=how):
        compute_snapshot_digest(packed)


def test_a_swapped_certificate_and_key_are_one_problem(tmp_path: Path) -> None:
    (tmp_path / "ca.crt").write_text("-----BEGIN CERTIFICATE-----\n")
    (tmp_path / "ca.key").write_text("-----BEGIN RSA PRIVATE KEY-----\n")
    path = tmp_path / "cluster.yaml"
    path.write_text(GOOD + "pki: {ca: {certificate: ca.key, key: ca.crt}}\n")
    with pytest.raises(SpecError) as caught:
        load_spec(path)
    assert [(each.field, each.hint) for each in caught.value.problems] == [
        ("pki.ca", "write certificate: ca.crt and key: ca.key")
    ]
