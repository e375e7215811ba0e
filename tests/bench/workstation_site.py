"""Working directories of given shapes, for timing the commands of any release on them. No host is booted.

The release under test builds the first and the last changes. Those in between are copies, because a real one takes
seconds: each has its own settings, ID, payload digests and receipts, but the same certificates.
"""

from __future__ import annotations

import copy
import gzip
import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from hashlib import sha256
from itertools import cycle
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

from bundlegen import layout
from bundlegen.images.required import list_required_images
from bundlegen.spec.model import Cluster
from bundlegen.store.history_file import HISTORY_FILE
from bundlegen.store.lineage import compute_change_id
from tests.support import binaries, company_pki, enrollment, image_archives, sites
from tests.support.builds import make_spec_data, write_spec
from tests.support.company_pki import PASSPHRASE, write_private_file
from tests.support.etcd_database import make_snapshot
from tests.support.recovery import workstation

VERSION: Final = "v1.34.3"
ETCD_TAG: Final = "3.6.5-0"
_BINARY_SHARES: Final = {"kubelet": 25, "kubeadm": 30, "runc": 5, "containerd": 20, "ctr": 10}
"""The percentage of a member's payload, about as in the real releases. The images have the rest."""


class Shape(NamedTuple):
    """What a site has.

    Attributes:
        changes: The length of the history before the timed changes.
        receipts: The receipts of each host for each change.
        archived: How many of the changes have a directory in the output.
        megabytes: The uncompressed size of the binaries and images.
        is_protected: Whether changes are sealed and signed, and the CA key is encrypted.
        is_image_heavy: Whether most of the payload is compressed image archives, and changes are thin.
    """

    members: int
    control_planes: int = 0
    algorithm: str = "RSA-2048"
    changes: int = 1
    receipts: int = 1
    archived: int = 1
    megabytes: int = 0
    is_protected: bool = True
    is_image_heavy: bool = False
    network: str = "10.1.{}.{}"
    profile: str = ""

    def shrink(self) -> Shape:
        """Return a site of the same kind that takes seconds, to try the benchmark itself."""
        limits = {"members": 3, "control_planes": 1, "changes": 4, "archived": 3, "receipts": 2, "megabytes": 2}
        sizes: dict[str, Any] = {name: min(getattr(self, name), limit) for name, limit in limits.items()}
        return self._replace(algorithm="ECDSA-P256", **sizes)


def write_inputs(directory: Path, shape: Shape) -> None:
    """Write the specification, the downloads, the keys and a snapshot into a new directory."""
    directory.mkdir(parents=True)

    def list_hosts(prefix: str, subnet: int, count: int) -> list[dict[str, str]]:
        return [{"name": f"{prefix}{n}", "address": shape.network.format(subnet, n + 1)} for n in range(count)]

    spec = make_spec_data(kubernetesVersion=VERSION, etcd={"imageTag": ETCD_TAG})
    spec |= {"hosts": list_hosts("infra", 1, shape.members), "pki": {"encryptionAlgorithm": shape.algorithm}}
    if shape.control_planes:
        spec["controlPlane"] = {"hosts": list_hosts("cp", 2, shape.control_planes)}
        if ":" in shape.network:
            spec["controlPlane"]["clusterConfiguration"] = {"networking": {"serviceSubnet": "fd00:10:96::/112"}}
    if shape.profile:
        spec["profile"] = shape.profile
    if shape.megabytes:
        spec |= _write_downloads(directory, shape, list_required_images(Cluster.model_validate(spec)))
    write_private_file(directory / "passphrase", f"{PASSPHRASE}\n")
    write_private_file(directory / "passphrases", f"{PASSPHRASE}\n" * 2)
    if shape.is_protected:
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key"], cwd=directory, check=True)
        (directory / "signers").write_text(f"{sites.SIGNER} {(directory / 'key.pub').read_text()}")
        spec["trust"] = {"signer": sites.SIGNER, "allowedSigners": "signers"}
        spec["pki"] |= {"seal": True, "encryptCaKey": True}
    (directory / "snap.db").write_bytes(make_snapshot("3.6.0"))
    write_spec(directory, spec)


