"""The standalone executable: its contents, and its behavior on a machine without Python."""

from __future__ import annotations

import hashlib
import json
import os
import platform
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import pytest
from PyInstaller.archive.readers import CArchiveReader  # type: ignore[import-untyped]

from tests.lint.tree import ROOT
from tests.support import image_archives
from tests.support.builds import STANDALONE_BINARY
from tests.support.prerequisites import DEFAULT_SIGNALS_PREFIX

pytestmark = pytest.mark.long("builds the executable; test_wheel.py covers the packaged files")

LOCAL_GLIBC = platform.libc_ver()[1]
# Debian releases and their glibc versions, oldest first. The executable is tested on the oldest that it supports.
RELEASES = {"bullseye": "2.31", "bookworm": "2.36", "trixie": "2.41"}


def run(program: Path, directory: Path, *arguments: str, **env: str) -> subprocess.CompletedProcess[str]:
    """Run the executable with a PATH that has no Python, pip or makeself."""
    tools = directory / "tools"
    if not tools.exists():
        tools.mkdir()
        for tool in Path("/usr/bin").iterdir():
            if not tool.name.startswith(("python", "makeself", "pip")):
                (tools / tool.name).symlink_to(tool)
    return subprocess.run(
        [program, *arguments],
        cwd=directory,
        env={"PATH": str(tools), **env},
        capture_output=True,
        text=True,
        check=False,
    )


def load_sbom(dist: Path) -> Any:
    (path,) = dist.glob("*.cdx.json")
    return json.loads(path.read_text())


def read_packed_files(dist: Path) -> dict[str, bytes]:
    """Return the binaries in the executable by name. The bootloader has the empty name."""
    (program,) = dist.glob(f"bundlegen-*-linux-{os.uname().machine}")
    archive = CArchiveReader(str(program))
    return {"": program.read_bytes().partition(b'\nmain "$@"\n')[2]} | {
        name: archive.extract(name) for name, entry in archive.toc.items() if entry[-1] == "b"
    }


def parse_version(text: str) -> tuple[int, ...]:
    return tuple(map(int, text.split(".")))


def test_dist_has_checksums_licenses_and_sbom(dist: Path) -> None:
    pairs = [line.split("  ") for line in (dist / "SHA256SUMS").read_text().splitlines()]
    lines = {name: digest for digest, name in pairs}
    assert set(lines) == {path.name for path in dist.iterdir()} - {"SHA256SUMS"}
    for name, digest in lines.items():
        assert hashlib.sha256((dist / name).read_bytes()).hexdigest() == digest
    parts = {component["name"].lower(): component for component in load_sbom(dist)["components"]}
    assert {"cryptography", "pydantic", "pydantic_core", "pyyaml", "jinja2", "makeself", "python"} <= set(parts)
    assert {"hypothesis", "pytest", "mypy", "pygments"} & set(parts) == set()
    assert "openssl" in {component["name"] for component in parts["cryptography"]["components"]}
    licenses = (dist / "THIRD-PARTY-LICENCES.txt").read_text()
    assert "GNU GENERAL PUBLIC LICENSE" in licenses
    for component in parts.values():
        assert f"\n{component['name']} {component['version']}\n" in f"\n{licenses}"


def test_every_packed_library_is_in_the_bill_of_materials(dist: Path) -> None:
    packages = {
        component["name"] for component in load_sbom(dist)["components"] if component["purl"].startswith("pkg:deb/")
    }
    libraries = {
        name.partition(".so")[0] for name in read_packed_files(dist) if "/" not in name and name.startswith("lib")
    }
    assert {"libz", "libcrypto"} <= libraries
    sources = {"libz": "zlib1g", "libcrypto": "libssl", "libssl": "libssl", "libbz2": "libbz2", "libgcc_s": "libgcc-s"}
    for library in libraries - {"libpython3"}:
        if not library.startswith("libpython"):
            assert any(name.startswith(sources.get(library, library)) for name in packages), library


def test_declared_glibc_version_covers_all_packed_binaries(dist: Path, tmp_path: Path) -> None:
    files = []
    for number, content in enumerate(read_packed_files(dist).values()):
        if content[:4] == b"\x7fELF":
            files.append(tmp_path / str(number))
            files[-1].write_bytes(content)
    assert len(files) > 20
    symbols = subprocess.run(["objdump", "-T", *files], capture_output=True, text=True, check=True).stdout
    required = max(parse_version(number_text) for number_text in re.findall(r"\(?GLIBC_([0-9.]+)\)?", symbols))
    (declared,) = [
        item["value"] for item in load_sbom(dist)["metadata"]["properties"] if item["name"] == "bundlegen:glibc"
    ]
    assert required <= parse_version(declared)
    assert parse_version(declared) <= parse_version(LOCAL_GLIBC)


