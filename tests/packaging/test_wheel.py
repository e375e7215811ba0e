"""The contents of the wheel, and its behavior after installation."""

from __future__ import annotations

import configparser
import shutil
import subprocess
import sys
import sysconfig
import venv
import zipfile
from pathlib import Path

import pytest

import bundlegen
from bundlegen.system import resources
from tests.lint.tree import ROOT, project_files
from tests.support.manual import list_help_pointers
from tests.support.packaging import build_wheel, copy_project

DIST_INFO = f"bundlegen-{bundlegen.__version__}.dist-info"


def setup_cfg() -> configparser.ConfigParser:
    parser = configparser.ConfigParser()
    parser.read(ROOT / "setup.cfg", encoding="utf-8")
    return parser


def test_every_package_is_listed() -> None:
    listed = setup_cfg()["options"]["packages"].split()
    directories = {file.parent for file in project_files() if file.parts[0] == "bundlegen" and file.suffix == ".py"}
    data_packages = {"bundlegen.docs", "bundlegen.examples", "bundlegen.templates"}
    assert sorted(listed) == sorted({".".join(directory.parts) for directory in directories} | data_packages)


def test_wheel_contains_exactly_the_package_the_templates_and_the_manual(wheel: Path) -> None:
    code = {file.as_posix() for file in project_files() if file.parts[0] == "bundlegen"}
    templates = {f"bundlegen/{file.as_posix()}" for file in project_files() if file.parts[0] == "templates"}
    assert {"bundlegen/cli.py", "bundlegen/store/store.py", "bundlegen/py.typed"} <= code
    assert {"bundlegen/templates/kubeadmcfg.yaml.j2", "bundlegen/templates/shared/core/log.sh"} <= templates
    manual_files = (
        file
        for file in project_files()
        if file.parts[0] in ("docs", "examples") and file.suffix not in (".png", ".svg")
    )
    manual = {f"bundlegen/{file.as_posix()}" for file in manual_files if file.parts[1] != "development"}
    metadata = {
        f"{DIST_INFO}/{name}"
        for name in ("METADATA", "RECORD", "WHEEL", "entry_points.txt", "licenses/LICENSE", "top_level.txt")
    }
    shells = ("bash-completion/completions/bundlegen", "zsh/site-functions/_bundlegen")
    shared = {
        f"bundlegen-{bundlegen.__version__}.data/data/share/{name}"
        for name in (*shells, "fish/vendor_completions.d/bundlegen.fish", "man/man1/bundlegen.1")
    }
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
    assert len(names) == len(set(names))
    assert set(names) == code | templates | manual | metadata | shared


@pytest.mark.long("builds the wheel three times")
def test_wheel_is_reproducible_and_has_no_stale_file(wheel: Path, tmp_path: Path) -> None:
    project = copy_project(tmp_path / "a directory with spaces")
    stale = project / "templates" / "stale.j2"
    stale.write_text("deleted before the wheel is built again\n", encoding="utf-8")
    first = build_wheel(project).read_bytes()
    stale.unlink()
    assert first != wheel.read_bytes()
    assert build_wheel(project).read_bytes() == wheel.read_bytes()


@pytest.fixture(scope="session")
def installed(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a virtual environment with the wheel installed offline. Dependencies come from the test environment."""
    directory = tmp_path_factory.mktemp("installed")
    venv.create(directory, with_pip=False, symlinks=True)
    subprocess.run(
        [
            sys.executable,
            "-m",
            "pip",
            "--python",
            directory / "bin/python",
            "install",
            "-q",
            "--no-index",
            "--no-deps",
            wheel,
        ],
        check=True,
    )
    (site,) = directory.glob("lib/python*/site-packages")
    # Python does not process .pth files in a directory added this way, so the editable bundlegen stays hidden.
    (site / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n", encoding="utf-8")
    return directory


SHOW_TEMPLATES = """\
import sys
from bundlegen.system import resources
print(resources.templates_dir())
for name in resources.list_templates():
    print(name, len(resources.read_template(name)))
"""


def list_templates_with(python: Path | str, cwd: Path) -> list[str]:
    return subprocess.run(
        [python, "-c", SHOW_TEMPLATES], cwd=cwd, capture_output=True, text=True, check=True
    ).stdout.splitlines()


@pytest.mark.long("the test of the wheel's contents finds a missing template")
def test_wheel_and_checkout_have_the_same_templates(wheel: Path, installed: Path, tmp_path: Path) -> None:
    checkout = wheel.parents[2]
    from_wheel = list_templates_with(installed / "bin/python", tmp_path)
    from_checkout = list_templates_with(sys.executable, checkout)
    assert Path(from_wheel[0]).is_relative_to(installed)
    assert Path(from_checkout[0]) == checkout / "templates"
    assert from_wheel[1:] == from_checkout[1:]
    assert len(from_wheel) == 1 + len(resources.list_templates()) > 5


FOLLOW_POINTERS = """\
import sys
from bundlegen.cli import main
sys.exit(max(main(["help", topic]) for topic in sys.argv[1:]))
"""


def test_every_pointer_to_the_manual_works_from_the_installed_wheel(installed: Path, tmp_path: Path) -> None:
    topics = ["recovery", *list_help_pointers()]
    assert {"fields", "alert-rules.yml", "ansible/etcd.yaml"} <= set(topics)
    from_wheel, from_checkout = (
        subprocess.run([python, "-c", FOLLOW_POINTERS, *topics], cwd=tmp_path, capture_output=True, check=True).stdout
        for python in (installed / "bin/python", sys.executable)
    )
    assert from_wheel == from_checkout
    assert (ROOT / "examples/alert-rules.yml").read_bytes() in from_wheel


def test_installed_command_builds_the_example(installed: Path, tmp_path: Path) -> None:
    # Build a copy, because `make demo` may have left a store next to the original.
    shutil.copy(ROOT / "examples/three-hosts.yaml", tmp_path / "cluster.yaml")
    result = subprocess.run(
        [installed / "bin/bundlegen", "build", "cluster.yaml", "--quiet"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    assert len(list(tmp_path.glob("out/*/create/*.run"))) == 3
