"""The manual's steps that move a running cluster to the next golden image, while a client writes.

Each site starts on clones of one image. Its members move to a second image with their data disks, and then to a third
without them. The disks are bind mounts, and each is attached only after the first boot has been refused for lack of it.
"""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import Writer, keys_of
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, etcdctl, run_bundle, run_bundlegen
from tests.support.e2e.host_keys import HOST_KEYS, only_write_spec
from tests.support.e2e.image_baking import (
    FIRSTBOOT_DIR,
    FIRSTBOOT_UNIT,
    assert_is_member,
    read_firstboot_journal,
    wait_for_firstboot,
)
from tests.support.e2e.packer_builds import BUILDER, generate_ssh_key
from tests.support.e2e.running_cluster import wait_until
from tests.support.manual import inline_commands_for, read_code_blocks

pytestmark = pytest.mark.long("takes minutes; test_replace.py and tests/shell/test_firstboot.py cover its parts")

PAGE = "golden-images.md"
STOP, CHECK_HEALTH = (block.text for block in read_code_blocks(PAGE, "Move to the next image"))
[RECEIPT_COMMANDS] = (block.text for block in read_code_blocks(PAGE, "Import the receipts"))
WITH_DISK, WITHOUT_DISK = (command for command in inline_commands_for("workstation", PAGE) if "infra0" in command)
DISK = "/srv/disk"
PREPARE_IMAGE = f"""
mkdir -m 700 /var/lib/etcd
echo '{DISK} /var/lib/etcd none bind,nofail 0 0' >> /etc/fstab
rm -rf {USB_DIR} /var/lib/dbus/machine-id
truncate -s 0 /etc/machine-id
bash /usr/local/lib/bundlegen/bundle/install.sh hygiene
"""


@dataclass
class Site:
    """A cluster whose members are clones. A site with a signing key also has host keys."""

    cluster: BuiltCluster
    session: Session
    layers: Sequence[Path]
    signing_key: Path | None
    hosts: dict[str, Host] = field(default_factory=dict)

    def run_bundlegen(self, command: str) -> str:
        """Run a command of the manual or of the printed steps, and return its standard output."""
        words = shlex.split(command.replace(" --sign-key KEY", ""))[1:]
        if self.signing_key and words[0] != "reconcile" and "--sign-key" not in words:
            words += ["--sign-key", str(self.signing_key)]
        return run_bundlegen(words, self.cluster.directory).stdout

    def bake_image(self, name: str) -> Path:
        """Get the base bundle as ``packer`` prints, and return the layer of a new image."""
        steps = self.run_bundlegen("bundlegen packer cluster.yaml")
        if command := re.search(r"^1\. Build the base bundle:\n  (.*)", steps, re.MULTILINE):
            self.run_bundlegen(command[1])
        [directory] = re.findall(r'change_folder = "(.*)"', steps) or ["../../create"]
        [builder] = self.session.boot([BUILDER], self.layers)
        run_bundle(builder, self.cluster.directory / "out/prod-etcd/packer/qemu" / directory / "base.run", "bake")
        builder.write("/etc/image", name)
        builder.exec(["sh", "-ec", PREPARE_IMAGE])
        builder.power_off()
        image = builder.image(self.session.folder / f"{self.cluster.directory.name}-{name}")
        self.session.discard([builder])
        return image

    def boot_clone(self, name: str, image: Path) -> None:
        [address] = (host.address for host in self.cluster.hosts if host.name == name)
        spec = HostSpec(name, (f"{address}/24",), machine=image.name)
        [self.hosts[name]] = self.session.boot([spec], (image, *self.layers))
        if self.signing_key:
            self._enroll(self.hosts[name])

    def _enroll(self, clone: Host) -> None:
        wait_until(lambda: "Looking for this machine's bundle" in read_firstboot_journal(clone))
        self.run_bundlegen("bundlegen enroll cluster.yaml")
        run_bundle(clone, self.cluster.directory / "out/prod-etcd/enroll/enroll.run", "--output", USB_DIR)
        assert clone.exec(["systemctl", "is-active", FIRSTBOOT_UNIT], check=False).stdout == "activating\n"
        enrollment = self.cluster.directory / f"{clone.name}.enroll.json"
        enrollment.write_text(clone.read(f"{USB_DIR}/{enrollment.name}"))
        run_bundlegen(["enroll", "cluster.yaml", enrollment.name], self.cluster.directory)

    def deliver_bundle(self, name: str, change: str) -> None:
        change_dir, clone = self.cluster.with_change(change).change_dir, self.hosts[name]
        assert (change_dir / f"{name}.run").stat().st_size < 1 << 20
        for file in change_dir.glob("SHA256SUMS*"):
            clone.put(file, f"{FIRSTBOOT_DIR}/")
        clone.put(change_dir / f"{name}.run", f"{FIRSTBOOT_DIR}/{name}.part")
        clone.exec(["mv", f"{name}.part", f"{name}.run"], cwd=FIRSTBOOT_DIR)

    def attach_disk(self, name: str, disk: Path | None) -> None:
        clone = self.hosts[name]
        wait_until(lambda: "Trying again" in read_firstboot_journal(clone))
        clone.path(DISK).mkdir(mode=0o700)
        if disk is not None:
            run(["cp", "--archive", f"{disk}/.", clone.path(DISK)])
        clone.exec(["mount", "/var/lib/etcd"])

    def import_receipts(self, *names: str) -> None:
        fetch, reconcile = RECEIPT_COMMANDS.splitlines()
        on_host, on_workstation = fetch.removeprefix("ssh infra0 ").split(" | ")
        for name in names:
            with self.hosts[name].start(shlex.split(on_host), stdout=subprocess.PIPE) as sender:
                subprocess.run(shlex.split(on_workstation), stdin=sender.stdout, cwd=self.cluster.directory, check=True)
        self.run_bundlegen(reconcile)

    def move_member(self, name: str, image: Path, *, keeps_disk: bool) -> None:
        old_host = self.hosts[name]
        old_host.exec(["bash", "-ec", STOP])
        old_host.power_off()
        old_files = old_host.image(image.with_name(f"{image.name}-before-{name}"))
        self.session.discard([old_host])
        self.boot_clone(name, image)
        output = self.run_bundlegen((WITH_DISK if keeps_disk else f"{WITHOUT_DISK} --thin").replace("infra0", name))
        assert STOP.strip() in output
        self.deliver_bundle(name, re.findall(r"^Change (\S+) of ", output, re.MULTILINE)[0])
        self.attach_disk(name, old_files / DISK[1:] if keeps_disk else None)
        wait_for_firstboot(self.hosts[name])
        assert_is_member(self.hosts[name])
        self.hosts[name].exec(["bash", "-ec", CHECK_HEALTH], timeout=400)
        self.import_receipts(name)

    def list_member_ids(self) -> set[int]:
        options = (f"--endpoints={self.cluster.endpoints}", "--write-out=json")
        listing = etcdctl(self.session, self.cluster, *options, "member", "list", keys_of=self.hosts["infra0"])
        return {member["ID"] for member in json.loads(listing)["members"] if not member.get("isLearner")}


