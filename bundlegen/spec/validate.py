"""Check a specification: the models first, then every rule between fields, all problems together.

Rules need a whole Cluster. Where fields are wrong, harmless stand-ins take their place, the rules run all the
same, and what they find because of a stand-in is dropped. So one run names everything there is to correct.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from typing import Any, Final, NamedTuple

from pydantic import ValidationError

from bundlegen.errors import Problem, SpecError
from bundlegen.spec import rules_control_plane, rules_etcd, rules_hosts, rules_kubelet, rules_paths
from bundlegen.spec.finding import FieldPath, SpecFinding
from bundlegen.spec.model import Cluster
from bundlegen.spec.pydantic_errors import translate_pydantic_error

_RULES: Final = (
    *rules_hosts.RULES,
    *rules_paths.RULES,
    *rules_control_plane.RULES,
    *rules_kubelet.RULES,
    *rules_etcd.RULES,
)
_STAND_IN_VERSION: Final = "v1.31.0"


class ValidationResult(NamedTuple):
    """``cluster`` is what was described if there are no ``problems``; else stand-ins replace the ``broken`` fields.
    ``only_new_clusters``: problems too, unless the cluster runs with those values already."""

    cluster: Cluster
    problems: tuple[SpecFinding, ...]
    new_cluster_problems: tuple[SpecFinding, ...]
    warnings: tuple[SpecFinding, ...]
    invalid_paths: frozenset[FieldPath]

    def is_valid(self, path: FieldPath) -> bool:
        """Whether the value at ``path`` is the user's and right, not a stand-in."""
        return not _within(path, self.invalid_paths)


def validate_spec(
    data: Any, known: Iterable[SpecFinding] = (), written: Mapping[FieldPath, str] | None = None
) -> ValidationResult:
    """Everything there is to say about ``data``, the plain tree of one specification. Raises nothing.

    ``known``: problems found while reading it, whose fields are not judged again. ``written``: scalars as in the file.
    """
    known = tuple(known)
    problems = list(known)
    broken = {finding.path for finding in known}
    sound = copy.deepcopy(data) if isinstance(data, dict) else {}
    if not isinstance(data, dict):
        problems.append(SpecFinding((), "must be a mapping of fields", "start with name, kubernetesVersion and hosts"))
        broken.add(())
    for path in broken:
        _replace(sound, path)
    for attempt in range(3):
        try:
            cluster = Cluster.model_validate(sound)
            break
        except ValidationError as error:
            for detail in error.errors(include_url=False):
                if detail["type"] == "too_short" and detail["input"]:
                    continue  # pydantic counts items that are right; those that are wrong are reported themselves
                found = translate_pydantic_error(detail, written or {})
                if attempt == 0 and not _within(found.path, broken):
                    problems.append(found)
                broken.add(found.path)
                _replace(sound, found.path)
    else:
        cluster = Cluster.model_validate(_stand_in_cluster())
        broken.add(())
    problems = _without_consequences(problems)
    if sound.get("backup", "") is None:
        hint = "write backup: {} for one a day, or remove the line"
        problems.append(SpecFinding(("backup",), "has no value: hosts take no snapshots", hint, is_warning=True))
    for rule in _RULES:
        problems.extend(
            found
            for found in rule(cluster)
            if not any(_within(path, broken) for path in (found.path, *found.depends_on))
        )
    return ValidationResult(
        cluster,
        tuple(found for found in problems if not found.is_warning and not found.blocks_only_new_clusters),
        tuple(found for found in problems if not found.is_warning and found.blocks_only_new_clusters),
        tuple(found for found in problems if found.is_warning),
        frozenset(broken),
    )


def _without_consequences(problems: list[SpecFinding]) -> list[SpecFinding]:
    """``problems`` without "x is missing" where another says that y was probably meant to be x."""
    meant = {(*found.path[:-1], found.hint[13:-1]) for found in problems if found.hint.startswith("did you mean ")}
    return [found for found in problems if found.message != "is missing" or found.path not in meant]


def _within(path: FieldPath, broken: AbstractSet[FieldPath]) -> bool:
    return any(path[:length] in broken for length in range(len(path) + 1))


def _stand_in_host(number: int) -> dict[str, str]:
    return {"name": f"stand-in-{number}", "address": f"100::{number + 1:x}"}


def _stand_in_cluster() -> dict[str, Any]:
    return {"name": "stand-in", "kubernetesVersion": _STAND_IN_VERSION, "hosts": [_stand_in_host(0)]}


def _replace(data: dict[str, Any], path: FieldPath) -> None:
    """Put a stand-in where ``path`` leads, or take the field away where it has a default."""
    match path:
        case ():
            data.clear()
            data.update(_stand_in_cluster())
        case ("name" | "kubernetesVersion" | "hosts" as field,):
            data[field] = _stand_in_cluster()[field]
        case ("hosts", int(number)) if len(data["hosts"]) > number:
            data["hosts"][number] = _stand_in_host(number)
        case ("hosts", int(number), "name" | "address" as field):
            data["hosts"][number][field] = _stand_in_host(number)[field]
        case ("hosts", int(number), "extraSANs", int(position)):
            data["hosts"][number]["extraSANs"][position] = f"stand-in-{number}-{position}.invalid"
        case ("images", int(position)):
            data["images"][position] = "stand-in"
        case ("controlPlane", *_):
            data.pop("controlPlane", None)
        case ("pki", "ca", *_):
            data["pki"].pop("ca", None)
        case ("kubelet", "extraConfig", *_):
            data["kubelet"].pop("extraConfig", None)
        case (*parents, str(field)):
            _remove(data, tuple(parents), field)
        case (*parents, int(), _) | (*parents, int()):
            _replace(data, tuple(parents))


def _remove(data: Any, parents: FieldPath, field: str) -> None:
    with suppress(LookupError, TypeError):  # it is not there, or not in a mapping
        for part in parents:
            data = data[part]
        del data[field]


def parse_spec(data: dict[str, Any]) -> Cluster:
    """The cluster that ``data`` describes, judged as one that exists. Raises SpecError with every problem."""
    checked = validate_spec(data)
    if checked.problems:
        raise SpecError(Problem("", found.field, found.message, found.hint) for found in checked.problems)
    return checked.cluster