def _write_downloads(directory: Path, shape: Shape, images: tuple[str, ...]) -> dict[str, Any]:
    """Write binaries and images that compress like real ones, and return the fields that name them."""
    source, percent = _read_machine_code(), shape.megabytes * 10_000
    shares = {name: share // 3 if shape.is_image_heavy else share for name, share in _BINARY_SHARES.items()}

    def take(size: int) -> bytes:
        content = bytearray()
        while len(content) < size:
            content += next(source)
        return bytes(content[:size])

    def make(name: str, version: str) -> bytes:
        return binaries.make_executable(name, version, padding=take(shares[name] * percent))

    section = binaries.write_release_files(directory, VERSION)
    for name, version in (("kubelet", VERSION), ("kubeadm", VERSION), ("runc", "v1.3.4")):
        (directory / section[name]).write_bytes(make(name, version))
    files = binaries.make_containerd_files() | {f"bin/{name}": make(name, "v2.1.5") for name in ("containerd", "ctr")}
    (directory / section["containerd"]).write_bytes(binaries.make_tar_gz(files))
    for number, image in enumerate(images):
        layer = image_archives.make_tar({"program": take((100 - sum(shares.values())) * percent // len(images))})
        archive = image_archives.make_tar(image_archives.make_docker_archive_files(image, content=layer))
        name, content = ("tar.gz", gzip.compress(archive, 1)) if shape.is_image_heavy else ("tar", archive)
        (directory / f"downloads/{number}.{name}").write_bytes(content)
    return {"binaries": section, "images": ["downloads/*.tar*"]}


def _read_machine_code() -> Iterator[bytes]:
    libraries = [path for path in sorted(Path("/usr/lib").rglob("*.so*")) if path.is_file() and not path.is_symlink()]
    return map(Path.read_bytes, cycle(libraries))


def edit_setting(site: Path, value: int) -> None:
    """Edit the specification, so that the next build is a change for every member."""
    spec = json.loads((site / "cluster.yaml").read_text())
    spec["etcd"]["extraArgs"] = {"snapshot-count": str(value)}
    write_spec(site, spec)


def write_receipts(site: Path, change: str) -> None:
    """Fill ``receipts/`` with a receipt from each host of ``change``."""
    shutil.rmtree(site / "receipts", ignore_errors=True)
    directory = site / "out/prod" / change
    for bundle in directory.glob(f"*{layout.BUNDLE_SUFFIX}"):
        enrollment.write_receipt(site / f"receipts/{bundle.stem}.json", directory, bundle.stem)


def describe_members(site: Path) -> list[dict[str, Any]]:
    """Return the facts of healthy members. This reads the history for each, so call it while that is short."""
    (site / sites.PKI).symlink_to("pki")
    hosts = json.loads((site / "cluster.yaml").read_text())["hosts"]
    facts = [workstation.describe_member(SimpleNamespace(directory=site), host["name"]) for host in hosts]
    (site / sites.PKI).unlink()
    return facts


def write_reports(site: Path, members: list[dict[str, Any]], change: str) -> None:
    """Fill ``reports/`` as if the members ran ``change``."""
    (site / "reports").mkdir()
    for facts in members:
        facts["installed"]["change"] = change
        (site / f"reports/{facts['host']}.report.txt").write_text(workstation.format_report(facts))


def lengthen_history(site: Path, shape: Shape) -> int:
    """Follow the first change and its receipts with copies, and return the number of the next change."""
    path = site / "pki/prod" / HISTORY_FILE
    entries = [json.loads(line) for line in path.read_text().splitlines()]
    (first,) = (entry for entry in entries if entry["entry"] == "change")
    receipts = [entry for entry in entries if entry["entry"] == "receipt"]
    assert receipts, "reconcile has imported no receipt"
    members = [{"name": host["name"], "address": host["address"]} for host in first["spec"]["hosts"]]
    parent = first["id"]
    with path.open("a") as history:
        for number in range(2, shape.changes + 1):
            name = layout.change_name(number, "configure")
            change = copy.deepcopy(first) | {"number": number, "name": name, "operation": "configure"}
            change |= {"membersBefore": members, "parent": parent, "id": compute_change_id(parent, name, None)}
            change["spec"]["etcd"]["extraArgs"] = {"snapshot-count": str(100_000 + number)}
            for host, bundle in change["hosts"].items():
                bundle["payloadDigest"] = _make_digest(number, host)
            parent = change["id"]
            copies = [
                receipt
                | {"number": number, "payloadDigest": _make_digest(number, receipt["host"])}
                | {"receiptDigest": _make_digest(number, receipt["host"], run)}
                for receipt in receipts
                for run in range(shape.receipts)
            ]
            history.writelines(f"{json.dumps(entry, separators=(',', ':'))}\n" for entry in (change, *copies))
    return shape.changes + 1


def _make_digest(*parts: object) -> str:
    return sha256(repr(parts).encode()).hexdigest()


def write_archive(site: Path, shape: Shape) -> None:
    """Fill ``archive/`` with links to the first change, which stand for the directories of a long history."""
    for number in range(shape.archived):
        shutil.copytree(site / "out/prod/create", site / f"archive/{number}/create", copy_function=os.link)


def write_other_specs(site: Path) -> None:
    """Write the site's specification for ``enroll``, which needs host keys, and for ``adopt``, which needs a CA."""
    spec = json.loads((site / "cluster.yaml").read_text())
    spec.pop("trust", None)
    write_spec(site, spec | {"name": "enrolled", "pki": {"keys": "host"}}, "enrolled.yaml")
    ca = company_pki.make_ca("etcd-ca")
    pki = {"encryptionAlgorithm": spec["pki"]["encryptionAlgorithm"], "ca": company_pki.write_pem(site / "etcd-ca", ca)}
    write_spec(site, spec | {"name": "adopted", "pki": pki}, "adopted.yaml")