@pytest.fixture(scope="module", params=["default", "production"])
def site(
    request: pytest.FixtureRequest,
    make_cluster: Callable[..., BuiltCluster],
    session: Session,
    archives: tuple[Path, ...],
    layers: tuple[Path, ...],
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Site]:
    """Start a cluster on clones. The production site has host keys, signatures and the CIS profile."""
    downloads = tmp_path_factory.mktemp("downloads")
    for archive in archives:
        (downloads / f"{archive.parent.name}.tar").symlink_to(archive)
    fields, key = {"images": [f"{downloads}/*.tar"], "pki": {"encryptionAlgorithm": "ECDSA-P256"}}, None
    if request.param == "production":
        key = generate_ssh_key(downloads / "signing-key")
        trust = {"signer": "ops", "signers": [f"ops {key.with_suffix('.pub').read_text().strip()}"]}
        fields |= {"pki": HOST_KEYS, "trust": trust, "profile": "cis"}
    site = Site(make_cluster("prod-etcd", built_by=only_write_spec, **fields), session, layers, key)
    image, names = site.bake_image("first"), [host.name for host in site.cluster.hosts]
    for name in names:
        site.boot_clone(name, image)
    if key:
        site.run_bundlegen("bundlegen build cluster.yaml --thin")
    for name in names:
        site.deliver_bundle(name, "create")
    for name in names:
        site.attach_disk(name, None)
    for host in site.hosts.values():
        wait_for_firstboot(host)
    site.hosts["infra0"].exec(["bash", "-ec", CHECK_HEALTH], timeout=400)
    site.import_receipts(*names)
    yield site
    session.discard(session.hosts)


@pytest.mark.parametrize("keeps_disk", [True, False], ids=["with the data disk", "without the data disk"])
def test_all_members_move_to_the_next_image_without_losing_a_write_or_the_quorum(
    site: Site, keeps_disk: bool, tmp_path: Path
) -> None:
    name = "second" if keeps_disk else "third"
    image, old_ids = site.bake_image(name), site.list_member_ids()
    with Writer(site.session, site.cluster.endpoints.split(","), keys_of(site.hosts["infra0"], tmp_path)) as writer:
        for member in list(site.hosts):
            site.move_member(member, image, keeps_disk=keeps_disk)
    report, new_ids = writer.report, site.list_member_ids()
    print(f"{report.acknowledged} acknowledged, {len(report.lost)} lost, longest gap {report.longest_gap} s")
    assert report.harm() == "", report
    assert [host.read("/etc/image") for host in site.hosts.values()] == [name] * 3
    assert (len(new_ids), len(new_ids & old_ids)) == (3, 3 if keeps_disk else 0)
