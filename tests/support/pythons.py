"""Other versions of Python, with bundlegen's dependencies, from conda-forge. Each is installed once."""

import asyncio
import configparser
import re
from pathlib import Path

from tests.e2e.rig import cache
from tests.e2e.rig.conda_forge import CHANNEL
from tests.support.builds import ROOT
from tests.support.prerequisites import skip_or_fail_in_ci


def obtain_oldest_python() -> Path:
    """Return the interpreter of the oldest version that setup.cfg admits."""
    return _obtain_python(f"python {_read_option('python_requires').removeprefix('>=')}.*")


def obtain_newest_python() -> Path:
    """Return the interpreter of the newest version for which the dependencies could be installed."""
    return _obtain_python("python")


def _read_option(name):
    parser = configparser.ConfigParser()
    parser.read(ROOT / "setup.cfg")
    return parser["options"][name]


def _obtain_python(version):
    specs = [version, *(re.sub("(?=[<>=])", " ", item, count=1) for item in _read_option("install_requires").split())]
    specs = [spec.lower() for spec in specs]
    try:
        return cache.made_once("python", specs, lambda target: asyncio.run(_install(specs, target))) / "bin/python"
    except Exception as error:  # The exceptions of rattler have no common base class.
        skip_or_fail_in_ci(f"{version} cannot be installed from {CHANNEL}: {error}")


async def _install(specs, target):
    from rattler import VirtualPackage, install, solve

    records = await solve([CHANNEL], specs, virtual_packages=VirtualPackage.detect())
    await install(records, target, cache_dir=cache.folder() / "conda-packages", show_progress=False)
