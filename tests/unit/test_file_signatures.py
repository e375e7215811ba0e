"""Detection of wrong input files by their leading bytes."""

from __future__ import annotations

import bz2
import gzip
import lzma
import tarfile
import zipfile
from pathlib import Path

import pytest

from bundlegen.errors import SpecError, UsageError
from bundlegen.snapshot.validation import check_snapshot_file
from bundlegen.spec.load import load_spec
from bundlegen.spec.model import Cluster
from tests.support.builds import make_spec_data

VALID_SPEC = "name: a\nkubernetesVersion: v1.31.4\nhosts: [{name: h0, address: 10.0.0.1}]\n"


@pytest.mark.parametrize("file_format", ["gzip", "xz", "bzip2", "tar", "ZIP"])
def test_compressed_or_archived_snapshot_error_names_the_format(tmp_path: Path, file_format: str) -> None:
    plain, packed = tmp_path / "s.db", tmp_path / "packed"
    plain.write_bytes(bytes(range(256)) * 8)
    if file_format == "tar":
        with tarfile.open(packed, "w") as archive:
            archive.add(plain, "s.db")
    elif file_format == "ZIP":
        with zipfile.ZipFile(packed, "w") as zipped:
            zipped.write(plain, "s.db")
    else:
        packed.write_bytes({"gzip": gzip, "xz": lzma, "bzip2": bz2}[file_format].compress(plain.read_bytes()))
    with pytest.raises(UsageError, match=file_format):
        check_snapshot_file(packed, tmp_path / "cluster.yaml", Cluster.model_validate(make_spec_data()))


def test_swapped_certificate_and_key_are_reported_as_one_problem(tmp_path: Path) -> None:
    (tmp_path / "ca.crt").write_text("-----BEGIN CERTIFICATE-----\n")
    (tmp_path / "ca.key").write_text("-----BEGIN RSA PRIVATE KEY-----\n")
    path = tmp_path / "cluster.yaml"
    path.write_text(VALID_SPEC + "pki: {ca: {certificate: ca.key, key: ca.crt}}\n")
    with pytest.raises(SpecError) as caught:
        load_spec(path)
    assert [(problem.field, problem.hint) for problem in caught.value.problems] == [
        ("pki.ca", "use certificate: ca.crt and key: ca.key")
    ]
