"""The printed steps through three golden images, while a client writes and watches.

Each site starts on clones of one image that the real Packer has baked. Its members move to a second image without their
data disks, are renewed, and move to a third image with their disks. The disks are bind mounts. In each cycle, one clone
has given up before its bundle arrives. Clones with host keys run their bundles from a drive. The others install at
their first boot, and one of them gets its disks only after its install has been refused.
"""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest
import yaml

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import SYSTEM_PATH, run
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.e2e.rig.writer import Writer, keys_of
from tests.support.cli import run_bundlegen
from tests.support.e2e.bare_hosts import bare_layers, release_spec_fields
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, etcdctl
from tests.support.e2e.host_keys import HOST_KEYS, only_write_spec
from tests.support.e2e.image_baking import (
    FIRSTBOOT_CONF_PATH,
    FIRSTBOOT_UNIT,
    assert_is_member,
    read_firstboot_journal,
)
from tests.support.e2e.packer_builds import BUILDER_ADDRESS, boot_ssh_builder, generate_ssh_key
from tests.support.e2e.running_cluster import wait_until
from tests.support.e2e.site_preparation import prepare_site
from tests.support.manual import inline_commands_for, read_code_blocks
from tests.support.operator import Operator
from tests.support.packer_templates import require_current_packer

pytestmark = pytest.mark.long("takes minutes; test_replace.py and tests/shell/test_firstboot.py cover its parts")

PAGE = "golden-images.md"
_, _, BAKING_COMMANDS, _ = (block.text for block in read_code_blocks(PAGE, "Bake the image"))
FIRST_BUILD, CODE_COMMANDS, DELIVERY_COMMANDS, RECEIPT_COMMANDS = (
    block.text for block in read_code_blocks(PAGE, "The first boot")
)
MOVE_COMMANDS = [
    *(block.text.strip() for block in read_code_blocks(PAGE, "Move to the next image")),
    *(command.replace("infra0", "HOST") for command in inline_commands_for("workstation", PAGE) if "infra0" in command),
]
DISK = "/srv/disk"
PREPARE_IMAGE = f"""#!/bin/sh -e
mkdir -p -m 700 /var/lib/etcd
echo '{DISK} /var/lib/etcd none bind,nofail 0 0' >> /etc/fstab
"""
SLOW_OPERATOR_HOST, LATE_DISK_HOST = "infra0", "infra1"


