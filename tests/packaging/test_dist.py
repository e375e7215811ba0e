"""The one-file program: what is in it, and that it does what the checkout does where nothing is installed."""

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
from tests.support.builds import STANDALONE_BINARY
from tests.support.prerequisites import DEFAULT_SIGNALS_PREFIX

pytestmark = pytest.mark.long("before a release; test_wheel.py has what is packed")

C_LIBRARY = platform.libc_ver()[1]
# Debian's releases and their C library, the oldest first: the program is tried in the oldest that it can run on.
RELEASES = {"bullseye": "2.31", "bookworm": "2.36", "trixie": "2.41"}


def run(program: Path, folder: Path, *words: str, **env: str) -> subprocess.CompletedProcess[str]:
    """Without a PATH to any Python or makeself that might be installed."""
    tools = folder / "tools"
    if not tools.exists():
        tools.mkdir()
        for tool in Path("/usr/bin").iterdir():
            if not tool.name.startswith(("python", "makeself", "pip")):
                (tools / tool.name).symlink_to(tool)
    return subprocess.run(
        [program, *words], cwd=folder, env={"PATH": str(tools), **env}, capture_output=True, text=True, check=False
    )


def bill(dist: Path) -> Any:
    """The bill of materials."""
    (found,) = dist.glob("*.cdx.json")
    return json.loads(found.read_text())


def packed(dist: Path) -> dict[str, bytes]:
    """What the program unpacks, by name, and the bootloader, which has none."""
    (program,) = dist.glob(f"bundlegen-*-linux-{os.uname().machine}")
    archive = CArchiveReader(str(program))
    return {"": program.read_bytes().partition(b'\nmain "$@"\n')[2]} | {
        name: archive.extract(name) for name, entry in archive.toc.items() if entry[-1] == "b"
    }


def version(text: str) -> tuple[int, ...]:
    """2.9 is older than 2.31."""
    return tuple(map(int, text.split(".")))


def test_sums_licences_and_materials_are_beside_it(dist: Path) -> None:
    pairs = [line.split("  ") for line in (dist / "SHA256SUMS").read_text().splitlines()]
    lines = {name: digest for digest, name in pairs}
    assert set(lines) == {path.name for path in dist.iterdir()} - {"SHA256SUMS"}
    for name, digest in lines.items():
        assert hashlib.sha256((dist / name).read_bytes()).hexdigest() == digest
    parts = {each["name"].lower(): each for each in bill(dist)["components"]}
    assert {"cryptography", "pydantic", "pydantic_core", "pyyaml", "jinja2", "makeself", "python"} <= set(parts)
    assert {"hypothesis", "pytest", "mypy", "pygments"} & set(parts) == set()
    assert "openssl" in {each["name"] for each in parts["cryptography"]["components"]}
    licences = (dist / "THIRD-PARTY-LICENCES.txt").read_text()
    assert "GNU GENERAL PUBLIC LICENSE" in licences
    for each in parts.values():
        assert f"\n{each['name']} {each['version']}\n" in f"\n{licences}"


def test_every_packed_library_is_in_the_bill_of_materials(dist: Path) -> None:
    named = {each["name"] for each in bill(dist)["components"] if each["purl"].startswith("pkg:deb/")}
    loose = {name.partition(".so")[0] for name in packed(dist) if "/" not in name and name.startswith("lib")}
    assert {"libz", "libcrypto"} <= loose
    sources = {"libz": "zlib1g", "libcrypto": "libssl", "libssl": "libssl", "libbz2": "libbz2", "libgcc_s": "libgcc-s"}
    for library in loose - {"libpython3"}:
        if not library.startswith("libpython"):
            assert any(name.startswith(sources.get(library, library)) for name in named), library


def test_it_needs_no_newer_c_library_than_it_says_and_this_machine_has(dist: Path, tmp_path: Path) -> None:
    files = []
    for number, content in enumerate(packed(dist).values()):
        if content[:4] == b"\x7fELF":
            files.append(tmp_path / str(number))
            files[-1].write_bytes(content)
    assert len(files) > 20
    shown = subprocess.run(["objdump", "-T", *files], capture_output=True, text=True, check=True).stdout
    asked = max(version(found) for found in re.findall(r"\(?GLIBC_([0-9.]+)\)?", shown))
    (said,) = [each["value"] for each in bill(dist)["metadata"]["properties"] if each["name"] == "bundlegen:glibc"]
    assert asked <= version(said)
    assert version(said) <= version(C_LIBRARY)


