"""The steps that a build prints for a cluster that has a golden image."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.support import builds
from tests.support.builds import find_unlock_code
from tests.support.operator import Operator

FIRST_BOOT = "sudo systemctl start bundlegen-firstboot"


def test_build_after_packer_prints_the_first_boot_only_for_new_machines(tmp_path: Path) -> None:
    operator = Operator(tmp_path)
    builds.write_spec(tmp_path, builds.make_spec_data(3))
    assert FIRST_BOOT not in operator.run("build").stdout
    operator.run("packer")
    for output in (operator.run("build").stdout, operator.run("replace", "infra1").stdout):
        assert FIRST_BOOT in output
        assert "of=/var/lib/bundlegen-firstboot/unlock-code" in output
        assert "bundlegen reconcile cluster.yaml receipts" in output
        assert "/mnt/usb" not in output
    assert FIRST_BOOT not in operator.run("renew").stdout
    builds.write_spec(tmp_path, builds.make_spec_data(4))
    output = operator.run("build").stdout
    assert "Give infra3 its bundle" in output
    assert ("/infra0.run" in output, "/infra3.run" in output) == (True, False)


def test_printed_line_delivers_only_the_code_of_the_new_clone(tmp_path: Path) -> None:
    operator = Operator(tmp_path)
    builds.write_spec(tmp_path, builds.make_spec_data(3))
    operator.run("build")
    operator.run("packer")
    [line] = [line for line in operator.run("replace", "infra1").stdout.splitlines() if "firstboot/unlock-code" in line]
    operator.run("unlock-codes", "--file", "unlock-codes.txt")
    sent = subprocess.check_output(
        ["sh", "-c", f'HOME=$PWD; ssh() {{ echo "$1"; cat; }}; {line}'], cwd=tmp_path, text=True
    )
    is_right = sent.split() == ["10.0.0.7", "infra1", find_unlock_code(tmp_path / "pki/prod", "infra1", "2-replace")]
    assert is_right
