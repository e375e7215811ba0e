"""Access to the templates and the manual, whether bundlegen runs from a wheel, the standalone binary or a checkout.

No other module knows where they are stored. A template name is a slash-separated path relative to
``templates/``, such as ``kubelet/kubelet.conf.j2``.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final

from bundlegen.errors import BundlegenError

_PACKAGE_DIR: Final = Path(__file__).parent.parent
_REINSTALL_HINT: Final = "this installation is broken; reinstall bundlegen"


def find_resource_dir(name: str) -> Path:
    """Return the installed copy of a top-level directory of the project: templates, docs or examples.

    Raises:
        BundlegenError: The directory is missing from this installation.
    """
    packaged_dir = _PACKAGE_DIR / name
    if packaged_dir.is_dir():
        return packaged_dir
    # The standalone binary is never a checkout, and looking elsewhere would only hide a packaging mistake.
    if not getattr(sys, "frozen", False):
        checkout = _PACKAGE_DIR.parent
        if (checkout / "setup.cfg").is_file() and (checkout / name).is_dir():
            return checkout / name
    raise BundlegenError(f"bundlegen's {name} are missing: {packaged_dir}", hint=_REINSTALL_HINT)


@cache
def templates_dir() -> Path:
    """Return the directory that contains the templates."""
    return find_resource_dir("templates")


def list_templates() -> tuple[str, ...]:
    """Return the sorted names of all templates."""
    directory = templates_dir()
    paths = (f"{parent}/{name}" for parent, _, names in os.walk(directory) for name in names)
    # Python creates __pycache__ if somebody imports a module from templates/.
    return tuple(sorted(path.removeprefix(f"{directory}/") for path in paths if "/__pycache__/" not in path))


def read_template(name: str) -> str:
    """Return the unrendered text of a template.

    Raises:
        BundlegenError: The template is missing from this installation.
    """
    directory = templates_dir()
    try:
        return (directory / name).read_bytes().decode("utf-8")
    except (FileNotFoundError, NotADirectoryError, IsADirectoryError) as error:
        message = f"bundlegen's template {name} is missing from {directory}"
        raise BundlegenError(message, hint=_REINSTALL_HINT) from error


def read_table_rows(name: str) -> Iterator[list[str]]:
    """Yield the whitespace-separated fields of each line of a template, skipping empty lines and ``#`` comments."""
    yield from (line.split() for line in read_template(name).splitlines() if line and not line.startswith("#"))


def find_bundled_tool_dir(program: str) -> Path | None:
    """Return the directory of a tool that is embedded in the standalone binary, or None for other installations.

    Raises:
        BundlegenError: This is the standalone binary, but it does not contain the tool.
    """
    if not getattr(sys, "frozen", False):
        return None
    directory = _PACKAGE_DIR / program
    if not directory.is_dir():
        raise BundlegenError(f"the embedded copy of {program} is missing: {directory}", hint=_REINSTALL_HINT)
    return directory
