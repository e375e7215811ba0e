"""Enrollment files and receipts as they come back on a USB drive or through a ticket system."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support import enrollment
from tests.support.enrolled_cluster import MEMBERS, EnrolledCluster, create_cluster

ENCODINGS: dict[str, Callable[[str], bytes]] = {
    "infra0": lambda text: f"```json\n{text}\n```".replace("\n", "\r\n").encode("utf-16"),
    "infra1": lambda text: text.replace("\n", "\r\r\n").encode("utf-8-sig"),
    "infra2": lambda text: text.replace("\n", "\r").encode(),
}


def mangle(path: Path, host: str, name: str) -> None:
    text = path.read_text()
    path.unlink()
    path.with_name(name).write_bytes(ENCODINGS[host](text))


def test_renamed_and_reencoded_enrollments_are_imported_and_other_files_are_named(tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec()
    for host, name in zip(MEMBERS, ("INFRA0.ENROLL.JSON", "infra1.enroll (1).json.txt", "INFRA2~1.JSO"), strict=True):
        mangle(enrollment.write_enrollment(tmp_path / "usb", host, cluster.generate(host)), host, name)
    (tmp_path / "usb/attachments.zip").write_bytes(b"PK\x03\x04")
    assert "skipped usb/attachments.zip" in cluster.run("enroll", "cluster.yaml", "usb").stderr
    change, _ = cluster.build()
    assert [cluster.find_certified(change, host) for host in MEMBERS] == [0, 0, 0]


@pytest.mark.parametrize(
    ("name", "problem"),
    [("infra0.enroll (1).json", "has other keys for infra0"), ("INFRA1.ENROLL.JSON", "named after")],
)
def test_renamed_enrollment_that_contradicts_another_name_is_refused(name: str, problem: str, tmp_path: Path) -> None:
    cluster = EnrolledCluster(tmp_path)
    cluster.write_spec()
    mangle(enrollment.write_enrollment(tmp_path / "usb", "infra0", cluster.generate("infra0")), "infra0", name)
    enrollment.write_enrollment(tmp_path / "usb", "infra0", cluster.generate("infra0"))
    assert problem in cluster.run("enroll", "cluster.yaml", "usb", expect=6).stderr


def test_renamed_and_reencoded_receipts_are_accepted_and_a_copy_is_no_replay(tmp_path: Path) -> None:
    cluster = create_cluster(tmp_path)
    receipts = tmp_path / "receipts"
    for host, name in zip(MEMBERS, ("INFRA0.JSON", "infra1.json.txt", "attachment-7"), strict=True):
        enrollment.write_receipt(receipts / f"{host}.json", tmp_path / "out/prod/create", host)
        mangle(receipts / f"{host}.json", host, name)
    (receipts / "INFRA0.BAK").write_bytes((receipts / "INFRA0.JSON").read_bytes())
    (receipts / "empty.txt").touch()
    output = json.loads(cluster.run("reconcile", "out/prod/create", "receipts", "--json").stdout)
    assert (output["complete"], output["passedOver"]) == (True, ["receipts/empty.txt", "receipts/INFRA0.JSON"])
