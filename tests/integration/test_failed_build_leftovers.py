"""CAs at the edges of their validity, and builds that follow one that failed part-way."""

import time
from datetime import timedelta
from unittest.mock import patch

import pytest

from tests.support.builds import make_spec_data, read_tree, run_cli_in_process, write_spec
from tests.support.cli import run_bundlegen
from tests.support.hints import full_disk_at, run_printed_shell_command, write_external_ca
from tests.support.parametrization import LONG

YEAR = timedelta(days=365)
RESTORE = f"restore --snapshot sha256:{'5' * 64}"


def run(directory, command, code=0):
    word, *options = command.split()
    result = run_bundlegen(directory, word, "cluster.yaml", *options, expect=code)
    return result.stderr


def write_cluster(directory, ca=None, hosts=1):
    spec = make_spec_data(hosts)
    write_spec(directory, {**spec, "pki": {**spec["pki"], **({"ca": ca} if ca else {})}})


def follow_hint(directory, command):
    """Check that plan and ``command`` refuse alike, and that the command succeeds after the printed remedy."""
    message = run(directory, command, 4)
    assert run(directory, "plan" if command == "build" else f"plan {command}", 4).split("run:")[0] in message
    assert run_printed_shell_command(directory, message), message
    run(directory, command)
    run(directory, "verify --pki pki")
    assert run_cli_in_process(directory, "status").returncode == 0


def test_rotation_to_a_ca_that_was_just_created(tmp_path):
    write_cluster(tmp_path)
    run(tmp_path, "build")
    with patch("time.time", return_value=time.time() + 60):
        write_cluster(tmp_path, write_external_ca(tmp_path, "new", age=timedelta(seconds=-30)))
        run(tmp_path, "rotate-ca")
        run(tmp_path, "verify")


@pytest.mark.long("test_rotation_to_a_ca_that_was_just_created covers the reported case")
@pytest.mark.parametrize("lifetime", [YEAR + timedelta(minutes=10), 10 * YEAR])
@pytest.mark.parametrize("first_command", ["build", "adopt"])
def test_every_operation_with_a_ca_that_was_just_created(tmp_path, first_command, lifetime):
    ca = write_external_ca(tmp_path, "first", lifetime=lifetime)
    write_cluster(tmp_path, ca, hosts=3)
    for command in (first_command, "renew", "replace infra1", RESTORE):
        run(tmp_path, command)
    write_cluster(tmp_path, {"previous": ca}, hosts=3)
    run(tmp_path, "rotate-ca")
    write_cluster(tmp_path, {"previous": ca}, hosts=4)
    for command in ("build", "renew", "rotate-ca", "rotate-ca --now --replace", "verify"):
        run(tmp_path, command, 4 if "--now" in command else 0)


@pytest.mark.long("such CAs are rare")
@pytest.mark.parametrize("command", ["rotate-ca", "rotate-ca --now"])
@pytest.mark.parametrize(
    "validity",
    [
        {"age": timedelta(minutes=-10)},
        {"age": 2 * YEAR, "lifetime": YEAR},
        {"lifetime": YEAR - timedelta(minutes=1)},
        {"lifetime": timedelta(minutes=10)},
    ],
)
def test_rotation_to_an_unusable_ca_leaves_the_store_unchanged(tmp_path, command, validity):
    write_cluster(tmp_path)
    run(tmp_path, "build")
    before = read_tree(tmp_path / "pki").keys()
    write_cluster(tmp_path, write_external_ca(tmp_path, "bad", **validity))
    assert "at most 0h" not in run(tmp_path, command, 4)
    assert read_tree(tmp_path / "pki").keys() == before
    write_cluster(tmp_path, write_external_ca(tmp_path, "good"))
    run(tmp_path, command)


@pytest.mark.parametrize("command", [pytest.param(name, marks=LONG) for name in ("build", "rotate-ca")])
@pytest.mark.parametrize(("failed_ca", "next_ca"), [("a", "b"), ("a", None), (None, "b")])
def test_failed_build_can_be_repeated_with_another_ca(tmp_path, command, failed_ca, next_ca):
    if command == "rotate-ca":
        write_cluster(tmp_path)
        run(tmp_path, "build")
    write_cluster(tmp_path, failed_ca and write_external_ca(tmp_path, failed_ca))
    with full_disk_at():
        run(tmp_path, command, 7)
    write_cluster(tmp_path, next_ca and write_external_ca(tmp_path, next_ca))
    follow_hint(tmp_path, command)


@pytest.mark.long("a failed build is rarely repeated a year later")
@pytest.mark.parametrize("operation", ["create", "add"])
def test_failed_build_can_be_repeated_after_its_certificates_expired(tmp_path, operation):
    if operation == "add":
        write_cluster(tmp_path, hosts=2)
        run(tmp_path, "build")
    write_cluster(tmp_path, hosts=3)
    with full_disk_at():
        run(tmp_path, "build", 7)
    with patch("time.time", return_value=time.time() + 400 * 86400):
        if operation == "add":
            write_cluster(tmp_path, hosts=2)
            run(tmp_path, "renew")
            write_cluster(tmp_path, hosts=3)
        follow_hint(tmp_path, "build")
