"""Third-party licenses and the CycloneDX bill of materials of the single-file executable.

Both are derived from the files that PyInstaller actually packs, which bundlegen.spec passes in.
"""

import contextlib
import json
import platform
import re
import sys
import sysconfig
from collections.abc import Iterable
from importlib.metadata import Distribution, distribution, distributions
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

import PyInstaller

from bundlegen.errors import ToolError
from bundlegen.system.process import run

MAKESELF_NOTE = """\
makeself (makeself, makeself-header.sh) is carried unmodified and run as a program of its own. It is free software
under the GNU General Public License, version 2 or later, whose text follows; its source is the two scripts themselves.
The head of each bundle is made from makeself-header.sh.
"""


class Material(NamedTuple):
    """A third-party component of the executable."""

    name: str
    version: str
    purl: str
    licence: str
    inside: tuple[dict[str, Any], ...] = ()


def find_materials(packed: Iterable[str]) -> list[Material]:
    """Return the components that the packed files belong to, plus PyInstaller's bootloader, makeself and Python.

    Raises:
        RuntimeError: A library belongs to no known wheel or Debian package.
    """
    owners = {
        str(Path(str(component.locate_file(file))).resolve()): component
        for component in distributions()
        for file in component.files or []
    }
    wheels = {"pyinstaller": distribution("pyinstaller")}
    packages = set()
    for name in sorted(packed):
        path = str(Path(name).resolve())
        if owner := owners.get(path):
            wheels[owner.metadata["Name"].lower()] = owner
        elif is_library(path) and not is_part_of_python(path):
            packages.add(find_debian_package(name))
    materials = [describe_wheel(component) for component in wheels.values()] + [
        describe_debian_package(component) for component in packages
    ]
    return sorted([*materials, describe_makeself(), describe_python()])


def is_library(path: str) -> bool:
    """Return whether the file name is that of a shared library."""
    return path.endswith(".so") or ".so." in path


def is_part_of_python(path: str) -> bool:
    return path.startswith(sysconfig.get_path("stdlib")) or "/libpython" in path


def describe_wheel(component: Distribution) -> Material:
    """Describe a Python distribution, including the components that its own SBOM files list."""
    name = component.metadata["Name"]
    inside = []
    for file in sorted(map(str, component.files or [])):
        if "/sboms/" in file:
            listed = json.loads(Path(str(component.locate_file(file))).read_text("utf-8"))
            inside += [
                {key: part[key] for key in ("type", "name", "version", "purl") if key in part}
                for part in listed["components"]
            ]
    return Material(
        name, component.version, f"pkg:pypi/{name.lower()}@{component.version}", read_licenses(component), tuple(inside)
    )


def read_licenses(component: Distribution) -> str:
    """Return the text of all license files in a distribution."""
    names = sorted(
        str(file)
        for file in component.files or []
        if re.search(r"(licen[cs]e|copying|notice)", file.name, re.IGNORECASE)
    )
    texts = [
        Path(str(component.locate_file(name))).read_text("utf-8", "replace") for name in names if ".py" not in name
    ]
    # Some wheels omit the license of a library that is compiled into them.
    texts += [
        path.read_text("utf-8") for path in Path(__file__).parent.glob(f"licenses/{component.metadata['Name']}/*")
    ]
    return "\n".join(texts) or f"License: {component.metadata['License'] or 'see its home page'}\n"


def find_debian_package(library: str) -> str:
    """Return the name of the Debian package that provides a shared library."""
    for path in (library, str(Path(library).resolve())):
        # A package may list the path from before the /usr merge.
        for name in (path, path.removeprefix("/usr"), f"/usr{path}"):
            with contextlib.suppress(ToolError):
                return read_output("dpkg-query", "-S", name).partition(":")[0]
    raise RuntimeError(f"{library} is packed, but belongs to no known wheel or Debian package")


def describe_debian_package(package: str) -> Material:
    version = read_output("dpkg-query", "-W", "-f", "${Version}\n", package).split()[0]
    licence = Path(f"/usr/share/doc/{package}/copyright").read_text("utf-8")
    return Material(package, version, f"pkg:deb/debian/{package}@{quote(version, safe='')}", licence)


def read_output(*argv: str) -> str:
    """Run a command and return its standard output."""
    return run(argv).stdout.decode()


def describe_makeself() -> Material:
    version = read_output("makeself", "--version").split()[-1]
    gpl = Path("/usr/share/common-licenses/GPL-2").read_text("utf-8")
    return Material("makeself", version, f"pkg:deb/debian/makeself@{version}", f"{MAKESELF_NOTE}\n{gpl}")


def describe_python() -> Material:
    """Describe the interpreter, using the Debian source version if .ci/dist-oldest built it with Debian's fixes."""
    version, purl = platform.python_version(), f"pkg:generic/python@{platform.python_version()}"
    built = Path(sys.base_prefix) / "debian-source-version"
    if built.is_file():
        version = built.read_text("utf-8").strip()
        purl = f"pkg:deb/debian/python3.11@{quote(version, safe='')}?arch=source"
    return Material("python", version, purl, read_python_license())


def read_python_license() -> str:
    """Return the interpreter's license text, or its SPDX identifier if the file is not installed."""
    candidates = [Path(sysconfig.get_path("stdlib")) / "LICENSE.txt"]
    candidates.append(Path(f"/usr/share/doc/python{sysconfig.get_python_version()}/copyright"))
    return next((path.read_text("utf-8") for path in candidates if path.is_file()), "PSF-2.0\n")


def find_required_glibc(packed: Iterable[str]) -> str:
    """Return the minimum glibc version, such as 2.35, that the packed files and the bootloader need.

    It is read from the symbol version requirements of each ELF file (System V ABI, gnu.version_r).
    """
    bootloader = Path(PyInstaller.__file__).parent / "bootloader" / PyInstaller.PLATFORM / "run"
    files = [name for name in packed if Path(name).read_bytes()[:4] == b"\x7fELF"]
    headers = read_output("objdump", "-p", str(bootloader), *files)
    versions = {
        tuple(map(int, version.split("."))) for version in re.findall(r"\bGLIBC_([0-9.]+)$", headers, re.MULTILINE)
    }
    return ".".join(map(str, max(versions)))


def write_reports(materials: list[Material], directory: Path, name: str, glibc: str) -> Path:
    """Write the licenses and the bill of materials into ``directory``, and return the path of the license file."""
    rule = "\n" + "=" * 100 + "\n\n"
    texts = directory / "THIRD-PARTY-LICENCES.txt"
    texts.write_text(
        rule.join(f"{component.name} {component.version}\n\n{component.licence}" for component in materials), "utf-8"
    )
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "component": {"type": "application", "name": "bundlegen", "version": distribution("bundlegen").version},
            "properties": [{"name": "bundlegen:glibc", "value": glibc}],
        },
        "components": [
            {"type": "library", "name": component.name, "version": component.version, "purl": component.purl}
            | ({"components": component.inside} if component.inside else {})
            for component in materials
        ],
    }
    (directory / f"{name}.cdx.json").write_text(json.dumps(document, indent=2) + "\n", "utf-8")
    return texts
