"""A cluster that is there already: a store that begins with it, under a CA that was brought along."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from tests.support.builds import (
    build_cluster_in_process,
    call_main,
    make_spec_data,
    read_host_bundle,
    read_tree,
    write_spec,
)
from tests.support.builds import run_cli_in_process as run
from tests.support.spec_changes import HEARTBEAT_200, read_history_entries


@pytest.fixture
def brought(tmp_path: Path) -> Path:
    """A folder with a cluster's CA, and a specification that names it."""
    made = tmp_path / "made"
    made.mkdir()
    write_spec(made, make_spec_data())
    build_cluster_in_process(made)
    here = tmp_path / "here"
    here.mkdir()
    for name in ("ca.crt", "ca.key"):
        shutil.copyfile(made / "pki/prod/ca" / name, here / name)
        (here / name).chmod(0o600)
    describe(here)
    return here


def describe(folder: Path, **more: object) -> None:
    pki = {**make_spec_data()["pki"], "ca": {"certificate": "ca.crt", "key": "ca.key"}}
    write_spec(folder, {**make_spec_data(), "pki": pki, **more})


def test_the_store_begins_with_it(brought: Path) -> None:
    done = run(brought, "plan", "cluster.yaml", "adopt", "--files")
    assert (done.returncode, "infra1.run: " in done.stdout) == (0, True)
    assert not (brought / "pki").exists()
    done = run(brought, "adopt", "cluster.yaml")
    assert done.returncode == 0, done.stderr
    folder = brought / "out/prod/1-adopt"
    assert call_main(["verify", str(folder)]) == 0
    made = read_history_entries(brought)[-1]
    assert (made["name"], made["operation"], list(made["hosts"])) == (
        "1-adopt",
        "adopt",
        ["infra0", "infra1", "infra2"],
    )
    assert [each["name"] for each in made["membersBefore"]] == ["infra0", "infra1", "infra2"]
    conf = read_host_bundle(folder, "infra1").conf
    assert conf["MEMBERS_BEFORE"] == conf["MEMBERS"]
    assert (conf["AFTER_CHANGE"], conf["INITIAL_STATE"]) == ("", "new")
    record = json.loads((folder / "change.json").read_text())
    assert record["membersBefore"] == record["members"]
    before = read_tree(folder)
    shutil.rmtree(folder)
    assert run(brought, "build", "cluster.yaml").returncode == 0
    assert read_tree(folder) == before


def test_what_comes_later(brought: Path) -> None:
    assert run(brought, "adopt", "cluster.yaml").returncode == 0
    assert run(brought, "renew", "cluster.yaml").returncode == 0
    assert read_host_bundle(brought / "out/prod/2-renew", "infra0").conf["REQUIRED_CHANGE"] == "1-adopt"
    describe(brought, **HEARTBEAT_200)
    assert run(brought, "build", "cluster.yaml").returncode == 0
    for change in ("2-renew", "3-configure"):
        assert call_main(["verify", str(brought / "out/prod" / change)]) == 0


def test_another_attempt(brought: Path) -> None:
    """The preflight found a difference: what follows must never be a new cluster in the place of the one that runs."""
    assert run(brought, "adopt", "cluster.yaml").returncode == 0
    describe(brought, **HEARTBEAT_200)
    assert "bundlegen withdraw cluster.yaml" in run(brought, "adopt", "cluster.yaml").stderr
    run(brought, "withdraw", "cluster.yaml")
    for command in ("build", "plan"):
        done = run(brought, command, "cluster.yaml")
        assert done.returncode == 4
    assert run(brought, "adopt", "cluster.yaml").returncode == 0
    assert [path.name for path in (brought / "out/prod").iterdir()] == ["2-adopt"]


def test_what_is_refused(brought: Path, tmp_path: Path) -> None:
    done = run(tmp_path / "made", "adopt", "cluster.yaml")
    assert done.returncode == 4
    write_spec(brought, make_spec_data())
    done = run(brought, "adopt", "cluster.yaml")
    assert done.returncode == 3
    assert "pki.ca" in done.stderr
    assert not (brought / "out").exists()
    done = run(brought, "renew", "cluster.yaml")
    assert done.returncode == 4
