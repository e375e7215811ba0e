"""The canonical form of a specification, as stored in bundles and in the history.

Every field is written in model order, including defaults, so equivalent specifications produce identical bytes.
Workstation paths (image archives, binaries and the files of an external CA) are omitted.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NoReturn

from bundlegen.errors import Problem
from bundlegen.spec.sections import Binaries
from bundlegen.spec.types import NO_HOST, Executable
from bundlegen.spec.validate import validate_spec

if TYPE_CHECKING:
    from bundlegen.spec.model import AnyHostSpec, Cluster

_EXTERNAL_CA_PLACEHOLDERS: Final = {"certificate": "ca.crt", "key": "ca.key"}
"""Placeholders that record the use of an external CA without recording where its files are."""
_MAX_REPORTED_PROBLEMS: Final = 3
_NOT_CANONICAL: Final = "is not in bundlegen's canonical format"
_HOST_SPECIFIC_FIELDS: Final = ("hosts", "pki", "controlPlane")
_PLACEHOLDER_HOST: Final = {"name": "host", "address": "192.0.2.1"}
"""A base bundle lists no hosts, but validation requires at least one."""


def spec_to_dict(cluster: Cluster) -> dict[str, Any]:
    """Return the specification as canonical JSON data, without workstation paths."""
    pki = cluster.pki.model_copy(update={"ca_key_host": cluster.ca_key_host or NO_HOST})
    resolved = cluster.model_copy(update={"pki": pki})
    data: dict[str, Any] = resolved.model_dump(mode="json", by_alias=True, exclude_none=True)
    del data["images"]
    if cluster.binaries is not None:
        # The name of each field stands in for its path.
        installed = {file.name for file in cluster.binaries.executables}
        data["binaries"] = {
            field: value if field == "executables" else field
            for field, value in data["binaries"].items()
            if field in installed or field == "executables"
        }
    # Stored histories and bundles lack these two defaults, and their checksums cover this form.
    if not cluster.pki.has_host_keys:
        del data["pki"]["keys"]
    if cluster.control_plane is not None and cluster.control_plane.binaries:
        del data["controlPlane"]["binaries"]
    if ca := data["pki"].get("ca"):
        ca.pop("previous", None)
        ca |= _EXTERNAL_CA_PLACEHOLDERS if cluster.pki.ca_files is not None else {}
        if not ca:
            del data["pki"]["ca"]
    return data


def filter_for_host(full_spec: Mapping[str, Any], name: str) -> dict[str, Any]:
    """Return the part of the specification that goes into the bundle of the host ``name``.

    Other hosts are reduced to their name and address. Only control planes get the ``controlPlane`` section.
    """
    data = {**full_spec, "hosts": _summarize_other_hosts(name, full_spec["hosts"])}
    section = data.pop("controlPlane", None)
    if section is not None and name in {host["name"] for host in section["hosts"]}:
        data["controlPlane"] = {**section, "hosts": _summarize_other_hosts(name, section["hosts"])}
    return data


def filter_for_base(full_spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return the part of the specification that goes into the base bundle.

    The hosts, the PKI settings, the control planes and the cluster token are omitted.
    """
    etcd = {field: value for field, value in full_spec["etcd"].items() if field != "initialClusterToken"}
    return {field: value for field, value in full_spec.items() if field not in _HOST_SPECIFIC_FIELDS} | {"etcd": etcd}


def read_executables(content: bytes) -> tuple[Executable, ...]:
    """Return the binaries that the specification file of a bundle lists, or none if that list is invalid."""
    try:
        return Binaries.model_validate(_parse_json_object(content).get("binaries")).executables
    except ValueError:
        return ()


def serialize_spec(data: Mapping[str, Any]) -> bytes:
    """Serialize specification data as indented ASCII JSON."""
    return f"{json.dumps(data, indent=2, allow_nan=False)}\n".encode("ascii")


class CanonicalSpec:
    """A specification and its canonical form.

    Attributes:
        cluster: The specification.
        rule_violations: A description of the validation rules that it violates, or "". An existing cluster can
            violate rules that were added after it was created.
        full_spec: The result of :func:`spec_to_dict`.
    """

    def __init__(self, cluster: Cluster, rule_violations: str = "") -> None:
        self.cluster: Final = cluster
        self.rule_violations: Final = rule_violations
        self.full_spec: Final = spec_to_dict(cluster)

    def serialize_for_host(self, name: str) -> bytes:
        """Return the specification file of the bundle of the host ``name``."""
        return serialize_spec(filter_for_host(self.full_spec, name))


