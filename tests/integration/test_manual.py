"""The workstation commands in the manual, which are run as printed in a separate directory for each page.

tests/support/manual.py lists the tests that run the other commands.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from bundlegen.commands import definitions
from bundlegen.commands.drive import MOUNT_POINT
from bundlegen.host_files.documents import REPORT_TITLE
from bundlegen.spec.starter import ETCD_TAG, KUBERNETES_VERSION
from bundlegen.system import clock
from tests.support import records
from tests.support.builds import (
    BUNDLEGEN_ARGV,
    ROOT,
    build_cluster_in_process,
    make_environment,
    make_spec_data,
    run_cli_in_process,
    write_spec,
)
from tests.support.cli import run_bundlegen
from tests.support.download_server import serve_downloads
from tests.support.enrolled_cluster import MEMBERS, EnrolledCluster
from tests.support.etcd_database import read_real_snapshot
from tests.support.image_archives import make_docker_archive_files, write_image_archive
from tests.support.manual import (
    INSTALL_PAGE,
    PAGES,
    PROTECTED_SECTION,
    PROTECTIONS_PAGE,
    inline_commands_for,
    list_default_steps,
    read_code_blocks,
    read_example,
    stay_in_directory,
)
from tests.support.prerequisites import require_command

# These pages start without a specification, or with one that is not built yet. All others continue with a cluster that
# has the defaults, like that of production.md.
PAGES_WITHOUT_SPEC = {"air-gap.md", "README.md", "pipeline.md"}
PAGES_WITH_UNBUILT_SPEC = {PROTECTIONS_PAGE, "golden-images.md"}
QUOTED_TABLE_HEADERS = ("HOST ", "CLUSTER ")  # A text block that starts so is the output of the preceding commands.

ENVIRONMENT_FILE = "environment.json"  # The variables that point the download script at a local server.

# Receipts must be dated after the certificates were issued.
RECEIPT_TIMES: dict[str, Any] = {"startedAt": "2099-01-01T00:00:00Z", "endedAt": "2099-01-01T00:01:00Z"}


def has_commands(name: str) -> bool:
    # The test of air-gap.md begins with the commands of production.md.
    return name not in ("production.md", INSTALL_PAGE) and (
        any(block.kind == "sh" for block in read_code_blocks(name)) or bool(list_inline_commands(name))
    )


def list_inline_commands(name: str) -> list[str]:
    """Return a page's inline workstation commands, adding ``--help`` to those that lack a required operand."""
    need_operands = {
        f"bundlegen {page.command}"
        for page in definitions.COMMAND_DEFINITIONS.values()
        # diagnose needs reports. diagnose_lost_host provides them for the page that explains it.
        if definitions.list_required_operands(page) or page.command in ("diagnose", "init")
    }
    # Only the cluster of air-gap.md has a payload, so its commands are not repeated for the pages that quote them.
    payload_commands = {text.strip() for _, text in read_code_blocks("air-gap.md", "Give a host what it lacks")}
    return [
        f"{command} --help" if command in need_operands else command
        for command in inline_commands_for("workstation", name)
        if command not in payload_commands
    ]


