"""Layers that give test hosts Debian's cloud-init, and their user data.

cloud-init reads only a seed directory on the host. It never probes a metadata service, leaves the network alone, and
runs no module that looks for disks.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from tests.e2e.rig import cache
from tests.e2e.rig.images import extracted
from tests.e2e.rig.rootfs import rootfs

SUITE = "trixie"
CONFIGURATION = """\
datasource_list: [NoCloud]
network: {config: disabled}
preserve_hostname: true
users: []
cloud_init_modules: [write_files]
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts_user]
system_info: {distro: debian}
"""
UNITS = ("cloud-init-main", "cloud-init-local", "cloud-init-network", "cloud-config", "cloud-final")


def cloud_init_layer() -> Path:
    """Return an overlay layer with cloud-init, and with those of its dependencies that the hosts lack."""
    return cache.made_once("cloud-init", [str(rootfs(SUITE)), Path(__file__).read_text()], _extract_cloud_init)


def write_seed_layer(target: Path, instance_id: str, user_data: str) -> Path:
    """Write an overlay layer with the user data of one machine to ``target``, and return it."""
    seed = target / "var/lib/cloud/seed/nocloud"
    seed.mkdir(parents=True)
    (seed / "meta-data").write_text(f"instance-id: {instance_id}\n")
    (seed / "user-data").write_text(user_data)
    return target


def _extract_cloud_init(target: Path) -> None:
    system = rootfs(SUITE)
    with extracted(target, SUITE, "cloud-init") as root:
        # The generator would run ds-identify. The units are enabled below instead.
        shutil.rmtree(root / "usr/lib/systemd/system-generators")
        shutil.rmtree(root / "usr/lib/udev")
        for source in [path for path in (root / "usr").rglob("*") if path.is_symlink() or path.is_file()]:
            if not os.path.lexists(system / source.relative_to(root)):
                destination = target / source.relative_to(root)
                destination.parent.mkdir(parents=True, exist_ok=True)
                shutil.move(source, destination)
    # The packages' scripts would create this link and the CA bundle, without which Python's requests does not load.
    (target / "usr/bin/nc").symlink_to("nc.openbsd")
    certificates = sorted((target / "usr/share/ca-certificates").rglob("*.crt"))
    for path, text in (
        ("ssl/certs/ca-certificates.crt", "".join(file.read_text() for file in certificates)),
        ("cloud/cloud.cfg", CONFIGURATION),
        ("systemd/system/cloud-init-network.service.d/address.conf", "[Unit]\nAfter=testhost-prepare.service\n"),
    ):
        (target / "etc" / path).parent.mkdir(parents=True)
        (target / "etc" / path).write_text(text)
    _enable(target, "multi-user.target", "cloud-init.target")
    for name in UNITS:
        _enable(target, "cloud-init.target", f"{name}.service")
    target.chmod(0o755)


def _enable(target: Path, wanted_by: str, unit: str) -> None:
    link = target / f"etc/systemd/system/{wanted_by}.wants/{unit}"
    link.parent.mkdir(parents=True, exist_ok=True)
    link.symlink_to(f"/usr/lib/systemd/system/{unit}")
