"""Freeze the stores, receipts and change directories that a release writes, as tests/fixtures/releases/VERSION.tar.xz.

Run it as root, once for each release, as python -m tests.freeze_release. Never replace an archive of a release: it
stands for what users have. Before you freeze a new release, add its features to the sites below.

Usage:
  freeze_release VERSION...
"""

from __future__ import annotations

import json
import lzma
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

from docopt import docopt

from bundlegen.upstream import parse_version
from tests.older import RELEASED_ETCD_IMAGE, OldRelease
from tests.support import company_pki, enrollment, image_archives
from tests.support.binaries import write_release_files
from tests.support.builds import make_environment, make_spec_data, write_spec
from tests.support.etcd_database import make_snapshot_with_writes
from tests.support.frozen import ARCHIVES, BUILT_AT, SIGNER
from tests.support.operator import Operator
from tests.support.shell.sandbox import Sandbox

CENTURY: Final = {"certificateValidityPeriod": "860000h", "caCertificateValidityPeriod": "876000h"}
CONTROL_PLANE: Final = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}], "endpoint": "k8s.example.com"}
PASSPHRASE_FILES: Final = {
    4: b'"correct horse b\xe4ttery staple" \r\n',
    5: "correct horse bättery staple\r\n".encode("utf-8-sig"),
    6: "correct horse bättery staple\r\n".encode("utf-16"),
    7: "correct horse ba\u0308ttery staple".encode(),
}
"""The passphrase file that each release gets, as different editors save it."""
_PRINT_IDS: Final = """
import json, pathlib
from bundlegen.store.history_file import load_history
from bundlegen.store.lineage import ChangeGraph
stores = sorted(pathlib.Path().glob("*/pki/prod"))
print(json.dumps({s.parts[0]: {c.entry.name: c.id for c in ChangeGraph(load_history(s)).changes} for s in stores}))
"""


class Site:
    """A working directory of the release whose minor version is ``minor``."""

    def __init__(self, path: Path, release: OldRelease, minor: int) -> None:
        path.mkdir(parents=True)
        self.path, self.release, self.minor = path, release, minor
        self.spec: dict[str, Any] = {}

    def describe(self, hosts: int, pki: dict[str, Any] | None = None, **fields: Any) -> None:
        self.spec = make_spec_data(hosts) | fields
        self.spec["pki"] |= CENTURY | (pki or {})
        write_spec(self.path, self.spec)

    def edit(self, **fields: Any) -> None:
        self.spec |= fields
        write_spec(self.path, self.spec)

    def run(self, command: str) -> None:
        self.release.run(command.split(), self.path)

    def build(self, command: str, options: str = "") -> None:
        verb, _, operands = command.partition(" ")
        self.run(f"{verb} cluster.yaml {operands} {options} {'--source-date' if self.minor >= 2 else ''}")

    def confirm(self, name: str) -> None:
        """Simulate the receipts of a change, and import them."""
        change = self.path / "out/prod" / name
        for host in json.loads((change / "change.json").read_text())["hosts"]:
            enrollment.write_receipt(self.path / f"receipts/{name}-{host['name']}.json", change, host["name"])
        if self.minor >= 2:
            # The status is 6 if the change has steps besides the installs.
            self.release.run_all([(self.path, ["reconcile", f"out/prod/{name}", "receipts", "--pki", "pki"])])

    def discard_output(self, *names: str) -> None:
        """Delete change directories, as a site may do, to keep the archive small."""
        for name in names:
            shutil.rmtree(self.path / "out/prod" / name)


def freeze_plain(site: Site) -> None:
    """One member with the release's defaults. Its installer writes the receipts, and only the first is imported."""
    site.describe(1, manifest="rendered", kubelet={"binary": "/usr/local/sbin/kubelet"})
    site.build("build")
    with tempfile.TemporaryDirectory() as directory, Sandbox(Path(directory)) as host:
        host.path("/var/run").symlink_to("/run")

        def install(change: str) -> None:
            Operator(site.path, [host]).run_bundle(change)
            shutil.copytree(host.path("/var/lib/bundlegen/prod/receipts"), site.path / "receipts", dirs_exist_ok=True)

        install("create")
        if site.minor >= 2:
            site.run("reconcile out/prod/create receipts --pki pki")
            site.build("renew")
            install("2-renew")
    site.run("packer cluster.yaml")


