"""Running the record's commands as printed, for a sealed, signed and split change."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import USB_DIR, BuiltCluster
from tests.support.e2e.record_commands import read_record_commands, run_as_printed


@pytest.mark.long("tests/shell/test_printed.py runs the commands with a stub for etcd")
def test_every_command_prints_its_expected_output(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]], tmp_path: Path
) -> None:
    """Only the parts of the bundle are copied, and the unlock code is given only to the install."""
    key = tmp_path / "key"
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key)])
    cluster = make_cluster(
        "parts",
        addresses=["10.0.0.6"],
        pki={"encryptionAlgorithm": "ECDSA-P256"},
        build_options=["--seal", "--sign-key", str(key), "--split", "40k", "--extension", "bin"],
    )
    run_bundlegen(cluster.directory, "unlock-codes", cluster.name, "--file", "codes")
    (host,) = boot(cluster)
    parts = sorted(cluster.change_dir.glob("infra0.run.*.bin"))
    for path in (*parts, cluster.change_dir / "SHA256SUMS"):
        host.put(path, f"{USB_DIR}/")
    change = shutil.copytree(cluster.change_dir, tmp_path / "change")
    (tmp_path / "allowed_signers").write_text(f"approver {key.with_suffix('.pub').read_text()}")
    code = (cluster.directory / "codes").read_text().split()[-1]
    commands = read_record_commands(cluster, 9)
    install = next(step for step in commands if step.text == "sh infra0.run")
    for command in commands:
        if command.text.startswith("bash "):  # Install again, so that the installed script can roll back.
            run_as_printed(install, change, {"infra0": host}, typed=f"{code}\n")
        run_as_printed(command, change, {"infra0": host}, typed=f"{code}\n" if command == install else "")
    assert len(parts) > 1
