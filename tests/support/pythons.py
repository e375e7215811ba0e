"""Other versions of Python from conda-forge, with bundlegen's dependencies from pip. Each is installed once."""

import asyncio
import configparser
from pathlib import Path

from tests.e2e.rig import cache
from tests.e2e.rig.commands import run
from tests.e2e.rig.conda_forge import CHANNEL
from tests.support.builds import ROOT
from tests.support.prerequisites import skip_or_fail_in_ci


def obtain_oldest_python() -> Path:
    """Return the interpreter of the oldest version that setup.cfg admits."""
    return _obtain_python(f"python {_read_option('python_requires').removeprefix('>=')}.*")


def obtain_newest_python() -> Path:
    """Return the interpreter of the newest version."""
    return _obtain_python("python")


def _read_option(name):
    parser = configparser.ConfigParser()
    parser.read(ROOT / "setup.cfg")
    return parser["options"][name]


def _obtain_python(version):
    requirements = _read_option("install_requires").split()

    def install(target):
        asyncio.run(_install([version, "pip"], target))
        run([target / "bin/python", "-m", "pip", "install", "--only-binary=:all:", *requirements])

    try:
        return cache.made_once("python", [version, *requirements], install) / "bin/python"
    except Exception as error:  # The exceptions of rattler have no common base class.
        skip_or_fail_in_ci(f"{version} from {CHANNEL}, or a dependency, cannot be installed: {error}")


async def _install(specs, target):
    from rattler import VirtualPackage, install, solve

    records = await solve([CHANNEL], specs, virtual_packages=VirtualPackage.detect())
    await install(records, target, cache_dir=cache.folder() / "conda-packages", show_progress=False)