class ImageOperator(Operator):
    """The operator of a cluster whose members are clones.

    Attributes:
        steps: The commands that ``packer`` has printed for the current image.
    """

    machines: dict[str, Host]

    def __init__(self, built: BuiltCluster, session: Session, layers: Sequence[Path], **variables: str) -> None:
        super().__init__(built.directory, cluster=built.name)
        self.built, self.session, self.layers, self.variables = built, session, layers, variables
        self.has_host_keys = self.spec["pki"].get("keys") == "host"
        self.steps: list[str] = []

    def find_step(self, text: str) -> str:
        [command] = (command for command in self.steps if text in command)
        return command

    def run_on_host(self, name: str, command: str) -> None:
        result = self.machines[name].exec(["bash", "-ec", command], timeout=600, check=False)
        assert result.returncode == 0, result.stdout + result.stderr + read_firstboot_journal(self.machines[name])

    def bake_image(self, name: str) -> Path:
        """Follow the printed steps with the null builder, and return the layer of the new image."""
        self.steps = re.findall(r"^  +(\S.*)", self.type("bundlegen packer cluster.yaml"), re.MULTILINE)
        assert set(BAKING_COMMANDS.splitlines()) < set(self.steps)
        self.type(self.steps[0])
        key = self.directory / "builder-key"
        templates = self.directory / "out/prod-etcd/packer/null"
        preparation = [self.find_step("cd out").replace("qemu", "null"), self.find_step("example.pkrvars")]
        run(["bash", "-ec", "\n".join(preparation)], cwd=self.directory)
        if not key.exists():
            (templates / "prepare.sh").write_text(PREPARE_IMAGE)
            variables = f'ssh_host = "{BUILDER_ADDRESS}"\nssh_private_key_file = "{generate_ssh_key(key)}"\n'
            (templates / "mine.pkrvars.hcl").write_text(f'{variables}prepare_scripts = ["prepare.sh"]\n')
        builder = boot_ssh_builder(self.session, self.layers, key, "root")
        builder.write("/etc/image", name)
        path = f"{require_current_packer().parent}:{SYSTEM_PATH}"
        self.session.run(
            ["env", f"--chdir={templates}", "bash", "-ec", self.find_step("packer build")],
            env={"PATH": path, "HOME": str(templates), "CHECKPOINT_DISABLE": "1"},
            timeout=600,
        )
        builder.power_off()
        image = builder.image(self.session.folder / f"{self.directory.name}-{name}")
        self.session.discard([builder])
        return image

    def boot_clone(self, name: str, image: Path) -> None:
        [address] = (host.address for host in self.built.hosts if host.name == name)
        spec = HostSpec(name, (f"{address}/24",), machine=image.name)
        [clone] = self.session.boot([spec], (image, *self.layers))
        self.machines[name] = clone
        wait_until(lambda: "Looking for this machine's bundle" in read_firstboot_journal(clone))
        if name == SLOW_OPERATOR_HOST:
            settings = clone.read(FIRSTBOOT_CONF_PATH)
            clone.write(FIRSTBOOT_CONF_PATH, "WAIT='0'\n")
            clone.exec(["systemctl", "restart", FIRSTBOOT_UNIT], check=False)
            assert clone.exec(["systemctl", "is-failed", FIRSTBOOT_UNIT]).stdout == "failed\n"
            clone.write(FIRSTBOOT_CONF_PATH, settings)
        if self.has_host_keys:
            self.enroll(name)

    def build_change(self, command: str) -> Path:
        """Run a command that builds a change twice, as after an interruption, and return the change's directory."""
        [directory] = {json.loads(self.type(f"{command} --json"))["folder"] for _ in range(2)}
        return self.directory / directory

    def install_bundle(self, name: str, change_dir: Path, disk: Path | None) -> None:
        clone = self.machines[name]
        prepare_site(self.session, change_dir)
        if self.has_host_keys:
            self._attach_data_disk(clone, disk)
            self.run_from_drive(name, change_dir)
            return
        assert (change_dir / f"{name}.run").stat().st_size < 1 << 20
        self._deliver_unlock_code(name)
        pack, unpack, start = (line.strip(" |").removeprefix("ssh infra0 ") for line in DELIVERY_COMMANDS.splitlines())
        pack = pack.replace("out/prod-etcd/create", str(change_dir)).replace("infra0", name)
        if name != LATE_DISK_HOST:
            self._attach_data_disk(clone, disk)
        with subprocess.Popen(["sh", "-ec", pack], stdout=subprocess.PIPE) as sender:
            assert clone.start(shlex.split(unpack), stdin=sender.stdout).wait() == 0
        if name == LATE_DISK_HOST:
            clone.exec(["systemctl", "start", "--no-block", FIRSTBOOT_UNIT])
            wait_until(lambda: "Trying again" in read_firstboot_journal(clone))
            clone.exec(["mount", "-t", "tmpfs", "volume", "/var/lib/containerd"])
            self._attach_data_disk(clone, disk)
        self.run_on_host(name, self.find_step(start))

    def _deliver_unlock_code(self, name: str) -> None:
        login = f"ssh {self.machines[name].address} "
        commands = CODE_COMMANDS.replace("ssh infra0 ", login).replace("infra0", name)
        fetch, deliver, clean_up = map(self.find_step, commands.splitlines())
        self.type(fetch)
        on_workstation, on_host = deliver.split(f" | {login}")
        row = self.type(f"{on_workstation} && {clean_up}")
        self.machines[name].exec(shlex.split(on_host), stdin=row)

    def run_from_drive(self, name: str, change_dir: Path) -> None:
        for file in (*change_dir.glob("SHA256SUMS*"), change_dir / f"{name}.run"):
            bundle = self.machines[name].put(file, f"{USB_DIR}/")
        self.run_on_host(name, f"bundlegen-apply {USB_DIR}" if self.has_host_keys else f"sh {bundle}")

    def assert_first_boot_ends(self, name: str) -> None:
        """Start the service as the next boot would. On a member, it only disables itself."""
        self.run_on_host(name, f"systemctl start {FIRSTBOOT_UNIT}")
        assert_is_member(self.machines[name])

    def _attach_data_disk(self, clone: Host, disk: Path | None) -> None:
        clone.path(DISK).mkdir(mode=0o700)
        if disk is not None:
            run(["cp", "--archive", f"{disk}/.", clone.path(DISK)])
        clone.exec(["mount", "/var/lib/etcd"])

    def fetch_receipts(self, *names: str) -> None:
        fetch, reconcile = RECEIPT_COMMANDS.splitlines()
        on_host, on_workstation = fetch.removeprefix("ssh infra0 ").split(" | ")
        for name in names:
            with self.machines[name].start(shlex.split(on_host), stdout=subprocess.PIPE) as sender:
                subprocess.run(shlex.split(on_workstation), stdin=sender.stdout, cwd=self.directory, check=True)
        self.type(reconcile if self.has_host_keys else self.find_step(reconcile))

    def create_cluster(self) -> None:
        image, names = self.bake_image("first"), [host.name for host in self.built.hosts]
        for name in names:
            self.boot_clone(name, image)
        build = "bundlegen build cluster.yaml" if self.has_host_keys else self.find_step(FIRST_BUILD.strip())
        change_dir = self.build_change(build)
        for name in names:
            self.install_bundle(name, change_dir, None)
        self.assert_first_boot_ends("infra0")
        self.fetch_receipts(*names)

    def move_members(self, image_name: str, *, keeps_disk: bool) -> None:
        image, old_ids = self.bake_image(image_name), self.list_member_ids()
        stop, *others = MOVE_COMMANDS
        # The printed form of this command depends on the cluster's name, and on whether it requires signatures.
        stop = self.find_step(stop.partition("install.sh ")[2])
        check_health, renew, replace = map(self.find_step, others)
        for name, old_host in list(self.machines.items()):
            self.run_on_host(name, stop)
            old_host.power_off()
            old_files = old_host.image(image.with_name(f"{image.name}-before-{name}")) if keeps_disk else None
            self.session.discard([old_host])
            self.boot_clone(name, image)
            change_dir = self.build_change((renew if keeps_disk else replace).replace("HOST", name))
            self.install_bundle(name, change_dir, old_files and old_files / DISK[1:])
            self.run_on_host(name, check_health)
            self.assert_first_boot_ends(name)
            self.fetch_receipts(name)
        new_ids = self.list_member_ids()
        assert [host.read("/etc/image") for host in self.machines.values()] == [image_name] * 3
        assert (len(new_ids), len(new_ids & old_ids)) == (3, 3 if keeps_disk else 0)

    def renew(self) -> None:
        change_dir = self.build_change("bundlegen renew cluster.yaml")
        for name in self.machines:
            self.run_from_drive(name, change_dir)
        self.fetch_receipts(*self.machines)

    def list_member_ids(self) -> set[int]:
        options = (f"--endpoints={self.built.endpoints}", "--write-out=json")
        listing = etcdctl(self.session, self.built, *options, "member", "list", keys_of=self.machines["infra0"])
        return {member["ID"] for member in json.loads(listing)["members"] if not member.get("isLearner")}