def _summarize_other_hosts(name: str, hosts: Iterable[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Reduce every host except the one called ``name`` to its name and address."""
    return [host if host["name"] == name else _summarize_host(host) for host in hosts]


def _summarize_host(host: Mapping[str, Any]) -> dict[str, Any]:
    """Return only the name and address of a host."""
    return {"name": host["name"], "address": host["address"]}


def parse_host_bundle_spec(content: bytes, name: str, *, existing: bool = False) -> tuple[CanonicalSpec, AnyHostSpec]:
    """Parse and revalidate the specification in a host's bundle.

    Args:
        content: The specification file from the bundle.
        name: The host that the bundle is for.
        existing: Whether the cluster already exists, in which case rule violations are tolerated.

    Returns:
        The specification and the host called ``name``.

    Raises:
        ValueError: The content is invalid or not canonical. The message is worded to follow the file name.
    """
    data = _parse_json_object(content)
    cached = _find_cached_spec(data, content, name)
    spec = cached or _build_spec(data)
    if spec.rule_violations and not existing:
        raise ValueError(spec.rule_violations)
    host = next((host for host in spec.cluster.all_hosts if host.name == name), None)
    if host is None:
        raise ValueError(f"does not list the host {name}")
    if cached is None and spec.serialize_for_host(name) != content:
        raise ValueError(_NOT_CANONICAL)
    return spec, host


def _find_cached_spec(data: dict[str, Any], content: bytes, name: str) -> CanonicalSpec | None:
    """Return the specification through the cache, or None if ``content`` needs its own validation.

    The bundles of a large cluster contain the same specification, and validating it for each one would dominate the
    run time. The cache applies only if the host ``name`` has no settings other than its name and address.
    """
    try:
        spec = _build_spec_cached(
            json.dumps({**data, "hosts": [_summarize_host(host) for host in data["hosts"]]}, allow_nan=False)
        )
    except (ValueError, RecursionError, LookupError, TypeError):
        return None
    return spec if spec.serialize_for_host(name) == content else None


def parse_base_bundle_spec(content: bytes, *, existing: bool = False) -> CanonicalSpec:
    """Parse and revalidate the specification in a base bundle, adding a placeholder host.

    Args:
        content: The specification file from the bundle.
        existing: Whether the cluster already exists, in which case rule violations are tolerated.

    Raises:
        ValueError: The content is invalid or not canonical. The message is worded to follow the file name.
    """
    data = _parse_json_object(content)
    if data.keys() & {*_HOST_SPECIFIC_FIELDS}:
        raise ValueError("contains host-specific fields")
    spec = _build_spec({**data, "hosts": [_PLACEHOLDER_HOST]})
    if spec.rule_violations and not existing:
        raise ValueError(spec.rule_violations)
    if serialize_spec(filter_for_base(spec.full_spec)) != content:
        raise ValueError(_NOT_CANONICAL)
    return spec


@lru_cache(maxsize=2)
def _build_spec_cached(text: str) -> CanonicalSpec:
    """Call :func:`_build_spec` on JSON text and cache the result."""
    return _build_spec(json.loads(text))


def _build_spec(data: dict[str, Any]) -> CanonicalSpec:
    """Validate specification data and record its rule violations. Raise ValueError if a field is invalid."""
    try:
        result = validate_spec(data)
    except RecursionError as error:
        raise ValueError("is nested too deeply") from error
    summary = "; ".join(
        str(Problem("", problem.field, problem.message)) for problem in result.problems[:_MAX_REPORTED_PROBLEMS]
    )
    rule_violations = f"violates a validation rule: {summary}" if summary else ""
    if result.invalid_paths:
        raise ValueError(rule_violations)
    binaries = result.cluster.binaries
    if binaries is not None and not {file.name for file in binaries.executables} >= {*result.cluster.binary_names}:
        raise ValueError("does not list all the binaries that the hosts need")
    return CanonicalSpec(result.cluster, rule_violations)


def _parse_json_object(content: bytes) -> dict[str, Any]:
    """Parse ASCII JSON. Raise ValueError unless it is an object."""
    try:
        data = json.loads(content.decode("ascii"), parse_constant=_reject_json_constant)
    except (ValueError, RecursionError) as error:
        raise ValueError("is not valid JSON") from error
    if not isinstance(data, dict):
        raise ValueError("is not a JSON object")  # noqa: TRY004 - invalid input, not a caller's error
    return data


def _reject_json_constant(constant: str) -> NoReturn:
    """Raise ValueError for ``NaN`` or ``Infinity``, which are not valid JSON."""
    raise ValueError(f"contains {constant}")
