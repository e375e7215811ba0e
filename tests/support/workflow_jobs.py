"""The container jobs of the workflows as shell scripts, which .ci/fresh runs in a minimal system of their image.

Usage: python -m tests.support.workflow_jobs DIRECTORY

It writes DIRECTORY/RELEASE/WORKFLOW-JOB.sh. Such a script must start in an empty directory, and clones /origin into it.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import yaml

WORKFLOWS: Final = sorted((Path(__file__).resolve().parents[2] / ".github/workflows").glob("*.yml"))
RELEASE_BY_IMAGE: Final = {"debian:12": "bookworm", "debian:13": "trixie"}
RUNNER_UID: Final = 1001


def render_job(job: Mapping[str, Any]) -> str:
    """Return a script with the steps of a job, for the first value of its matrix. Of the actions, it has checkout."""
    lines = ["set -e", 'export CI=true GITHUB_WORKSPACE="${PWD}"']
    for step in job["steps"]:
        if "run" in step:
            settings = [f"{name}={value}" for name, value in step.get("env", {}).items()]
            lines.append(shlex.join(["env", *settings, "sh", "-ec", step["run"]]))
        elif step["uses"].startswith("actions/checkout@"):
            depth = step.get("with", {}).get("fetch-depth", 1)
            lines.append(f"git clone --quiet {f'--depth={depth} ' if depth else ''}file:///origin .")
            # The workspace belongs to the runner's user, so Git does not trust it by default.
            lines.append(f"chown {RUNNER_UID} .")
    script = "\n".join([*lines, ""])
    for name, values in job.get("strategy", {}).get("matrix", {}).items():
        script = script.replace(f"${{{{ matrix.{name} }}}}", values[0])
    return script


def list_scripts() -> Iterator[tuple[Path, str]]:
    """Yield the relative path and the text of each job's script."""
    for workflow in WORKFLOWS:
        for name, job in yaml.safe_load(workflow.read_text())["jobs"].items():
            if "container" in job:
                yield Path(RELEASE_BY_IMAGE[job["container"]["image"]], f"{workflow.stem}-{name}.sh"), render_job(job)


if __name__ == "__main__":
    for relative_path, text in list_scripts():
        path = sys.argv[1] / relative_path
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
