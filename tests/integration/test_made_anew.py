"""The newest change in another shape, by --replace: what it was asked for with stays."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.builds import contents, main
from tests.support.builds import run_here as run
from tests.support.image_archives import docker, write
from tests.support.parametrization import some_daily
from tests.support.spec_changes import FLAG, edit, entries, with_name

SNAPSHOT = f"sha256:{'ab' * 32}"
ASKED = {
    "restore": ("restore", "--snapshot", SNAPSHOT),
    "rotate-ca": ("rotate-ca", "--now"),
    "remove": ("build", "--by", "infra0"),
}


@pytest.mark.parametrize("operation", some_daily(ASKED, 2))
def test_in_another_shape(operation: str, at: Path, refused: Callable[..., str]) -> None:
    command, *how = ASKED[operation]
    if operation == "remove":
        edit(at, **FLAG, hosts=with_name(1, "etcd1.example.net")["hosts"][:2])
    assert main([command, "cluster.yaml", *how]) == 0
    name = f"4-{operation}"
    refused(4, "build", "cluster.yaml", "--seal")
    assert main(["build", "cluster.yaml", "--seal", "--replace"]) == 0
    then, now = (each["options"] for each in entries(at)[-2:])
    assert now == then | {"seal": True}
    made = contents(at / "out/prod" / name)
    for words in (("--seal",), ("--change", name)):
        done = run(at, "build", "cluster.yaml", *words)
        assert done.returncode == 0, done.stderr
        assert contents(at / "out/prod" / name) == made


def test_without_the_images_that_it_had(at: Path, refused: Callable[..., str]) -> None:
    """They are named for the first day, and taken out of the specification when all hosts have them."""
    write(at / "etcd.tar", docker())
    edit(at, images=["etcd.tar"])
    assert main(["build", "cluster.yaml"]) == 0
    edit(at)
    for words in ((), ("--change", "4-configure")):
        refused(4, "build", "cluster.yaml", *words)
