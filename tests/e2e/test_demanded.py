"""Real hosts that demand a signature: an image at its first boot, and a host that is changed later."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.e2e.rig.host import Host
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, run_bundle, run_bundlegen
from tests.support.e2e.image_baking import (
    FIRSTBOOT_DIR,
    FIRSTBOOT_UNIT,
    assert_firstboot_failed,
    assert_is_member,
    attach_disk,
    bake_host,
    make_bundle_disk,
    power_cycle,
    read_firstboot_journal,
)
from tests.support.e2e.record_commands import read_record_commands, run_as_printed

pytestmark = pytest.mark.long("tests/shell/test_apply.py")


SIGNER = "ops@example.net"
APPLY = "/usr/local/sbin/bundlegen-apply"
SIGNED = ("SHA256SUMS", "SHA256SUMS.sig")
REFUSED, DAMAGED = 11, 12


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("keys")
    for name in ("good", "other"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", folder / name], check=True)
    return folder


@pytest.fixture(scope="module")
def demanding(make_cluster: Callable[..., BuiltCluster], keys: Path) -> BuiltCluster:
    return make_cluster(
        "demanding",
        addresses=["10.0.0.6"],
        pki={"encryptionAlgorithm": "ECDSA-P256"},
        trust={"signer": SIGNER, "signers": [f"{SIGNER} {(keys / 'good.pub').read_text().strip()}"]},
        build_options=["--base", "--sign-key", str(keys / "good")],
    )


def give(host: Host, change: BuiltCluster, folder: str, *names: str) -> None:
    for name in ("infra0.run", *names):
        inside = host.put(change.change_dir / name, f"{folder}/{name}")
        host.exec(["chown", "root:root", inside])
        host.exec(["chmod", "0600", inside])
    host.exec(["chmod", "0700", folder])


def resign(host: Host, key: Path, folder: str, namespace: str = "bundlegen") -> None:
    """The sums of what lies there, signed by this key."""
    content = host.exec(["sh", "-c", f"cd {folder} && sha256sum infra0.run | tee SHA256SUMS"]).stdout
    argv: list[str | Path] = ["ssh-keygen", "-q", "-Y", "sign", "-f", key, "-n", namespace]
    signature = subprocess.run(argv, input=content, stdout=subprocess.PIPE, text=True, check=True).stdout
    host.write(f"{folder}/SHA256SUMS.sig", signature, 0o600)


def test_an_image_runs_nothing_that_is_not_signed(demanding: BuiltCluster, keys: Path, host: Host) -> None:
    bake_host(host, demanding.change_dir / "base.run")
    give(host, demanding, FIRSTBOOT_DIR)
    power_cycle(host)
    assert_firstboot_failed(host, "was rejected: /var/lib/bundlegen-firstboot/SHA256SUMS is missing")
    # it would tell if a shell ever ran it
    host.exec(["sed", "-i", "2i touch /root/it-ran", f"{FIRSTBOOT_DIR}/infra0.run"])
    for signed in ((keys / "other", FIRSTBOOT_DIR), (keys / "good", FIRSTBOOT_DIR, "file")):
        resign(host, *signed)
        refused(host, f"SHA256SUMS has no valid signature from {SIGNER}")
    for name in SIGNED:
        host.put(demanding.change_dir / name, f"{FIRSTBOOT_DIR}/{name}")
    refused(host, f"does not match the SHA256SUMS signed by {SIGNER}")
    host.exec(["sh", "-c", f"cd {FIRSTBOOT_DIR} && sha256sum infra0.run > SHA256SUMS"])
    refused(host, f"SHA256SUMS has no valid signature from {SIGNER}")
    assert not host.path("/root/it-ran").exists()
    give(host, demanding, FIRSTBOOT_DIR, *SIGNED)
    started = host.exec(["systemctl", "start", FIRSTBOOT_UNIT], check=False, timeout=300)
    assert started.returncode == 0, read_firstboot_journal(host)
    assert_is_member(host)
    assert f"Signed by {SIGNER}: infra0.run of create." in read_firstboot_journal(host)


def refused(host: Host, said: str) -> None:
    """The first boot, tried once more without a boot, says so anew."""
    before = read_firstboot_journal(host).count(said)
    host.exec(["systemctl", "start", FIRSTBOOT_UNIT], check=False, timeout=300)
    assert_firstboot_failed(host, said)
    assert read_firstboot_journal(host).count(said) > before


def test_a_medium_that_is_pulled(demanding: BuiltCluster, host: Host, tmp_path: Path) -> None:
    """While the bundle is read nothing of it is run; once it was read, it is not needed any more."""
    bake_host(host, demanding.change_dir / "base.run")
    disk, bundle = tmp_path / "stick.img", demanding.bundle(0)
    with make_bundle_disk(disk, *(demanding.change_dir / name for name in SIGNED), bundle) as device:
        whole, content = disk.read_bytes(), bundle.read_bytes()
        middle = whole.index(content[len(content) // 2 & ~1023 :][:1024])
        attach_disk(host, device)
        # what is beyond the end of its file, the device cannot read
        os.truncate(disk, middle)
        refused(host, "infra0.run could not be read completely")
        disk.write_bytes(whole)
        host.exec(["systemctl", "start", "--no-block", FIRSTBOOT_UNIT])
        deadline = time.monotonic() + 120
        while f"Signed by {SIGNER}: infra0.run" not in read_firstboot_journal(host):
            assert time.monotonic() < deadline, read_firstboot_journal(host)
            time.sleep(0.1)
        os.truncate(disk, 0)
        host.exec(["systemctl", "start", FIRSTBOOT_UNIT], timeout=300)
        assert_is_member(host)


def test_a_host_is_changed_later(demanding: BuiltCluster, keys: Path, host: Host) -> None:
    run_bundle(host, demanding.bundle(0))
    demanding.edit(etcd={"extraArgs": {"snapshot-count": "20000"}})
    run_bundlegen(["build", "cluster.yaml", "--sign-key", str(keys / "good")], demanding.folder)
    change = demanding.with_change("2-configure")
    give(host, change, USB_DIR)
    apply = [APPLY, f"{USB_DIR}/infra0.run"]
    refused = host.exec(apply, check=False)
    assert (refused.returncode, "SHA256SUMS is missing or is not a regular file" in refused.stderr) == (REFUSED, True)
    give(host, change, USB_DIR, *SIGNED)
    host.exec(["sh", "-c", f"printf x >> {USB_DIR}/infra0.run"])
    refused = host.exec(apply, check=False)
    assert (refused.returncode, "it was altered, or belongs to another change" in refused.stderr) == (DAMAGED, True)
    give(host, change, USB_DIR, *SIGNED)
    commands = [each for each in read_record_commands(change) if each.host]
    assert [each.text for each in commands if " infra0.run" in each.text] == [
        f"{APPLY} infra0.run{words}" for words in (" -- preflight", "", " -- rollback")
    ]
    back = next(each for each in commands if "rollback" in each.text)
    for command in commands[: commands.index(back)]:
        run_as_printed(command, change.change_dir, {"infra0": host})
    (etcd,) = host.exec(["pgrep", "--exact", "etcd"]).stdout.split()
    assert "--snapshot-count=20000" in host.exec(["cat", f"/proc/{etcd}/cmdline"]).stdout
    # what was signed before is signed still, and old
    give(host, demanding.with_change("create"), USB_DIR, *SIGNED)
    refused = host.exec(apply, check=False)
    assert (refused.returncode, "is older than 2-configure" in refused.stderr) == (REFUSED, True)
    give(host, change, USB_DIR, *SIGNED)
    run_as_printed(back, change.change_dir, {"infra0": host})
