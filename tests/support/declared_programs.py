"""A wrapper that runs a command with only the programs that the set-up installs.

Usage: python -m tests.support.declared_programs COMMAND [ARGUMENT...]

These are the programs of the packages in the package lists, of their dependencies, and of Debian's essential packages.
The command gets a PATH that has nothing else. For root, all other programs also disappear from the system directories,
so that neither an absolute path nor a sandbox reaches them. That happens in a private mount namespace, which also
releases any mount that a killed test leaves behind.
"""

from __future__ import annotations

import ctypes
import os
import re
import shutil
import stat
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

TESTS = Path(__file__).parents[1]
PACKAGE_LISTS = (TESTS / "packages.txt", TESTS / "e2e/packages.txt")
SYSTEM_DIRS = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin")
ALTERNATIVES_DIR = Path("/var/lib/dpkg/alternatives")
CLONE_NEWNS = 0x20000


class InstalledPackage(NamedTuple):
    """An entry of dpkg's database. Each dependency is a list of alternatives."""

    is_essential: bool
    provides: list[str]
    dependencies: list[list[str]]


def read_declarations(lists: Iterable[Path] = PACKAGE_LISTS) -> list[tuple[str, list[str]]]:
    """Return each declared package with the commands that the tests require of it."""
    rows = (line.partition("#")[0].split() for path in lists for line in path.read_text().splitlines())
    return [(row[0], row[1:] or row) for row in rows if row]


def list_installed_packages() -> dict[str, InstalledPackage]:
    def parse_names(relations: str) -> list[str]:
        return re.findall(r"(?:^|[,|])\s*([a-z0-9][a-z0-9.+-]*)", relations)

    fields = "${db:Status-Status}\t${Package}\t${Essential}\t${Provides}\t${Pre-Depends},${Depends}\n"
    rows = (line.split("\t") for line in _query_dpkg("--show", f"--showformat={fields}"))
    return {
        name: InstalledPackage(essential == "yes", parse_names(provides), [*map(parse_names, depends.split(","))])
        for status, name, essential, provides, depends in rows
        if status == "installed"
    }


def resolve_dependencies(declared: Iterable[str], installed: Mapping[str, InstalledPackage]) -> set[str]:
    """Return the installed packages that a minimal system with the declared packages would have too."""
    providers = {name: [name] for name in installed}
    for name, package in installed.items():
        for virtual_name in package.provides:
            providers.setdefault(virtual_name, []).append(name)
    selected = {name for name, package in installed.items() if package.is_essential or name in ("apt", *declared)}
    pending = sorted(selected)
    while pending:
        for alternatives in installed[pending.pop()].dependencies:
            candidates = [provider for name in alternatives for provider in providers.get(name, ())]
            if candidates and selected.isdisjoint(candidates):
                selected.add(candidates[0])
                pending.append(candidates[0])
    return selected


def find_declared_programs(lists: Iterable[Path] = PACKAGE_LISTS) -> dict[str, Path]:
    """Return the path of every program that the tests may run, by its name."""
    declarations = read_declarations(lists)
    packages = resolve_dependencies([package for package, _ in declarations], list_installed_packages())
    # A library can be installed for several architectures, and its name alone is then ambiguous.
    qualified_names = _query_dpkg("--show", "--showformat=${binary:Package}\n", *packages)
    files = {file for file in _query_dpkg("--listfiles", *qualified_names) if file.rpartition("/")[0] in SYSTEM_DIRS}
    programs = {path.name: path for path in map(Path, sorted(files)) if path.is_file()}
    for alternative in ALTERNATIVES_DIR.iterdir():
        if choices := sorted(files.intersection(alternative.read_text().splitlines())):
            programs[alternative.name] = Path(choices[0])
    for _, commands in declarations:
        for command in commands:
            if command not in programs and (path := shutil.which(command)):
                programs[command] = Path(path)
    return programs


def _query_dpkg(*arguments: str) -> list[str]:
    return subprocess.run(["dpkg-query", *arguments], capture_output=True, text=True, check=True).stdout.splitlines()


def link_programs(programs: Mapping[str, Path], directory: Path) -> None:
    """Make ``directory`` contain a link to each program, and nothing else."""
    directory.mkdir(parents=True, exist_ok=True)
    for link in directory.iterdir():
        if programs.get(link.name) != link.readlink():
            link.unlink(missing_ok=True)
    for name, path in programs.items():
        # The end-to-end tests and the others start at the same time, and make the same links.
        with suppress(FileExistsError):
            (directory / name).symlink_to(path)


def hide_other_programs(programs: Mapping[str, Path], mount_point: Path) -> None:
    """Enter a private mount namespace, and cover each system directory with an overlay that omits other programs."""
    system_dirs = sorted({Path(name).resolve() for name in SYSTEM_DIRS if Path(name).is_dir()})
    entry_points = [directory / name for directory in system_dirs for name in programs]
    visible = {link for path in (*entry_points, Path(sys.executable)) for link in _follow_links(path)}
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise OSError(ctypes.get_errno(), "cannot create a mount namespace")
    mount_point.mkdir(exist_ok=True)
    subprocess.run(["mount", "--make-rslave", "/"], check=True)
    subprocess.run(["mount", "--types=tmpfs", "tmpfs", mount_point], check=True)
    for number, directory in enumerate(system_dirs):
        layer = mount_point / str(number)
        layer.mkdir()
        layer.chmod(0o755)
        for path in set(directory.iterdir()) - visible:
            os.mknod(layer / path.name, stat.S_IFCHR, 0)  # To overlayfs, the device 0:0 marks a deleted file.
        options = f"--options=lowerdir={layer.name}:{directory}"
        subprocess.run(["mount", "--types=overlay", options, "overlay", directory], cwd=mount_point, check=True)


def _follow_links(path: Path) -> Iterator[Path]:
    """Yield an existing path and every path through which it leads to its file."""
    while path.exists():
        path = path.parent.resolve() / path.name
        yield path
        if not path.is_symlink():
            return
        path = path.parent / path.readlink()


def restrict_programs(work_dir: Path, lists: Iterable[Path] = PACKAGE_LISTS) -> None:
    """Limit this process and its children to the declared programs."""
    if shutil.which("dpkg-query") is None:
        sys.stderr.write("tests: this system does not use dpkg, so undeclared programs are not detected\n")
        return
    programs = find_declared_programs(lists)
    link_programs(programs, work_dir / "bin")
    search_path = [str(work_dir / "bin")]
    if os.geteuid() == 0:
        try:
            hide_other_programs(programs, work_dir / "layers")
        except (OSError, subprocess.CalledProcessError) as error:
            sys.stderr.write(f"tests: undeclared programs are hidden only from PATH: {error}\n")
        else:
            search_path[:0] = SYSTEM_DIRS  # A chroot inherits the PATH, but does not have the links.
    os.environ["PATH"] = os.pathsep.join(search_path)


if __name__ == "__main__":
    restrict_programs(Path(sys.prefix) / "declared-programs")
    os.execvp(sys.argv[1], sys.argv[1:])
