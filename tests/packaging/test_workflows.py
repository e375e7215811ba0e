"""The scripts that the scheduled workflows run, with local servers and stubs in place of the outside services."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from bundlegen.images.archive import read_archive
from bundlegen.spec.starter import ETCD_TAG, KUBERNETES_VERSION
from bundlegen.system.resources import read_template
from tests.e2e.own_versions import read_version_fields
from tests.lint.tree import ROOT
from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.download_server import serve_downloads
from tests.support.packaging import run_git
from tests.support.workflow_jobs import WORKFLOWS, list_scripts

UPSTREAM = "versions/upstream.txt"
PINS = "alpha==1.0 \\\n    --hash=sha256:aa\nbeta==2.0 \\\n    --hash=sha256:bb\n"


def write_stub(directory: Path, name: str, script: str = "") -> None:
    """Write a command that appends its name and its arguments to the file ``calls``, and then runs ``script``."""
    stub = directory / "bin" / name
    stub.parent.mkdir(exist_ok=True)
    stub.write_text(f'#!/bin/sh\necho "{name} $*" >> {shlex.quote(str(directory / "calls"))}\n{script}\n')
    stub.chmod(0o755)


def read_calls(directory: Path) -> str:
    return (directory / "calls").read_text() if (directory / "calls").exists() else ""


def run_script(directory: Path, *argv: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
    env = {"PATH": f"{directory}/bin:{os.environ['PATH']}", "HOME": str(directory), **variables}
    return subprocess.run(argv, cwd=directory, env=env, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("workflow", WORKFLOWS, ids=lambda path: path.name)
def test_workflow_calls_only_scripts_and_targets_that_exist(workflow: Path) -> None:
    jobs = yaml.safe_load(workflow.read_text())["jobs"].values()
    commands = [line.split() for job in jobs for step in job["steps"] for line in step.get("run", "").splitlines()]
    own_commands = [words for words in commands if words[0] not in ("apt-get", "git")]
    assert own_commands
    for program, *arguments in own_commands:
        if program == "make":
            assert f"\n{arguments[0]}: " in (ROOT / "Makefile").read_text()
        else:
            assert os.access(ROOT / program, os.X_OK), program


def test_script_of_a_job_runs_its_steps_with_their_environment(tmp_path: Path) -> None:
    scripts = dict(list_scripts())
    assert [path for path, script in scripts.items() if "${{" in script] == []
    for name in ("apt-get", "git", "chown"):
        write_stub(tmp_path, name)
    write_stub(tmp_path, "make", 'echo "$CI $STAGES"; exit 7')
    result = run_script(tmp_path, "sh", "-c", scripts[Path("bookworm/long-tests-stage.sh")])
    assert (result.returncode, result.stdout) == (7, "true long\n")
    programs = [line.split()[0] for line in read_calls(tmp_path).splitlines()]
    assert programs == ["apt-get", "apt-get", "git", "chown", "git", "make"]


def test_default_versions_are_downloaded_and_passed_to_the_tests(tmp_path: Path) -> None:
    write_stub(tmp_path, "make", "exit 7")
    with serve_downloads(tmp_path) as server:
        server.publish_stand_ins(KUBERNETES_VERSION)
        server.publish_image("etcd", ETCD_TAG)
        result = run_script(tmp_path, ROOT / ".ci/default-versions", "files", **server.environment)
    spec = tmp_path / "files/defaults.yaml"
    assert result.returncode == 7, result.stderr
    archive = Path(read_calls(tmp_path).strip().partition(f" test-versions SPEC={spec} test-etcd ARCHIVE=")[2])
    assert read_archive(archive).images[0].names[0].endswith(f"/etcd:{ETCD_TAG}")
    fields = read_version_fields(spec)
    assert (fields["kubernetesVersion"], fields["etcd"]) == (KUBERNETES_VERSION, {"imageTag": ETCD_TAG})
    write_spec(tmp_path, make_spec_data(1, **fields))
    assert "/opt/bundlegen/bin/kubelet" in (build_cluster_in_process(tmp_path) / "change.json").read_text()


def test_failed_download_ends_the_run_before_any_test(tmp_path: Path) -> None:
    write_stub(tmp_path, "make")
    with serve_downloads(tmp_path) as server:
        result = run_script(tmp_path, ROOT / ".ci/default-versions", "files", **server.environment)
    assert (result.returncode, read_calls(tmp_path)) == (1, "")
    assert "cannot download" in result.stderr


@pytest.mark.parametrize(("tag", "status"), [("v1.1.0", 0), ("{minor}.999-rc.1", 0), ("{minor}.999", 1)])
def test_newer_patch_release_of_a_default_fails_the_weekly_check(tmp_path: Path, tag: str, status: int) -> None:
    chosen = re.findall(r"\d+\.\d+\.\d+", re.sub(r"(?m)^(?!default|patch|upgrade).*", "", read_template(UPSTREAM)))
    tags = [*(f"v{version}" for version in chosen), tag.format(minor=KUBERNETES_VERSION.rpartition(".")[0])]
    write_stub(
        tmp_path, "git", f'for tag in {" ".join(tags)}; do case $tag in $5) echo "0 refs/tags/$tag" ;; esac; done'
    )
    result = run_script(tmp_path, ROOT / ".ci/superseded")
    assert (result.returncode, "superseded: kubernetes" in result.stderr) == (status, bool(status)), result.stderr


@pytest.mark.parametrize(("affected", "status"), [("none.txt", 0), ("dist.txt", 1)])
def test_audit_checks_every_list_and_fails_if_one_has_an_advisory(tmp_path: Path, affected: str, status: int) -> None:
    write_stub(tmp_path, "pip")
    write_stub(tmp_path, "pip-audit", f'case "$*" in *{affected}) exit 1 ;; esac')
    write_stub(tmp_path, "python3", 'mkdir "$3" && ln -s "$HOME/bin" "$3/bin"')
    result = run_script(tmp_path, ROOT / ".ci/audit")
    audited = [line.split()[-1] for line in read_calls(tmp_path).splitlines() if line.startswith("pip-audit --strict ")]
    assert audited == sorted(f".ci/pins/{path.name}" for path in (ROOT / ".ci/pins").iterdir())
    assert (result.returncode, affected in result.stderr) == (status, bool(status))


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """Create a repository with the script and one list of pins, whose origin is a directory."""
    clone = tmp_path / "clone"
    (clone / ".ci/pins").mkdir(parents=True)
    shutil.copy(ROOT / ".ci/propose-pins", clone / ".ci")
    (clone / ".ci/pins/run.txt").write_text(PINS)
    (clone / "other").touch()
    run_git(tmp_path, "init", "-q", "--bare", "origin")
    for command in ("init -q", "add .", "commit -qm Import", "remote add origin ../origin"):
        run_git(clone, *command.split())
    return clone


def test_unchanged_pins_are_not_proposed(tmp_path: Path, clone: Path) -> None:
    write_stub(tmp_path, "gh")
    assert run_script(tmp_path, clone / ".ci/propose-pins").returncode == 0
    assert (read_calls(tmp_path), run_git(tmp_path / "origin", "branch")) == ("", "")


def test_changed_pins_open_one_pull_request_that_later_runs_update(tmp_path: Path, clone: Path) -> None:
    base = run_git(clone, "rev-parse", "HEAD").strip()
    for version, open_request, call in (("1.1", "", "gh pr create "), ("1.2", "12", "gh pr edit 12 ")):
        run_git(clone, "reset", "-q", "--hard", base)
        (tmp_path / "calls").write_text("")
        write_stub(tmp_path, "gh", f'if [ "$2" = list ]; then echo {open_request}; fi')
        (clone / ".ci/pins/run.txt").write_text(PINS.replace("1.0", version))
        (clone / "other").write_text("not a pin")
        result = run_script(tmp_path, clone / ".ci/propose-pins")
        assert result.returncode == 0, result.stderr
        calls = read_calls(tmp_path)
        assert (call in calls, calls.count("gh pr "), "beta" in calls) == (True, 2, False)
        assert f"\n-alpha==1.0\n+alpha=={version}\n" in calls
        assert calls.endswith("gh workflow run ci.yml --ref update-pins\n")
        assert run_git(tmp_path / "origin", "diff", "--name-only", base, "update-pins") == ".ci/pins/run.txt\n"
        assert f"alpha=={version}" in run_git(tmp_path / "origin", "show", "update-pins:.ci/pins/run.txt")
    # YAML reads the key "on" as true.
    assert "workflow_dispatch" in yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())[True]
