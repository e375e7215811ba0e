"""``packer --base`` at every point of a cluster's history."""

from __future__ import annotations

import json
import re
import shlex
import tempfile
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from bundlegen.reader.bundle_file import read_bundle
from tests.support import builds, enrollment, image_archives
from tests.support.cli import run_bundlegen

BASE = "out/prod/packer/base/base.run"
CHANGES = {
    "build": ("build",),
    "build with a base bundle": ("build", "--base", "--thin", "--replace"),
    "renew": ("renew", "cluster.yaml"),
    "replace": ("replace", "cluster.yaml", "infra1", "--thin"),
    "rotate": ("rotate-ca", "cluster.yaml"),
    "restore": ("restore", "cluster.yaml", "--snapshot", f"sha256:{'5' * 64}"),
    "withdraw": ("withdraw", "cluster.yaml"),
}
ACTIONS = [*CHANGES, "amend", "resize", "run", "delete the output"]


def write_spec(directory: Path, hosts: int = 3) -> None:
    builds.write_spec(directory, builds.make_spec_data(hosts, images=["*.tar"]))


def create_site(directory: Path) -> None:
    image_archives.write_image_archive(directory / "etcd.tar", image_archives.make_docker_archive_files())
    write_spec(directory)


def perform(directory: Path, action: str) -> None:
    """Do what an operator might do. bundlegen refuses some sequences, which is a point in a history too."""
    changes = sorted(directory.glob("out/prod/*/change.json"), key=lambda path: path.stat().st_mtime_ns)
    if action in CHANGES:
        builds.run_cli_in_process(directory, *CHANGES[action])
    elif action == "resize":
        write_spec(directory, 3 if "infra3" in (directory / "cluster.yaml").read_text() else 4)
        builds.run_cli_in_process(directory, "build")
    elif changes and action == "amend":
        builds.run_cli_in_process(directory, "build", "--amend", changes[-1].parent.name)
    elif changes and action == "run":
        for host in json.loads(changes[-1].read_text())["hosts"]:
            enrollment.write_receipt(directory / f"receipts/{host['name']}.json", changes[-1].parent, host["name"])
        builds.run_cli_in_process(directory, "reconcile", "cluster.yaml", "receipts")
    elif changes and action == "delete the output":
        (directory / "out").rename(tempfile.mkdtemp(dir=directory))


def read_store_and_changes(directory: Path) -> dict[str, bytes]:
    """Return all files except those of ``packer``, which creates the output directory if there is none."""
    files = builds.read_tree(directory).items()
    return {name: content for name, content in files if "/packer/" not in name and name != "out/.gitignore"}


@pytest.fixture(scope="module")
def first_base_bundle(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    directory = tmp_path_factory.mktemp("first")
    create_site(directory)
    run_bundlegen(directory, "packer", "--base")
    run_bundlegen(directory, "verify", BASE, "--full")
    return (directory / BASE).read_bytes()


@settings(max_examples=5)
@given(st.lists(st.sampled_from(ACTIONS), min_size=2, max_size=5))
@example(["run", "replace", "run"])
@example(["withdraw"])
def test_printed_command_writes_the_same_base_bundle_after_any_changes(
    first_base_bundle: bytes, actions: list[str]
) -> None:
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        create_site(directory)
        run_bundlegen(directory, "build")
        for action in actions:
            perform(directory, action)
        before = read_store_and_changes(directory)
        command = re.findall(r"^ +bundlegen (.*)", run_bundlegen(directory, "packer").stdout, re.MULTILINE)[0]
        assert command == "packer cluster.yaml --base"
        output = run_bundlegen(directory, *shlex.split(command)).stdout
        assert (directory / BASE).read_bytes() == first_base_bundle
        assert read_store_and_changes(directory) == before
        assert "--write-back" not in output


def test_steps_are_the_same_in_every_cycle(tmp_path: Path) -> None:
    create_site(tmp_path)
    first_steps, later_steps = run_bundlegen(tmp_path, "packer").stdout, set()
    for action in ("build", "replace", "renew"):
        perform(tmp_path, action)
        perform(tmp_path, "run")
        later_steps.add(run_bundlegen(tmp_path, "packer").stdout)
        run_bundlegen(tmp_path, "packer", "--base")
    [steps] = later_steps
    assert "stop --local" in steps
    assert steps.partition("cd -\n")[0] == first_steps.partition("cd -\n")[0]


@pytest.mark.parametrize(
    "rebuild",
    [
        "replace cluster.yaml infra1",
        "build --change 2-replace",
        "build --replace",
        "replace cluster.yaml infra1 --amend 2-replace",
    ],
)
def test_rebuilt_replacement_still_has_the_images_for_its_empty_host(tmp_path: Path, rebuild: str) -> None:
    create_site(tmp_path)
    perform(tmp_path, "build")
    perform(tmp_path, "run")
    run_bundlegen(tmp_path, "replace", "cluster.yaml", "infra1")
    folder = json.loads(run_bundlegen(tmp_path, *rebuild.split(), "--json").stdout)["folder"]
    assert len(read_bundle(tmp_path / folder / "infra1.run").images) == 1