@pytest.fixture(params=["recommended", "packages"])
def site(
    request: pytest.FixtureRequest,
    make_cluster: Callable[..., BuiltCluster],
    session: Session,
    binaries: Binaries,
    layers: tuple[Path, ...],
    tmp_path: Path,
) -> Iterator[ImageOperator]:
    """Describe a cluster. The recommended one is that of ``init --production``, with binaries and the CIS profile."""
    fields, key = release_spec_fields(binaries, tmp_path), generate_ssh_key(tmp_path / "signing-key")
    env = {"BUNDLEGEN_SIGN_KEY": str(key)}
    if is_recommended := request.param == "recommended":
        starter = yaml.safe_load(run_bundlegen(tmp_path, "init", "infra0=10.0.0.6", "--production").stdout)
        fields |= {name: starter[name] for name in ("maintenance", "backup")}
        trust = {"signer": "ops", "signers": [f"ops {key.with_suffix('.pub').read_text().strip()}"]}
        fields |= {"pki": starter["pki"] | HOST_KEYS, "trust": trust, "profile": "cis"}
        (tmp_path / "passphrase").touch(0o600)
        (tmp_path / "passphrase").write_text("correct horse battery staple\n")
        env["BUNDLEGEN_CA_PASSPHRASE_FILE"] = str(tmp_path / "passphrase")
    else:
        fields = {"images": fields["images"], "pki": {"encryptionAlgorithm": "ECDSA-P256"}}
    cluster = make_cluster("prod-etcd", built_by=only_write_spec, **fields)
    yield ImageOperator(cluster, session, bare_layers() if is_recommended else layers, **env)
    session.discard(session.hosts)


def test_cluster_moves_through_three_images_without_losing_a_write_or_an_event(
    site: ImageOperator, tmp_path: Path
) -> None:
    site.create_cluster()
    with Writer(site.session, site.built.endpoints.split(","), keys_of(site.machines["infra0"], tmp_path)) as writer:
        site.move_members("second", keeps_disk=False)
        steps = site.steps
        site.renew()
        site.move_members("third", keeps_disk=True)
    report = writer.report
    print(f"{report.acknowledged} acknowledged, {len(report.lost)} lost, longest gap {report.longest_gap} s")
    print(f"longest delay of a watch event: {report.longest_event_delay} s")
    assert report.harm() == "", report
    assert not report.has_stalled_watch, report
    assert site.steps == steps
