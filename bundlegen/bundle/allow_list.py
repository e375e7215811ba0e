"""The build-time check of destinations against the installer's allow-list.

The list is defined once, in the installer, where reviewers expect it. This module reads it from there.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from functools import cache
from typing import TYPE_CHECKING, Final

from bundlegen import layout
from bundlegen.bundle.file_declaration import FileDeclarationError
from bundlegen.system.resources import read_template

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

ALLOW_LIST_TEMPLATE: Final = "shared/effects/allowed_paths.sh"
ALLOW_LIST_ARRAY: Final = "ALLOWED_DESTINATIONS"


@cache
def _load_allow_list() -> re.Pattern[str]:
    """Return one regular expression that matches every destination that the installer may write."""
    _, _, rest = read_template(ALLOW_LIST_TEMPLATE).partition(f"\nreadonly {ALLOW_LIST_ARRAY}=(\n")
    array, _, _ = rest.partition("\n)\n")
    patterns = shlex.split(array, comments=True)
    if not patterns:
        raise FileDeclarationError(f"templates/{ALLOW_LIST_TEMPLATE} does not define the array {ALLOW_LIST_ARRAY}")
    return re.compile("|".join(f"(?:{pattern})" for pattern in patterns))


def is_allowed_destination(destination: str) -> bool:
    """Return whether the installer may write a file at ``destination``."""
    return layout.is_safe_path(destination) and _load_allow_list().fullmatch(destination) is not None


def require_allowed_destinations(destinations: Iterable[str], cluster: Cluster) -> None:
    """Raise FileDeclarationError if the installer would refuse to write one of ``destinations``.

    ``kubelet.configFile`` is exempt, because the specification's own validation restricts it. That validation lets a
    cluster created by bundlegen 0.1 keep a path outside the allow-list, and such a cluster must remain buildable.
    """
    for destination in destinations:
        if destination != cluster.kubelet.config_file and not is_allowed_destination(destination):
            pattern = re.sub(r"[.+]", r"\\\g<0>", destination)
            raise FileDeclarationError(
                f"{destination} is not on the installer's allow-list, so hosts would refuse the bundle",
                hint=f"add '{pattern}' to {ALLOW_LIST_ARRAY} in templates/{ALLOW_LIST_TEMPLATE}",
            )