@pytest.mark.parametrize(
    ("line", "instead", "said"),
    [
        ("glibc=.*", "glibc=2.999", "needs glibc 2.999 or newer, and this machine has 2."),
        ("machine=.*", "machine=pdp11", "is for pdp11 processors, and this machine has "),
    ],
)
def test_on_the_wrong_machine_it_says_so(program: Path, tmp_path: Path, line: str, instead: str, said: str) -> None:
    other = tmp_path / "bundlegen"
    head, _, rest = program.read_bytes().partition(b'\nmain "$@"\n')
    text = re.sub(f"^{line}$", instead, head.decode(), count=1, flags=re.MULTILINE)
    other.write_bytes(text.encode() + b'\nmain "$@"\n' + rest)
    other.chmod(0o755)
    done = run(other, tmp_path, "--version")
    assert (done.returncode, done.stdout) == (5, "")
    assert said in done.stderr
    assert len(done.stderr.splitlines()) == 1


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
def test_a_signal_leaves_nothing_behind(program: Path, tmp_path: Path, number: signal.Signals) -> None:
    hosts = [{"name": f"h{host}", "address": f"10.1.0.{host + 1}"} for host in range(40)]
    (tmp_path / "cluster.yaml").write_text(json.dumps({"name": "prod", "kubernetesVersion": "v1.31.4", "hosts": hosts}))
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    with subprocess.Popen(
        [*DEFAULT_SIGNALS_PREFIX, program, "build", "cluster.yaml"], cwd=tmp_path,
        env={"PATH": os.environ["PATH"], "TMPDIR": str(temporary)}, stderr=subprocess.PIPE,
    ) as process:  # fmt: skip
        # The keys of so many hosts take a while; the store's folder is made before them.
        while process.poll() is None and not (tmp_path / "pki").exists():
            time.sleep(0.01)
        process.send_signal(number)
        process.communicate()
    assert process.returncode == (130 if number == signal.SIGINT else 128 + number)
    assert list(temporary.iterdir()) == []


def test_what_a_killed_start_left_goes_with_the_next(program: Path, tmp_path: Path) -> None:
    """Killed while the loader unpacks, nothing of ours runs yet that could tidy up; what is not ours stays."""
    ended = subprocess.Popen(["true"])
    ended.wait()
    places = tmp_path / "tmp dir"
    left = [f"bundlegen.{ended.pid}.AAAAAAAAAA", f"_MEI{ended.pid:08x}abcdef"]
    others = [f"bundlegen.{os.getpid()}.AAAAAAAAAA", f"_MEI{os.getpid():08x}abcdef", "bundlegen.x.AAAAAAAAAA", "_MEI1"]
    for name in (*left, *others):
        (places / name).mkdir(parents=True)
        (places / name / "bundlegen").write_text("")
    done = run(program, tmp_path, "--version", TMPDIR=str(places))
    assert done.returncode == 0, done.stderr
    assert sorted(path.name for path in places.iterdir()) == sorted(others)


def test_it_builds_the_same_bytes_as_the_checkout(program: Path, tmp_path: Path) -> None:
    shutil.copy(ROOT / "examples/three-hosts.yaml", tmp_path / "cluster.yaml")
    done = run(program, tmp_path, "build", "cluster.yaml", "--output", "one")
    assert done.returncode == 0, done.stderr
    subprocess.run(
        [sys.executable, "-m", "bundlegen", "build", "cluster.yaml", "--output", "two"],
        cwd=tmp_path, check=True, capture_output=True,
    )  # fmt: skip
    # A program made elsewhere writes other versions of Python and zlib into the documents, and with them into the sums.
    documents = ["--exclude=CHANGE.md", "--exclude=change.*", "--exclude=SHA256SUMS"] if STANDALONE_BINARY else []
    subprocess.run(["diff", "-r", *documents, tmp_path / "one", tmp_path / "two"], check=True)


@pytest.mark.long("test_dist_journeys.py, on this machine; make dist-oldest tries it in bare systems as well")
def test_it_builds_the_demo_in_a_bare_root_file_system(program: Path) -> None:
    if os.geteuid() != 0 or shutil.which("mmdebstrap") is None:
        pytest.skip("needs root and mmdebstrap")
    (needed,) = re.findall(
        r"^glibc=([0-9.]+)$", program.read_bytes().partition(b'\nmain "$@"\n')[0].decode(), re.MULTILINE
    )
    release = next(name for name, has in RELEASES.items() if version(has) >= version(needed))
    done = subprocess.run(
        [ROOT / ".ci/try-bare", program, release],
        env={**os.environ, "PYTHON": sys.executable}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert (done.returncode, done.stdout) == (0, f"try-bare: {release}: the same bundles as the checkout's\n"), (
        done.stderr
    )


def test_a_temporary_folder_from_which_nothing_may_run_does_not_matter(program: Path, tmp_path: Path) -> None:
    if os.geteuid() != 0:
        pytest.skip("only root can mount such a folder")
    locked, open_folder = tmp_path / "locked", tmp_path / "home"
    locked.mkdir()
    open_folder.mkdir()
    script = 'mount -t tmpfs -o noexec tmpfs "$1" && TMPDIR=$1 HOME=$2 "$3" --version && ls -A "$1" "$2"'
    done = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script, "sh", locked, open_folder, program],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("bundlegen ")
    assert sorted(filter(None, done.stdout.splitlines()[1:])) == sorted([f"{locked}:", f"{open_folder}:"])