def freeze_protected(site: Site) -> None:
    """Sealed and signed changes of every kind, with control planes, timers and an encrypted CA key."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", site.path / "id"], check=True)
    (site.path / "signers").write_text(f"{SIGNER} {(site.path / 'id.pub').read_text()}")
    options = "--seal --sign-key id"
    fields: dict[str, Any] = {}
    if site.minor >= 2:
        fields["backup"] = {"schedule": "Mon *-*-* 02:00", "keep": 3}
    if site.minor >= 3:
        options += " --ticket CHG1 --reason audit --requester ops --window Monday"
        fields["controlPlane"] = CONTROL_PLANE
        fields["trust"] = {"signer": SIGNER, "allowedSigners": "signers"}
        fields["health"] = {"metricsDirectory": "/var/lib/prometheus/node-exporter"}
    if site.minor >= 4:
        fields["profile"] = "cis"
    if site.minor >= 5:
        fields["backup"]["afterSnapshot"] = "/usr/local/bin/upload"
    if site.minor >= 6:
        fields["health"]["timer"] = True
    if site.minor >= 7:
        fields["maintenance"] = {"timer": True}
    site.describe(3, **fields)
    site.build("build", options)
    site.confirm("create")
    if site.minor < 2:
        return
    if site.minor >= 4:
        content = PASSPHRASE_FILES.get(site.minor, b"correct horse battery staple\n")
        company_pki.write_private_file(site.path / "passphrase", content)
        site.run("encrypt-ca-key prod --ca-passphrase-file passphrase")
        options += " --ca-passphrase-file passphrase"
    site.edit(etcd={"extraArgs": {"snapshot-count": "5000"}})
    site.build("build", options)
    site.confirm("2-configure")
    site.build("rotate-ca", options)
    site.run("withdraw cluster.yaml")
    site.build("replace infra1", options)
    site.confirm("4-replace")
    site.build(f"restore --snapshot sha256:{'5' * 64}", options)
    site.confirm("5-restore")
    site.discard_output("create", "2-configure")


def freeze_payload(site: Site) -> None:
    """Split bundles and a base bundle, with images and binaries in a file of their own."""
    (site.path / "images").mkdir()
    for name, image in (("etcd", RELEASED_ETCD_IMAGE), ("pause", image_archives.PAUSE)):
        files = image_archives.make_docker_archive_files(image)
        image_archives.write_image_archive(site.path / f"images/{name}.tar", files)
    fields = {"binaries": write_release_files(site.path, "v1.31.4")} if site.minor >= 4 else {}
    if site.minor >= 11:
        fields["etcd"] = {"imageTag": RELEASED_ETCD_IMAGE.rpartition(":")[2]}
    site.describe(2, images=["images/*.tar"], **fields)
    site.build("build", f"{'--thin' if site.minor >= 5 else '--shared-images'} --base --split 100K --extension txt")
    site.confirm("create")


def freeze_customized(site: Site) -> None:
    """An external CA, IPv6, and settings that the release accepted, even if a new cluster cannot have them."""
    with patch.object(company_pki, "datetime") as clock:
        clock.now.return_value = BUILT_AT - timedelta(days=1)
        root = company_pki.make_ca("Root CA", days=37000)
        ca = company_pki.make_ca("etcd CA", root, days=36900) if site.minor >= 4 else root
    (site.path / "ca.crt").write_bytes(ca.certificate_pem)
    company_pki.write_private_file(site.path / "ca.key", ca.key_pem)
    kubelet: dict[str, Any] = {"cgroupDriver": "cgroupfs", "extraConfig": {"failSwapOn": False}}
    flags = {"quota-backend-bytes": "8589934592"}
    fields = {}
    if site.minor == 1:
        kubelet |= {"configFile": "/srv/kubelet/etcd.yaml", "binary": "/srv/bin/kubelet"}
        flags["enable-grpc-gateway"] = "false"
    if site.minor == 2:
        kubelet["extraConfig"]["maxPod"] = 10
        flags["log-level"] = "verbose"
        fields["backup"] = {"schedule": "0 2 * * *"}
    site.describe(
        2,
        kubernetesVersion="v1.34.2",
        ports={"client": 12379, "peer": 12380, "metrics": 12381},
        kubelet=kubelet,
        etcd={"dataDir": "/data/etcd", "initialClusterToken": "here", "extraArgs": flags},
        **fields,
    )
    pki = {**site.spec["pki"], "caKeyHost": "none", "ca": {"certificate": "ca.crt", "key": "ca.key"}}
    del pki["caCertificateValidityPeriod"]
    hosts = [
        {"name": f"infra{n}", "address": f"fd00:10::{n + 1}", "machineID": f"{n + 1}" * 32, "extraSANs": [f"e{n}.net"]}
        for n in range(2)
    ]
    site.edit(pki=pki, hosts=hosts)
    site.build("build")
    site.confirm("create")


def freeze_host_keys(site: Site) -> None:
    """So many members that the history has the compact encoding. They generate their own keys, and one is stolen."""
    site.describe(10, pki={"keys": "host"})
    for host in site.spec["hosts"]:
        enrollment.write_enrollment(site.path / "enrollments", host["name"], enrollment.generate_keys(host["name"]))
    site.run("enroll cluster.yaml enrollments")
    site.build("build")
    site.confirm("create")
    if site.minor >= 5:
        site.run("enroll cluster.yaml --stolen infra9")
        enrollment.write_enrollment(site.path / "enrollments", "infra9", enrollment.generate_keys("infra9"))
        site.run("enroll cluster.yaml enrollments/infra9.enroll.json")
    shutil.rmtree(site.path / "out")


def freeze_moved_in(site: Site) -> None:
    """A cluster that starts from the snapshot of another one, and is in the middle of a CA rotation."""
    site.describe(1)
    site.build(f"restore --snapshot sha256:{'6' * 64}")
    site.confirm("1-restore")
    site.build("rotate-ca")


def freeze_sealed_snapshot(site: Site) -> None:
    """A restore whose snapshot travels sealed, with a ticket that is closed."""
    site.describe(1)
    site.build("build")
    site.confirm("create")
    (site.path / "night.db").write_bytes(make_snapshot_with_writes([(b"/registry/secrets/default/db", b"value")]))
    site.build("restore --snapshot night.db", "--ticket CHG2")
    site.confirm("2-restore")
    site.discard_output("create")


def freeze_rotated(site: Site) -> None:
    """A ticket that the store has signed, followed by a complete CA rotation, which replaces the signing key."""
    site.describe(1)
    site.build("build", "--ticket CHG3")
    site.confirm("create")
    for name in ("2-rotate-ca", "3-rotate-ca"):
        site.build("rotate-ca")
        site.confirm(name)
    site.discard_output("2-rotate-ca")


FIRST_RELEASE_BY_SITE: Final[dict[Callable[[Site], None], int]] = {
    freeze_plain: 1,
    freeze_protected: 1,
    freeze_payload: 1,
    freeze_customized: 1,
    freeze_host_keys: 4,
    freeze_moved_in: 5,
    freeze_sealed_snapshot: 11,
    freeze_rotated: 12,
}


def freeze_release(version: str, directory: Path) -> None:
    """Write the archive of a release, with ids.json: the ID of each change, as 0.10 or the release itself has it."""
    minor, sites = parse_version(version)[1], directory / "sites"
    release = OldRelease(directory / "release", version, SOURCE_DATE_EPOCH=str(int(BUILT_AT.timestamp())))
    for freeze, first_minor in FIRST_RELEASE_BY_SITE.items():
        if minor >= first_minor:
            freeze(Site(sites / freeze.__name__.removeprefix("freeze_").replace("_", "-"), release, minor))
    OldRelease(directory / "reader", version if minor >= 10 else "0.10.0")
    environment = make_environment(PYTHONPATH=str(directory / "reader"))
    ids = subprocess.check_output([sys.executable, "-P", "-c", _PRINT_IDS], cwd=sites, env=environment)
    (sites / "ids.json").write_bytes(ids)
    # The dictionary must reach back to the previous copy of each installer.
    filters = [{"id": lzma.FILTER_LZMA2, "preset": 6, "dict_size": 32 << 20}]
    with (
        lzma.open(ARCHIVES / f"{version}.tar.xz", "xb", filters=filters) as stream,
        tarfile.open(fileobj=stream, mode="w") as archive,
    ):
        for path in sorted(sites.iterdir()):
            archive.add(path, path.name)


if __name__ == "__main__":
    for name in docopt(__doc__)["VERSION"]:
        with tempfile.TemporaryDirectory() as work_dir:
            freeze_release(name, Path(work_dir))
