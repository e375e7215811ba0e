"""``--replace`` on a repeated command, which rebuilds the latest change and never builds the next one."""

import json
import time
from unittest.mock import patch

import pytest

from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.parametrization import LONG
from tests.support.spec_changes import import_fake_receipts

DAY = 86400


def run(directory, command, code=0, *, days_later=0):
    word, *options = command.split()
    with patch("time.time", return_value=time.time() + days_later * DAY):
        return run_bundlegen(directory, word, "cluster.yaml", *options, expect=code)


def list_changes(directory):
    return sorted(path.name for path in (directory / "out/prod").iterdir())


@pytest.fixture
def cluster(tmp_path):
    write_spec(tmp_path, make_spec_data(1))
    run(tmp_path, "build")
    return tmp_path


@pytest.mark.parametrize(
    ("commands", "days_later"),
    [
        (["rotate-ca"], 0),
        pytest.param(["rotate-ca"], 2, marks=LONG),
        pytest.param(["rotate-ca", "rotate-ca"], 2, marks=LONG),
        pytest.param(["rotate-ca --now"], 2, marks=LONG),
        pytest.param(["renew"], 2, marks=LONG),
        pytest.param([f"restore --snapshot sha256:{'5' * 64}"], 2, marks=LONG),
    ],
)
def test_replace_rebuilds_the_latest_change(cluster, commands, days_later):
    for command in commands:
        run(cluster, command)
    before = list_changes(cluster)
    output = json.loads(run(cluster, f"{commands[-1]} --replace --ticket CHG1 --json", days_later=days_later).stdout)
    assert (output["change"]["ticket"]["id"], output["issued"]) == ("CHG1", [])
    assert list_changes(cluster) == before
    run(cluster, "verify --pki pki")


@pytest.mark.long("test_replace_rebuilds_the_latest_change covers the common case")
def test_replace_refuses_a_change_that_is_old_or_was_run(cluster):
    run(cluster, "renew")
    assert "created no new change" in run(cluster, "renew --replace", days_later=2).stderr
    assert "remove --replace" in run(cluster, "renew --replace", 4, days_later=31).stderr
    import_fake_receipts(cluster, "2-renew", 0)
    assert "remove --replace" in run(cluster, "renew --replace", 4).stderr
    assert list_changes(cluster) == ["2-renew", "create"]


@pytest.mark.long("test_replace_rebuilds_the_latest_change covers the common case")
def test_replace_refuses_other_inputs_and_warns_if_nothing_is_repeated(cluster):
    assert "--replace had no effect" in run(cluster, "rotate-ca --now --replace").stderr
    assert "with --now" in run(cluster, "rotate-ca --replace", 4, days_later=2).stderr
    assert list_changes(cluster) == ["2-rotate-ca", "create"]


@pytest.mark.long("test_replace_rebuilds_the_latest_change covers the common case")
def test_plain_repeat_announces_round_2_and_how_to_return_to_round_1(cluster):
    run(cluster, "rotate-ca")
    note = run(cluster, "rotate-ca").stderr
    assert "3-rotate-ca is round 2" in note
    assert "withdraw cluster.yaml --change 3-rotate-ca && bundlegen build cluster.yaml --change 2-rotate-ca" in note
    run(cluster, "withdraw")
    run(cluster, "build --change 2-rotate-ca")
    assert list_changes(cluster) == ["2-rotate-ca", "create"]
