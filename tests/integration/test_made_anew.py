"""The newest change in another shape, by --replace: what it was asked for with stays."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.builds import call_main, read_tree
from tests.support.builds import run_cli_in_process as run
from tests.support.image_archives import make_docker_archive_files, write_image_archive
from tests.support.parametrization import mark_long_except_sample
from tests.support.spec_changes import HEARTBEAT_200, edit_spec, hosts_with_extra_san, read_history_entries

SNAPSHOT = f"sha256:{'ab' * 32}"
ASKED = {
    "restore": ("restore", "--snapshot", SNAPSHOT),
    "rotate-ca": ("rotate-ca", "--now"),
    "remove": ("build", "--by", "infra0"),
}


@pytest.mark.parametrize("operation", mark_long_except_sample(ASKED, 2))
def test_in_another_shape(operation: str, at: Path, refused: Callable[..., str]) -> None:
    command, *how = ASKED[operation]
    if operation == "remove":
        edit_spec(at, **HEARTBEAT_200, hosts=hosts_with_extra_san(1, "etcd1.example.net")["hosts"][:2])
    assert call_main([command, "cluster.yaml", *how]) == 0
    name = f"4-{operation}"
    refused(4, "build", "cluster.yaml", "--seal")
    assert call_main(["build", "cluster.yaml", "--seal", "--replace"]) == 0
    then, now = (each["options"] for each in read_history_entries(at)[-2:])
    assert now == then | {"seal": True}
    made = read_tree(at / "out/prod" / name)
    for words in (("--seal",), ("--change", name)):
        done = run(at, "build", "cluster.yaml", *words)
        assert done.returncode == 0, done.stderr
        assert read_tree(at / "out/prod" / name) == made


def test_without_the_images_that_it_had(at: Path, refused: Callable[..., str]) -> None:
    """They are named for the first day, and taken out of the specification when all hosts have them."""
    write_image_archive(at / "etcd.tar", make_docker_archive_files())
    edit_spec(at, images=["etcd.tar"])
    assert call_main(["build", "cluster.yaml"]) == 0
    edit_spec(at)
    for words in ((), ("--change", "4-configure")):
        refused(4, "build", "cluster.yaml", *words)