@pytest.fixture(scope="module")
def workstation(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Create a directory with the tools and files that the pages assume, but no cluster."""
    directory = tmp_path_factory.mktemp("workstation")
    programs = {
        "bundlegen": f'exec {shlex.join(BUNDLEGEN_ARGV)} "$@"',
        "make": "exit 0",  # The packaging tests cover the make targets.
        "xorriso": "exit 0",  # It is rarely installed.
    }
    (directory / "bin").mkdir()
    for name, script in programs.items():
        (directory / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / "bin" / name).chmod(0o755)
    key = directory / "signing-key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    (directory / "allowed_signers").write_text(f"etcd-operators {key.with_suffix('.pub').read_text()}")
    for name in ("snapshot.db", "current.db"):
        (directory / name).write_bytes(read_real_snapshot(has_ids=False))
    with serve_downloads(directory) as server:
        server.publish_stand_ins(make_spec_data()["kubernetesVersion"])
        server.publish_stand_ins(KUBERNETES_VERSION)
        server.publish_image("etcd", ETCD_TAG)
        (directory / ENVIRONMENT_FILE).write_text(json.dumps(server.environment))
        yield directory


@pytest.fixture(scope="module")
def running_cluster(workstation: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Add a built cluster with imported receipts, and the specifications of clusters to adopt and to move in."""
    directory = tmp_path_factory.mktemp("running") / "here"
    shutil.copytree(workstation, directory)
    tutorial_versions = {"kubernetesVersion": KUBERNETES_VERSION, "etcd": {"imageTag": ETCD_TAG}}
    write_spec(directory, make_spec_data(name="prod-etcd", **tutorial_versions))
    build_cluster_in_process(directory)
    write_receipts(directory / "out/prod-etcd/create", directory / "receipts")
    run_bundlegen(directory, "reconcile", "out/prod-etcd/create", "receipts", "--pki", "pki")
    for name in ("ca.crt", "ca.key"):
        shutil.copy(directory / "pki/prod-etcd/ca" / name, directory)
    external_ca = {"certificate": "ca.crt", "key": "ca.key"}
    write_spec(
        directory,
        make_spec_data(name="by-hand", pki={"encryptionAlgorithm": "ECDSA-P256", "ca": external_ca}),
        "existing.yaml",
    )
    write_spec(directory, make_spec_data(name="moved"), "moved.yaml")
    shutil.copy(ROOT / "tests/fixtures/kubeadmcfg.yaml", directory)
    return directory


@pytest.mark.parametrize("name", [name for name in PAGES if has_commands(name)])
def test_workstation_commands_of_page_succeed(name: str, request: pytest.FixtureRequest, tmp_path: Path) -> None:
    start = "workstation" if name in PAGES_WITHOUT_SPEC | PAGES_WITH_UNBUILT_SPEC else "running_cluster"
    directory = shutil.copytree(request.getfixturevalue(start), tmp_path / "here")
    if name in PAGES_WITH_UNBUILT_SPEC:
        write_spec(directory, make_spec_data(name="prod-etcd"))
    page = list(read_code_blocks(name))
    if name == "air-gap.md":
        page[:0] = list_default_steps()
    elif name == PROTECTIONS_PAGE:
        # test_first_year.py follows this section.
        del page[: len(list(read_code_blocks(name, PROTECTED_SECTION)))]
    output = ""
    for kind, text in page:
        if kind == "yaml":
            merge_into_spec(directory / "cluster.yaml", text)
        elif kind == "sh" and text.startswith("bundlegen diagnose"):
            output = diagnose_lost_host(directory, text)
        elif kind == "sh":
            output = run_commands(directory, text)
            if name == "change-record.md" and text.startswith("bundlegen renew"):
                write_receipts(directory / "out/prod-etcd/2-renew", directory / "drive/renewal/receipts")
        elif kind == "sh printed":
            # The block must be one of the steps that the preceding workstation command printed.
            assert textwrap.indent(text, "  ") in output
        elif kind == "text" and text.startswith(QUOTED_TABLE_HEADERS):
            assert [part for part in text.split("…") if mask_numbers(part) not in mask_numbers(output)] == []
    if name == "pipeline.md":
        run_pipeline(directory, list(list_pipeline_commands(yaml.safe_load(read_example("gitlab-ci.yml")))))
    for command in list_inline_commands(name):
        run_commands(build_cluster_with_host_keys(tmp_path) if "--stolen" in command else directory, command)


def test_ansible_commands_verify_the_change_go_on_to_the_hosts_and_import(
    running_cluster: Path, tmp_path: Path
) -> None:
    """No host can be reached here. tests/e2e/test_playbook.py rolls changes out."""
    require_command("ansible-playbook")
    directory = shutil.copytree(running_cluster, tmp_path / "here")
    (directory / "bin/ssh").write_text("#!/bin/sh\nexit 255\n")
    (directory / "bin/ssh").chmod(0o755)
    merge_into_spec(directory / "cluster.yaml", "health: {timer: false}")
    change = build_cluster_in_process(directory)
    setup, inventory, commands = (block.text for block in read_code_blocks("pipeline.md", "Use Ansible"))
    (directory / "inventory").write_text(inventory)
    rollout, reconcile = commands.splitlines()
    assert "UNREACHABLE" in run_commands(directory, f"{setup}LC_ALL=C.UTF-8 {rollout} < /dev/null || true")
    write_receipts(change, directory / "receipts/prod-etcd")
    assert "2-configure is complete" in run_commands(directory, reconcile)


def write_receipts(change: Path, directory: Path) -> None:
    record = json.loads((change / "change.json").read_text())
    directory.mkdir(parents=True, exist_ok=True)
    for host in range(3):
        (directory / f"{host}.json").write_bytes(records.make_receipt_json(record, host, **RECEIPT_TIMES))


def mask_numbers(text: str) -> str:
    """Hide the sizes and dates in an output, and the widths of their columns."""
    return " ".join(re.sub(r"\d+", "0", text).split())


def build_cluster_with_host_keys(parent: Path) -> Path:
    site = EnrolledCluster(Path(tempfile.mkdtemp(dir=parent)))
    site.write_spec()
    site.enroll(*MEMBERS)
    site.build()
    return site.directory


def test_control_plane_page_matches_change_record(running_cluster: Path, tmp_path: Path) -> None:
    """tests/e2e/test_control_plane.py runs the record's commands on real hosts."""
    directory = shutil.copytree(running_cluster, tmp_path / "here")
    page = list(read_code_blocks("control-plane.md"))
    merge_into_spec(directory / "cluster.yaml", next(text for kind, text in page if kind == "yaml"))
    change = build_cluster_in_process(directory)
    blocks = read_code_blocks("control-plane.md", "3. Run the bundles")
    commands = [text.strip() for _, text in blocks if not text.startswith("sudo kubectl")]
    assert len(commands) == 3
    record = re.sub(r"grep [0-9a-f]{32} && ", "grep CHECKSUM &&\n  ", (change / "CHANGE.md").read_text())
    assert [command for command in commands if command not in record] == []


@pytest.mark.long("the commands themselves run in the test above")
def test_quoted_output_matches_a_new_specification(workstation: Path, tmp_path: Path) -> None:
    directory = shutil.copytree(workstation, tmp_path / "here")
    init, download, *_ = (text for _, text in list_default_steps())
    run_commands(directory, init)
    quoted = {text for name in PAGES for kind, text in read_code_blocks(name) if kind == "text"}
    run_commands(directory, download)
    assert (directory / "cluster.yaml").read_text().rpartition("\n\n")[2] in quoted


def test_commands_that_create_a_signing_key_allow_it_to_sign(running_cluster: Path, tmp_path: Path) -> None:
    directory = shutil.copytree(running_cluster, tmp_path / "here", ignore=shutil.ignore_patterns("*sign*-key*"))
    [commands] = (text for kind, text in read_code_blocks(PROTECTIONS_PAGE, "Signatures") if kind == "sh script")
    run_commands(directory, f'ssh-keygen() {{ command ssh-keygen -N "" "$@"; }}\n{commands}')
    run_bundlegen(directory, "renew", "--sign-key", "signing-key")
    run_bundlegen(directory, "verify", "--allowed-signers", "allowed_signers", "--signer", "etcd-operators")


def test_first_boot_commands_deliver_the_bundle_and_import_the_receipts(workstation: Path, tmp_path: Path) -> None:
    """A directory stands in for the clone. tests/e2e/test_next_image.py has real ones."""
    directory = shutil.copytree(workstation, tmp_path / "here")
    write_image_archive(directory / "etcd.tar", make_docker_archive_files())
    write_spec(directory, make_spec_data(name="prod-etcd", images=["etcd.tar"]))
    inbox = directory / "clone/var/lib/bundlegen-firstboot"
    inbox.mkdir(parents=True)
    stubs = 'set -o pipefail; systemctl() { :; }; ssh() { shift 2; "${@/\\/var\\/lib/clone/var/lib}"; }'
    build, *steps = (text for _, text in read_code_blocks("golden-images.md", "The first boot"))
    run_commands(directory, build)
    write_receipts(directory / "out/prod-etcd/create", directory / "clone/var/lib/bundlegen/prod-etcd/receipts")
    output = run_commands(directory, "\n".join([stubs, *steps]))
    assert {"infra0.run", "SHA256SUMS"} < {path.name for path in inbox.iterdir()}
    assert (directory / "pki/prod-etcd/unlock/infra0").read_text().strip() in (inbox / "unlock-code").read_text()
    assert "imported 3 new receipts" in output


def diagnose_lost_host(directory: Path, command: str) -> str:
    """Provide the reports of infra0 and infra2, which serve without infra1, and run ``command`` as the page says."""
    addresses = {host["name"]: host["address"] for host in make_spec_data()["hosts"]}
    command = command.replace(MOUNT_POINT, "drive")
    reports = directory / command.split()[-1]
    reports.mkdir(parents=True, exist_ok=True)
    for name in ("infra0", "infra2"):
        facts = {
            "format": 1,
            "cluster": "prod-etcd",
            "host": name,
            "createdAt": clock.now().isoformat(),
            "machine": {"addresses": [addresses[name]]},
            "installed": {"host": name, "address": addresses[name], "change": "create"},
            "hasPayload": True,
            "data": {"memberId": name[-1], "clusterId": "c"},
            "etcd": {"isRunning": True, "hasLeader": True},
            "verifier": "",
        }
        text = f"{REPORT_TITLE}\nHost {name}\n\n===== Facts =====\n{json.dumps(facts)}\n===== End of report =====\n"
        (reports / f"{name}.report.txt").write_text(text)
    result = run_cli_in_process(directory, *shlex.split(command)[1:])
    assert (result.returncode, "--lost" in result.stdout) == (6, True), result.stdout + result.stderr
    result = run_cli_in_process(directory, *shlex.split(command)[1:], "--lost", "infra1")
    assert (result.returncode, "bundlegen replace" in result.stdout) == (6, True), result.stdout + result.stderr
    return result.stdout


def list_pipeline_commands(job: Any) -> Iterator[str]:
    """Yield the commands of a GitLab CI or GitHub Actions pipeline."""
    if isinstance(job, dict):
        yield from (*job.get("before_script", []), *job.get("script", []))
        yield from filter(None, [job.get("run")])
    for part in job.values() if isinstance(job, dict) else job if isinstance(job, list) else ():
        yield from list_pipeline_commands(part)


def run_pipeline(directory: Path, commands: list[str]) -> None:
    """Run the commands of a pipeline, which has to fetch out/ from the artifact storage."""
    assert commands
    # The page builds only one cluster, but the pipeline is meant for several.
    init, copy_history = (text for _, text in read_code_blocks("pipeline.md", "Check changes in CI"))
    run_commands(directory, init.partition("\n")[2].replace("berlin", "paris") + copy_history)
    assert len(list(directory.glob("history/*/changes.jsonl"))) == 2
    shutil.copytree(directory / "out", directory / "artifacts/out", dirs_exist_ok=True)
    shutil.rmtree(directory / "out")
    for command in commands:
        run_commands(directory, command)


def run_commands(directory: Path, text: str) -> str:
    """Require the commands to succeed, and return the final output. Plain bundlegen calls run in-process for speed."""
    (directory / "drive").mkdir(exist_ok=True)
    text = stay_in_directory(text).replace(MOUNT_POINT, "drive")
    if reconciled := re.match(r"bundlegen reconcile .*(drive\S*)", text):
        write_receipts(next(directory.glob("out/*/create")), directory / reconciled[1] / "receipts")
    if all(re.fullmatch(r"bundlegen [^~|&;<>$*]*", line) for line in text.splitlines()):
        for line in text.splitlines():
            result = run_cli_in_process(directory, *shlex.split(line, comments=True)[1:])
            if result.returncode:
                break
    else:
        overrides = {
            "HOME": str(directory),
            "PATH": f"{directory}/bin:{os.environ['PATH']}",
            "GITHUB_STEP_SUMMARY": "summary",
        }
        mirrors = json.loads((directory / ENVIRONMENT_FILE).read_text())
        env = make_environment(**(mirrors | overrides), ARTIFACTS="artifacts")
        result = subprocess.run(
            ["bash", "-euc", text], cwd=directory, env=env, capture_output=True, text=True, check=False
        )
    assert result.returncode == 0, f"{text}\n{result.stdout}{result.stderr}"
    return result.stdout + result.stderr


def merge_into_spec(path: Path, text: str) -> None:
    """Merge a YAML fragment into the specification at ``path``, which need not exist."""
    document = yaml.safe_load(path.read_text()) if path.exists() else {}
    path.write_text(yaml.safe_dump(deep_merge(document, yaml.safe_load(text)), sort_keys=False))


def deep_merge(old: Any, new: Any) -> Any:
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    return old | {name: deep_merge(old.get(name), value) for name, value in new.items()}
