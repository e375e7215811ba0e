"""Record a commit as the release of the current version, and start the next version.

The script builds sample bundles and Packer templates with that commit, records their checksums, and sets the new
version and its date. Commit the result, and freeze its files with tests/freeze_release.py.

Usage:
  release.py NEXT_VERSION [COMMIT]

COMMIT defaults to HEAD.
"""

from __future__ import annotations

import json
import os
import re
import subprocess  # noqa: TID251 - the release runs with its own PYTHONPATH
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from docopt import docopt

from bundlegen import __version__, layout
from bundlegen.packer import RELEASED_TEMPLATES_TABLE, checksum_template
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.reader.known_scripts import get_manifest_checksum
from bundlegen.releases import RELEASES_TABLE, ReleaseFact

ROOT = Path(__file__).resolve().parents[1]
RELEASED_PATHS = ("bundlegen", "templates", "setup.cfg")
CLUSTER_NAME = "sample"
KUBERNETES_VERSION = "v1.33.1"
SAMPLE_SPEC = {
    "name": CLUSTER_NAME,
    "kubernetesVersion": KUBERNETES_VERSION,
    "hosts": [{"name": "member", "address": "10.0.0.1"}],
    "controlPlane": {"endpoint": "10.0.0.2:6443", "hosts": [{"name": "control-plane", "address": "10.0.0.2"}]},
    "pki": {"encryptionAlgorithm": "ECDSA-P256"},
}


def run(*argv: str, cwd: Path = ROOT, env: dict[str, str] | None = None) -> str:
    """Run a command and return its output, or exit with its error message."""
    result = subprocess.run(argv, cwd=cwd, env=env, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        sys.exit(f"release: {' '.join(argv)} failed:\n{result.stderr}")
    return result.stdout.strip()


def list_next_versions(version: str) -> tuple[str, str, str]:
    """Return the patch, minor and major version that can follow ``version``."""
    major, minor, patch = map(int, version.split("."))
    return f"{major}.{minor}.{patch + 1}", f"{major}.{minor + 1}.0", f"{major + 1}.0.0"


def describe_release(commit: str, work_dir: Path) -> Iterator[ReleaseFact]:
    """Run the bundlegen of ``commit`` in ``work_dir``, and yield the rows that describe it."""
    source_dir = work_dir / "source"
    source_dir.mkdir()
    run("git", "archive", f"--output={work_dir}/source.tar", commit, *RELEASED_PATHS)
    run("tar", "--extract", f"--file={work_dir}/source.tar", cwd=source_dir)
    (work_dir / "cluster.yaml").write_text(json.dumps(SAMPLE_SPEC))

    def run_release(*arguments: str) -> str:
        environment = {**os.environ, "PYTHONPATH": str(source_dir)}
        return run(sys.executable, "-P", "-m", "bundlegen", *arguments, cwd=work_dir, env=environment)

    version = run_release("--version").split()[-1]
    yield ReleaseFact(version, "commit", commit, run("git", "log", "-1", "--format=%cs", commit))
    run_release("build", "cluster.yaml")
    output_dir = work_dir / "out" / CLUSTER_NAME
    for path in sorted(output_dir.glob("create/*.run")):
        yield ReleaseFact(version, "installer", get_manifest_checksum(read_bundle(path), layout.INSTALLER), path.stem)
    run_release("packer", "cluster.yaml")
    packer_dir = output_dir / "packer"
    for path in sorted(filter(Path.is_file, packer_dir.rglob("*"))):
        checksum = checksum_template(path.read_bytes(), CLUSTER_NAME)
        yield ReleaseFact(version, "packer", checksum, str(path.relative_to(packer_dir)))


def record_release(facts: list[ReleaseFact]) -> None:
    """Append a release to the table of releases. Its Packer files take the place of the previous release's."""
    rows = [" ".join(fact) for fact in facts if fact.kind != "packer"]
    with (ROOT / "templates" / RELEASES_TABLE).open("a") as table:
        table.write("\n".join(["", *rows, ""]))
    path = ROOT / "templates" / RELEASED_TEMPLATES_TABLE
    header = [line for line in path.read_text().splitlines() if line.startswith("#")]
    rows = [f"{fact.checksum} {fact.name}" for fact in facts if fact.kind == "packer"]
    path.write_text("\n".join([*header, *rows, ""]))


def start_version(version: str, earliest_date: str) -> None:
    path = ROOT / "bundlegen/__init__.py"
    text = re.sub(r'(?m)^__version__ = ".*"$', f'__version__ = "{version}"', path.read_text())
    path.write_text(re.sub(r'(?m)^RELEASE_DATE = ".*"$', f'RELEASE_DATE = "{earliest_date}"', text))


def main() -> None:
    arguments = docopt(__doc__)
    next_version = arguments["NEXT_VERSION"]
    if next_version not in list_next_versions(__version__):
        choices = ", ".join(list_next_versions(__version__))
        sys.exit(f"release: {next_version} cannot follow {__version__}; choose one of {choices}")
    if arguments["COMMIT"] is None and run("git", "status", "--porcelain", "--", *RELEASED_PATHS):
        sys.exit("release: there are uncommitted changes, which would not be part of the release; commit them first")
    commit = run("git", "rev-parse", "--verify", "--end-of-options", f"{arguments['COMMIT'] or 'HEAD'}^{{commit}}")
    with tempfile.TemporaryDirectory(prefix="bundlegen-release.") as work_dir:
        facts = list(describe_release(commit, Path(work_dir)))
    if facts[0].version != __version__:
        sys.exit(f"release: {commit} has version {facts[0].version}; name a commit of version {__version__}")
    record_release(facts)
    start_version(next_version, earliest_date=facts[0].name)
    sys.stdout.write(f"Recorded {commit} as release {__version__}, and started {next_version}. Commit the result.\n")


if __name__ == "__main__":
    main()
