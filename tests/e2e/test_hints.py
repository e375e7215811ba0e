"""A host's hints, typed as they are printed by an ordinary user with sudo, who is not in the bundle's directory."""

import re
import subprocess

import pytest

from bundlegen import layout
from bundlegen.commands.drive import MOUNT_POINT
from tests.e2e.rig.hardening import OPERATOR

SIGNER = "ops@example.net"
HEALTH = f"sudo {layout.HEALTH_COMMAND}"


def type_command(host, command, expect=0):
    """Run a command in the user's login shell, and return its output."""
    result = host.exec(["runuser", "--login", OPERATOR, "--command", command], check=False, timeout=300)
    print(f"$ {command}\n{result.stdout}{result.stderr}")
    assert result.returncode == expect
    return result.stdout + result.stderr


def follow_hint(host, output, introduction):
    """Type the command that follows ``introduction`` in a hint, and return its output."""
    return type_command(host, re.search(rf"{introduction}[^:\n]*: (.*)", output)[1])


@pytest.mark.parametrize(
    "is_signed", [True, pytest.param(False, marks=pytest.mark.long("it shows the hints for unsigned bundles"))]
)
def test_hints_work_as_typed(make_cluster, boot, tmp_path, is_signed):
    fields = {}
    if is_signed:
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", tmp_path / "key"], check=True)
        trust = {"signer": SIGNER, "signers": [f"{SIGNER} {(tmp_path / 'key.pub').read_text().strip()}"]}
        fields = {"trust": trust, "build_options": ["--sign-key", str(tmp_path / "key")]}
    cluster = make_cluster("shop", addresses=["10.0.0.6"], pki={"encryptionAlgorithm": "ECDSA-P256"}, **fields)
    [host] = boot(cluster)
    drive = f"{MOUNT_POINT}/shop-create"
    host.exec(["install", "-d", "-m", "0700", drive])
    for name in ("infra0.run", "SHA256SUMS", "SHA256SUMS.sig" if is_signed else "SHA256SUMS.store.sig"):
        host.put(cluster.change_dir / name, f"{drive}/{name}")

    assert "Copied the receipts" in type_command(host, f"sudo sh {drive}/infra0.run --write-back")

    # The installed copy does not know where its bundle was, and names the place that the printed steps use.
    host.exec(["chmod", "0644", layout.pki_path("etcd/peer.key")])
    follow_hint(host, type_command(host, f"{HEALTH} || true"), "run the bundle")
    assert host.exec(["stat", "-c", "%a", layout.pki_path("etcd/peer.key")]).stdout == "600\n"

    host.exec(["mv", drive, "/media/my drive"])
    host.exec(["sh", "-c", f"echo '# edited' >> {layout.HEALTH_COMMAND}"])
    runner = layout.APPLY_COMMAND if is_signed else "sh"
    refusal = type_command(host, f"sudo {runner} '/media/my drive/infra0.run' --write-back", expect=11)
    assert "Copied the receipts" in follow_hint(host, refusal, "To overwrite the file")

    stop = f"sudo bash {layout.state_dir('shop')}/bundle/install.sh stop --local --accept-downtime"
    follow_hint(host, type_command(host, stop), "To start them again")
    type_command(host, f"{HEALTH} --wait 120")
