"""Validation of specification data against the models and the cross-field rules.

The rules need a complete Cluster, so invalid fields are replaced with harmless placeholders, and findings that depend
on a placeholder are dropped. This lets a single run report every problem.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from typing import Any, Final, NamedTuple

from pydantic import ValidationError

from bundlegen.spec import (
    cis_profile,
    rules_binaries,
    rules_control_plane,
    rules_etcd,
    rules_flag_combinations,
    rules_hosts,
    rules_kubelet,
    rules_paths,
)
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding
from bundlegen.spec.flag_fields import convert_flag_list
from bundlegen.spec.model import Cluster
from bundlegen.spec.pydantic_errors import translate_pydantic_error

_RULES: Final = (
    *rules_hosts.RULES,
    *rules_paths.RULES,
    *rules_control_plane.RULES,
    *rules_kubelet.RULES,
    *rules_etcd.RULES,
    *rules_flag_combinations.RULES,
)
_PLACEHOLDER_VERSION: Final = "v1.31.0"


class ValidationResult(NamedTuple):
    """The result of validating a specification.

    Attributes:
        cluster: The specification, with placeholders or defaults for the fields in ``invalid_paths``.
        problems: The errors.
        new_cluster_problems: Further errors, which apply unless the cluster already uses those values.
        warnings: The warnings.
        invalid_paths: The fields whose values were invalid and have been replaced.
    """

    cluster: Cluster
    problems: tuple[SpecFinding, ...]
    new_cluster_problems: tuple[SpecFinding, ...]
    warnings: tuple[SpecFinding, ...]
    invalid_paths: frozenset[FieldPath]

    def is_valid(self, path: FieldPath) -> bool:
        """Return whether the value at ``path`` is the user's own, and not a replacement for an invalid one."""
        return not _is_within(path, self.invalid_paths)


def validate_spec(
    data: Any,
    parse_findings: Iterable[SpecFinding] = (),
    raw_scalars: Mapping[FieldPath, str] | None = None,
    choose_etcd: Callable[[Cluster], Cluster] = lambda cluster: cluster,
) -> ValidationResult:
    """Validate specification data and return all errors and warnings instead of raising an exception.

    Args:
        data: The specification as plain data.
        parse_findings: Problems that were found while parsing the file. Their fields are not validated again.
        raw_scalars: The source text of each unquoted YAML scalar, for use in messages.
        choose_etcd: Completes a specification without ``etcd.imageTag``, before the rules are applied.
    """
    parse_findings = tuple(parse_findings)
    problems = list(parse_findings)
    invalid_paths = {finding.path for finding in parse_findings}
    repaired = copy.deepcopy(data) if isinstance(data, dict) else {}
    if not isinstance(data, dict):
        problems.append(
            SpecFinding((), "the specification must be a YAML mapping", "start with name, kubernetesVersion and hosts")
        )
        invalid_paths.add(())
    # Start with the deepest fields, because replacing a section removes the fields in it.
    for path in sorted(invalid_paths, key=len, reverse=True):
        _replace_invalid_field(repaired, path)
    problems += _convert_extra_args(repaired, invalid_paths)
    for attempt in range(3):
        try:
            cluster = Cluster.model_validate(repaired)
            break
        except ValidationError as error:
            for detail in error.errors(include_url=False):
                if detail["type"] == "too_short" and detail["input"]:
                    # pydantic counts only the valid items. The invalid ones are reported separately.
                    continue
                finding = translate_pydantic_error(detail, raw_scalars or {})
                if attempt == 0 and not _is_within(finding.path, invalid_paths):
                    problems.append(finding)
                invalid_paths.add(finding.path)
                _replace_invalid_field(repaired, finding.path)
    else:
        cluster = Cluster.model_validate(_placeholder_cluster())
        invalid_paths.add(())
    problems = _drop_missing_if_misspelled(problems)
    if cluster.etcd.image_tag is None and not _is_within(("name",), invalid_paths):
        cluster = choose_etcd(cluster)
    rules: tuple[Rule, ...] = _RULES
    if cluster.binaries is not None:
        rules += rules_binaries.RULES
    if cluster.profile is not None:
        rules += (cis_profile.check_overrides,)
    for rule in rules:
        problems.extend(
            finding
            for finding in rule(cluster)
            if not any(_is_within(path, invalid_paths) for path in (finding.path, *finding.depends_on))
        )
    return ValidationResult(
        cluster,
        tuple(finding for finding in problems if not finding.is_warning and not finding.blocks_only_new_clusters),
        tuple(finding for finding in problems if not finding.is_warning and finding.blocks_only_new_clusters),
        tuple(finding for finding in problems if finding.is_warning),
        frozenset(invalid_paths),
    )


