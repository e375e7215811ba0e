"""Hosts that require signed bundles, at the first boot of an image and for later changes."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.e2e.rig.host import Host
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, run_bundle
from tests.support.e2e.image_baking import (
    FIRSTBOOT_DIR,
    FIRSTBOOT_UNIT,
    assert_firstboot_failed,
    assert_is_member,
    attach_disk,
    bake_host,
    make_bundle_disk,
    power_cycle,
    put_firstboot_code,
    read_firstboot_journal,
)
from tests.support.e2e.record_commands import read_record_commands, run_as_printed

pytestmark = pytest.mark.long("it shows signed first boots, and the refusal of an outdated bundle on a member")


SIGNER = "ops@example.net"
APPLY = "/usr/local/sbin/bundlegen-apply"
SIGNATURE_FILES = ("SHA256SUMS", "SHA256SUMS.sig")
REFUSED, DAMAGED = 11, 12


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("keys")
    for name in ("good", "other"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", directory / name], check=True)
    return directory


@pytest.fixture(scope="module")
def signed_cluster(make_cluster: Callable[..., BuiltCluster], keys: Path) -> BuiltCluster:
    return make_cluster(
        "demanding",
        addresses=["10.0.0.6"],
        pki={"encryptionAlgorithm": "ECDSA-P256"},
        trust={"signer": SIGNER, "signers": [f"{SIGNER} {(keys / 'good.pub').read_text().strip()}"]},
        build_options=["--base", "--sign-key", str(keys / "good")],
    )


def copy_change_files(host: Host, change: BuiltCluster, directory: str, *names: str) -> None:
    for name in ("infra0.run", *names):
        remote_path = host.put(change.change_dir / name, f"{directory}/{name}")
        host.exec(["chown", "root:root", remote_path])
        host.exec(["chmod", "0600", remote_path])
    host.exec(["chmod", "0700", directory])


def sign_checksums(host: Host, key: Path, directory: str, namespace: str = "bundlegen") -> None:
    """Regenerate SHA256SUMS in a directory on the host, and sign it with ``key``."""
    content = host.exec(["sh", "-c", f"cd {directory} && sha256sum infra0.run | tee SHA256SUMS"]).stdout
    argv: list[str | Path] = ["ssh-keygen", "-q", "-Y", "sign", "-f", key, "-n", namespace]
    signature = subprocess.run(argv, input=content, stdout=subprocess.PIPE, text=True, check=True).stdout
    host.write(f"{directory}/SHA256SUMS.sig", signature, 0o600)


def test_first_boot_runs_only_a_validly_signed_bundle(signed_cluster: BuiltCluster, keys: Path, host: Host) -> None:
    bake_host(host, signed_cluster.change_dir / "base.run")
    copy_change_files(host, signed_cluster, FIRSTBOOT_DIR)
    put_firstboot_code(host)
    power_cycle(host)
    assert_firstboot_failed(host, "was rejected: /var/lib/bundlegen-firstboot/SHA256SUMS is missing")
    # This marker file would show that a shell has run the modified bundle.
    host.exec(["sed", "-i", "2i touch /root/it-ran", f"{FIRSTBOOT_DIR}/infra0.run"])
    for signed in ((keys / "other", FIRSTBOOT_DIR), (keys / "good", FIRSTBOOT_DIR, "file")):
        sign_checksums(host, *signed)
        assert_retry_fails(host, f"SHA256SUMS has no valid signature from {SIGNER}")
    for name in SIGNATURE_FILES:
        host.put(signed_cluster.change_dir / name, f"{FIRSTBOOT_DIR}/{name}")
    assert_retry_fails(host, f"does not match the SHA256SUMS signed by {SIGNER}")
    host.exec(["sh", "-c", f"cd {FIRSTBOOT_DIR} && sha256sum infra0.run > SHA256SUMS"])
    assert_retry_fails(host, f"SHA256SUMS has no valid signature from {SIGNER}")
    assert not host.path("/root/it-ran").exists()
    copy_change_files(host, signed_cluster, FIRSTBOOT_DIR, *SIGNATURE_FILES)
    started = host.exec(["systemctl", "start", FIRSTBOOT_UNIT], check=False, timeout=300)
    assert started.returncode == 0, read_firstboot_journal(host)
    assert_is_member(host)
    assert f"Signed by {SIGNER}: infra0.run of create." in read_firstboot_journal(host)


def assert_retry_fails(host: Host, message: str) -> None:
    """Start the first-boot unit again, and assert that it fails and logs ``message`` once more."""
    before = read_firstboot_journal(host).count(message)
    host.exec(["systemctl", "start", FIRSTBOOT_UNIT], check=False, timeout=300)
    assert_firstboot_failed(host, message)
    assert read_firstboot_journal(host).count(message) > before


def test_removing_the_drive_matters_only_before_the_bundle_is_read(
    signed_cluster: BuiltCluster, host: Host, tmp_path: Path
) -> None:
    """A partly read bundle is not run, and a completely read bundle no longer needs the drive."""
    bake_host(host, signed_cluster.change_dir / "base.run")
    put_firstboot_code(host)
    disk, bundle = tmp_path / "stick.img", signed_cluster.bundle(0)
    with make_bundle_disk(disk, *(signed_cluster.change_dir / name for name in SIGNATURE_FILES), bundle) as device:
        disk_content, content = disk.read_bytes(), bundle.read_bytes()
        middle = disk_content.index(content[len(content) // 2 & ~1023 :][:1024])
        attach_disk(host, device)
        # Truncating the backing file makes the rest of the loop device unreadable.
        os.truncate(disk, middle)
        assert_retry_fails(host, "infra0.run could not be read completely")
        disk.write_bytes(disk_content)
        host.exec(["systemctl", "start", "--no-block", FIRSTBOOT_UNIT])
        deadline = time.monotonic() + 120
        while f"Signed by {SIGNER}: infra0.run" not in read_firstboot_journal(host):
            assert time.monotonic() < deadline, read_firstboot_journal(host)
            time.sleep(0.1)
        os.truncate(disk, 0)
        host.exec(["systemctl", "start", FIRSTBOOT_UNIT], timeout=300)
        assert_is_member(host)


def test_apply_accepts_only_a_signed_intact_and_current_bundle(
    signed_cluster: BuiltCluster, keys: Path, host: Host
) -> None:
    run_bundle(host, signed_cluster.bundle(0))
    signed_cluster.edit(etcd={"extraArgs": {"snapshot-count": "20000"}})
    run_bundlegen(signed_cluster.directory, "build", "cluster.yaml", "--sign-key", str(keys / "good"))
    change = signed_cluster.with_change("2-configure")
    copy_change_files(host, change, USB_DIR)
    apply = [APPLY, f"{USB_DIR}/infra0.run"]
    refused = host.exec(apply, check=False)
    assert (refused.returncode, "SHA256SUMS is missing or is not a regular file" in refused.stderr) == (REFUSED, True)
    copy_change_files(host, change, USB_DIR, *SIGNATURE_FILES)
    host.exec(["sh", "-c", f"printf x >> {USB_DIR}/infra0.run"])
    refused = host.exec(apply, check=False)
    assert (refused.returncode, "it was altered, or belongs to another change" in refused.stderr) == (DAMAGED, True)
    copy_change_files(host, change, USB_DIR, *SIGNATURE_FILES)
    commands = [step for step in read_record_commands(change) if step.host]
    assert [step.text for step in commands if step.text.startswith(f"{APPLY} .")] == [
        f"{APPLY} .{argv}" for argv in (" preflight", "", " rollback")
    ]
    rollback = next(step for step in commands if "rollback" in step.text)
    for command in commands[: commands.index(rollback)]:
        run_as_printed(command, change.change_dir, {"infra0": host})
    (etcd,) = host.exec(["pgrep", "--exact", "etcd"]).stdout.split()
    assert "--snapshot-count=20000" in host.exec(["cat", f"/proc/{etcd}/cmdline"]).stdout
    # An older bundle is rejected although its signature is still valid.
    copy_change_files(host, signed_cluster.with_change("create"), USB_DIR, *SIGNATURE_FILES)
    refused = host.exec(apply, check=False)
    assert (refused.returncode, "is older than 2-configure" in refused.stderr) == (REFUSED, True)
    copy_change_files(host, change, USB_DIR, *SIGNATURE_FILES)
    run_as_printed(rollback, change.change_dir, {"infra0": host})
