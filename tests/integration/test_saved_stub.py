"""Changes to an existing cluster when makeself is missing or unknown, and makeself under its upstream name."""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path

import pytest

from bundlegen.bundle.stub import make_stub, reuse_stub
from tests.support.builds import (
    BUNDLED_MAKESELF_REASON,
    STANDALONE_BINARY,
    make_environment,
    make_spec_data,
    run_cli,
    run_cli_in_process,
    write_spec,
)

pytestmark = pytest.mark.skipif(bool(STANDALONE_BINARY), reason=BUNDLED_MAKESELF_REASON)

SAVED_STUB = "pki/prod/makeself-stub"


@pytest.fixture
def site(tmp_path: Path) -> Path:
    write_spec(tmp_path, make_spec_data(3))
    (tmp_path / "bin").mkdir()
    return tmp_path


def copy_makeself(path: Path, version: str = "") -> None:
    script = Path(str(shutil.which("makeself"))).read_text()
    path.write_text(re.sub(r"(?m)^MS_VERSION=.*", f"MS_VERSION={version}", script) if version else script)
    path.chmod(0o755)


def install_unknown_makeself(site: Path) -> dict[str, str]:
    copy_makeself(site / "bin/makeself", "9.9.9")
    return make_environment(PATH=f"{site}/bin:{os.environ['PATH']}")


def remove_makeself(site: Path) -> dict[str, str]:
    return make_environment(PATH=f"{site}/bin")


def run_ok(site: Path, environment: dict[str, str], command: str) -> None:
    result = run_cli(site, *command.split(), env=environment)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.parametrize("break_makeself", [install_unknown_makeself, remove_makeself])
def test_emergency_changes_need_only_the_store(site: Path, break_makeself) -> None:
    assert run_cli_in_process(site, "build", "cluster.yaml").returncode == 0
    environment = break_makeself(site)
    for command in (
        "renew cluster.yaml",
        "replace cluster.yaml infra1",
        f"restore cluster.yaml --snapshot sha256:{'5' * 64}",
    ):
        shutil.rmtree(site / "out")
        run_ok(site, environment, command)
        run_ok(site, environment, f"verify {next((site / 'out/prod').glob('[0-9]-*'))}")


def test_hosts_can_be_enrolled_without_makeself(site: Path) -> None:
    write_spec(site, make_spec_data(1, pki={"keys": "host"}))
    (site / "pki/prod").mkdir(parents=True, mode=0o700)
    (site / SAVED_STUB).write_text(make_stub().original)
    run_ok(site, remove_makeself(site), "enroll cluster.yaml")


def test_edited_stub_is_never_used_and_makeself_replaces_it(site: Path) -> None:
    assert run_cli_in_process(site, "build", "cluster.yaml").returncode == 0
    shutil.rmtree(site / "out")
    (site / SAVED_STUB).write_text((site / SAVED_STUB).read_text().replace("umask 077", "umask 000"))
    result = run_cli(site, "renew", "cluster.yaml", env=install_unknown_makeself(site))
    assert (result.returncode, "it reports version 9.9.9" in result.stderr) == (5, True)
    assert run_cli_in_process(site, "renew", "cluster.yaml").returncode == 0
    assert reuse_stub((site / SAVED_STUB).read_bytes()) is not None


def test_supported_makeself_sh_is_used_beside_an_unknown_makeself(site: Path) -> None:
    (site / "up stream@2").mkdir()
    copy_makeself(site / "up stream@2/makeself.sh")
    (site / "bin/makeself.sh").symlink_to(site / "up stream@2/makeself.sh")
    run_ok(site, install_unknown_makeself(site), "build cluster.yaml")