def _convert_extra_args(data: dict[str, Any], invalid_paths: AbstractSet[FieldPath]) -> list[SpecFinding]:
    """Replace the list form of ``etcd.extraArgs`` with a mapping, and return the problems that are not yet reported."""
    match data:
        case {"etcd": {"extraArgs": list(items)}}:
            data["etcd"]["extraArgs"], findings = convert_flag_list(items)
            return [finding for finding in findings if all(path[:3] != finding.path for path in invalid_paths)]
    return []


def _drop_missing_if_misspelled(problems: list[SpecFinding]) -> list[SpecFinding]:
    """Drop the finding that a field is missing if another finding reports a misspelling of that field."""
    intended = {(*finding.path[:-1], finding.intended_field) for finding in problems if finding.intended_field}
    return [finding for finding in problems if not (finding.is_missing_field and finding.path in intended)]


def _is_within(path: FieldPath, invalid_paths: AbstractSet[FieldPath]) -> bool:
    """Return whether ``path`` or one of its ancestors is in ``invalid_paths``."""
    return any(path[:length] in invalid_paths for length in range(len(path) + 1))


def _placeholder_host(number: int) -> dict[str, str]:
    return {"name": f"placeholder-{number}", "address": f"100::{number + 1:x}"}


def _placeholder_cluster() -> dict[str, Any]:
    return {"name": "placeholder", "kubernetesVersion": _PLACEHOLDER_VERSION, "hosts": [_placeholder_host(0)]}


def _replace_invalid_field(data: dict[str, Any], path: FieldPath) -> None:
    """Replace the field at ``path`` with a placeholder, or remove it if it is optional."""
    match path:
        case ():
            data.clear()
            data.update(_placeholder_cluster())
        case ("name" | "kubernetesVersion" | "hosts" as field,):
            data[field] = _placeholder_cluster()[field]
        case ("hosts", int(number)) if len(data["hosts"]) > number:
            data["hosts"][number] = _placeholder_host(number)
        case ("hosts", int(number), "name" | "address" as field):
            data["hosts"][number][field] = _placeholder_host(number)[field]
        case ("hosts", int(number), "extraSANs", int(position)):
            data["hosts"][number]["extraSANs"][position] = f"placeholder-{number}-{position}.invalid"
        case ("images", int(position)):
            data["images"][position] = "placeholder"
        case ("controlPlane", *_):
            data.pop("controlPlane", None)
        case ("binaries", "kubelet" | "containerd" | "runc" as field):
            data["binaries"][field] = "placeholder"
        case ("pki", "ca", *_):
            data["pki"].pop("ca", None)
        case ("kubelet", "extraConfig", *_):
            data["kubelet"].pop("extraConfig", None)
        case (*parents, str(field)):
            _remove_field(data, tuple(parents), field)
        case (*parents, int(), _) | (*parents, int()):
            _replace_invalid_field(data, tuple(parents))


def _remove_field(data: Any, parents: FieldPath, field: str) -> None:
    """Delete ``field`` from the mapping at ``parents``, if it exists."""
    with suppress(LookupError, TypeError):  # The field is absent, or its parent is not a mapping.
        for part in parents:
            data = data[part]
        del data[field]
