"""The earlier releases of bundlegen and their installers, from ``versions/releases.txt``."""

from __future__ import annotations

from functools import cache
from typing import Final, Literal, NamedTuple

from bundlegen.system.resources import read_table_rows

RELEASES_TABLE: Final = "versions/releases.txt"


class ReleaseFact(NamedTuple):
    """One row of the table, whose header explains the columns."""

    version: str
    kind: str
    checksum: str
    name: str


@cache
def load_release_facts(kind: Literal["commit", "installer"]) -> tuple[ReleaseFact, ...]:
    """Return the rows of one kind, from the oldest release to the newest."""
    facts = (ReleaseFact(*row) for row in read_table_rows(RELEASES_TABLE))
    return tuple(fact for fact in facts if fact.kind == kind)


def list_released_versions() -> tuple[str, ...]:
    """Return the version of every earlier release, oldest first. The running version is not among them."""
    return tuple(fact.version for fact in load_release_facts("commit"))


def list_installer_releases(checksum: str) -> tuple[str, ...]:
    """Return the earlier releases whose install.sh has this SHA-256, oldest first."""
    return tuple(fact.version for fact in load_release_facts("installer") if fact.checksum == checksum)