@pytest.mark.parametrize(
    ("line", "replacement", "message"),
    [
        ("glibc=.*", "glibc=2.999", "needs glibc 2.999 or newer, but this machine has 2."),
        ("machine=.*", "machine=pdp11", "is for pdp11, but this machine is "),
    ],
)
def test_wrong_glibc_or_architecture_is_reported(
    program: Path, tmp_path: Path, line: str, replacement: str, message: str
) -> None:
    other = tmp_path / "bundlegen"
    head, _, rest = program.read_bytes().partition(b'\nmain "$@"\n')
    text = re.sub(f"^{line}$", replacement, head.decode(), count=1, flags=re.MULTILINE)
    other.write_bytes(text.encode() + b'\nmain "$@"\n' + rest)
    other.chmod(0o755)
    result = run(other, tmp_path, "--version")
    assert (result.returncode, result.stdout) == (5, "")
    assert message in result.stderr
    assert len(result.stderr.splitlines()) == 1


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
def test_signal_leaves_no_temporary_files(program: Path, tmp_path: Path, number: signal.Signals) -> None:
    hosts = [{"name": f"h{host}", "address": f"10.1.0.{host + 1}"} for host in range(40)]
    (tmp_path / "cluster.yaml").write_text(json.dumps({"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": hosts}))
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    with subprocess.Popen(
        [*DEFAULT_SIGNALS_PREFIX, program, "build", "cluster.yaml"], cwd=tmp_path,
        env={"PATH": os.environ["PATH"], "TMPDIR": str(temporary)}, stderr=subprocess.PIPE,
    ) as process:  # fmt: skip
        # The store directory appears before key generation, which is slow for 40 hosts.
        while process.poll() is None and not (tmp_path / "pki").exists():
            time.sleep(0.01)
        process.send_signal(number)
        process.communicate()
    assert process.returncode == (130 if number == signal.SIGINT else 128 + number)
    assert list(temporary.iterdir()) == []


def test_next_run_removes_only_temporary_files_of_dead_processes(program: Path, tmp_path: Path) -> None:
    """A process that is killed while the bootloader unpacks cannot clean up after itself."""
    ended = subprocess.Popen(["true"])
    ended.wait()
    temp_dir = tmp_path / "tmp dir"
    stale = [f"bundlegen.{ended.pid}.AAAAAAAAAA", f"_MEI{ended.pid:08x}abcdef"]
    others = [f"bundlegen.{os.getpid()}.AAAAAAAAAA", f"_MEI{os.getpid():08x}abcdef", "bundlegen.x.AAAAAAAAAA", "_MEI1"]
    for name in (*stale, *others):
        (temp_dir / name).mkdir(parents=True)
        (temp_dir / name / "bundlegen").write_text("")
    result = run(program, tmp_path, "--version", TMPDIR=str(temp_dir))
    assert result.returncode == 0, result.stderr
    assert sorted(path.name for path in temp_dir.iterdir()) == sorted(others)


def test_executable_contains_the_manual_and_its_files(program: Path, tmp_path: Path) -> None:
    assert "The database is full" in run(program, tmp_path, "help", "recovery").stdout
    for name in ("alert-rules.yml", "ansible/etcd.yaml"):
        assert run(program, tmp_path, "help", name).stdout == (ROOT / "examples" / name).read_text("utf-8")


def test_executable_builds_the_same_bytes_as_the_checkout(program: Path, tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_text((ROOT / "examples/three-hosts.yaml").read_text() + "images: [etcd.tar]\n")
    image_archives.write_image_archive(tmp_path / "etcd.tar", image_archives.make_docker_archive_files())
    result = run(program, tmp_path, "build", "cluster.yaml", "--output", "one")
    assert result.returncode == 0, result.stderr
    subprocess.run(
        [sys.executable, "-m", "bundlegen", "build", "cluster.yaml", "--output", "two"],
        cwd=tmp_path, check=True, capture_output=True,
    )  # fmt: skip
    # An executable built elsewhere records other Python and zlib versions, which also changes the checksums.
    documents = ["--exclude=CHANGE.md", "--exclude=change.*", "--exclude=SHA256SUMS"] if STANDALONE_BINARY else []
    subprocess.run(["diff", "-r", *documents, tmp_path / "one", tmp_path / "two"], check=True)


@pytest.mark.long("bootstraps a Debian system; make dist-oldest runs the same check")
def test_executable_builds_the_demo_on_a_minimal_system(program: Path) -> None:
    if os.geteuid() != 0 or shutil.which("mmdebstrap") is None:
        pytest.skip("needs root and mmdebstrap")
    (needed,) = re.findall(
        r"^glibc=([0-9.]+)$", program.read_bytes().partition(b'\nmain "$@"\n')[0].decode(), re.MULTILINE
    )
    release = next(name for name, glibc in RELEASES.items() if parse_version(glibc) >= parse_version(needed))
    result = subprocess.run(
        [ROOT / ".ci/try-bare", program, release],
        env={**os.environ, "PYTHON": sys.executable}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert (result.returncode, result.stdout) == (0, f"try-bare: {release}: the same bundles as the checkout's\n"), (
        result.stderr
    )


def test_executable_runs_with_a_noexec_tmpdir(program: Path, tmp_path: Path) -> None:
    if os.geteuid() != 0:
        pytest.skip("mounting a tmpfs requires root")
    noexec_dir, home = tmp_path / "locked", tmp_path / "home"
    noexec_dir.mkdir()
    home.mkdir()
    script = 'mount -t tmpfs -o noexec tmpfs "$1" && TMPDIR=$1 HOME=$2 "$3" --version && ls -A "$1" "$2"'
    result = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script, "sh", noexec_dir, home, program],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stderr
    assert result.stdout.startswith("bundlegen ")
    assert sorted(filter(None, result.stdout.splitlines()[1:])) == sorted([f"{noexec_dir}:", f"{home}:"])
