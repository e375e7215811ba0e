"""A specification as data, in one way only: what a bundle carries of it, and what the history keeps. Pure.

Every field is written out under its own name, in the order of the models, defaults too, so that the same specification
gives the same bytes whichever way it was written. Paths of the generator's own machine are left out: which archives
were named, and where a CA of one's own lies.
"""

from __future__ import annotations

import json
import textwrap
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NoReturn

from bundlegen.errors import Problem
from bundlegen.spec.types import NO_HOST
from bundlegen.spec.validate import validate_spec

if TYPE_CHECKING:
    from bundlegen.spec.model import AnyHostSpec, Cluster

_OWN_CA: Final = {"certificate": "ca.crt", "key": "ca.key"}
"""That a CA was brought along is part of the specification, where it lies is not."""
_SHOWN: Final = 3
_OTHERWISE: Final = "is not written as bundlegen writes it"
_OF_HOSTS: Final = ("hosts", "pki", "controlPlane")
_STAND_IN: Final = {"name": "host", "address": "192.0.2.1"}
"""A bundle for images names no host, and every specification has one."""


def spec_to_dict(cluster: Cluster) -> dict[str, Any]:
    """The whole specification, the generator's own paths apart."""
    pki = cluster.pki.model_copy(update={"ca_key_host": cluster.ca_key_host or NO_HOST})
    settled = cluster.model_copy(update={"pki": pki})
    found: dict[str, Any] = settled.model_dump(mode="json", by_alias=True, exclude_none=True)
    del found["images"]
    if ca := found["pki"].get("ca"):
        ca.pop("previous", None)
        ca |= _OWN_CA if cluster.pki.ca_files is not None else {}
        if not ca:
            del found["pki"]["ca"]
    return found


def filter_for_host(whole: Mapping[str, Any], name: str) -> dict[str, Any]:
    """What the bundle of the host ``name`` is made from: of other hosts only name and address, and control planes for
    them alone."""
    found = {**whole, "hosts": _as_told_to(name, whole["hosts"])}
    section = found.pop("controlPlane", None)
    if section is not None and name in {each["name"] for each in section["hosts"]}:
        found["controlPlane"] = {**section, "hosts": _as_told_to(name, section["hosts"])}
    return found


def filter_for_base(whole: Mapping[str, Any]) -> dict[str, Any]:
    """What the bundle for images is made from: nothing that tells a host, or the data of a cluster, from others."""
    etcd = {field: value for field, value in whole["etcd"].items() if field != "initialClusterToken"}
    return {field: value for field, value in whole.items() if field not in _OF_HOSTS} | {"etcd": etcd}


def serialize_spec(data: Mapping[str, Any]) -> bytes:
    """The bytes of a specification as data: JSON as Python indents it."""
    return f"{json.dumps(data, indent=2, allow_nan=False)}\n".encode("ascii")


class CanonicalSpec:
    """A specification as each bundle of its cluster holds it: the same text, except for what is about its own host.
    ``broken``: which younger rules it breaks, in words."""

    def __init__(self, cluster: Cluster, broken: str = "") -> None:
        self.cluster: Final = cluster
        self.rule_violations: Final = broken
        self.full_spec: Final = spec_to_dict(cluster)
        self._control_planes = {each.name for each in cluster.control_planes}
        # no other line begins with just two spaces and this name
        told = {**filter_for_host(self.full_spec, ""), "hosts": []}
        self._start, _, self._end = serialize_spec(told).partition(b'\n  "hosts": []')
        self._hosts = {each["name"]: each for each in self.full_spec["hosts"]}
        self._places = {name: _host_text(_place(each)) for name, each in self._hosts.items()}

    def serialize_for_host(self, name: str) -> bytes:
        """The same bytes as ``to_json(for_host(whole, name))``."""
        if name in self._control_planes:
            return serialize_spec(filter_for_host(self.full_spec, name))
        own = {name: _host_text(self._hosts[name])} if name in self._hosts else {}
        hosts = b",\n".join((self._places | own).values())
        return b'%b\n  "hosts": [\n%b\n  ]%b' % (self._start, hosts, self._end)


def _as_told_to(name: str, hosts: Iterable[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """The hosts as the one called ``name`` knows them."""
    return [each if each["name"] == name else _place(each) for each in hosts]


def _place(host: Mapping[str, Any]) -> dict[str, Any]:
    return {"name": host["name"], "address": host["address"]}


def _host_text(host: Mapping[str, Any]) -> bytes:
    """A host as it stands in the list."""
    return textwrap.indent(json.dumps(host, indent=2), "    ").encode("ascii")


def parse_host_bundle_spec(content: bytes, name: str, *, existing: bool = False) -> tuple[CanonicalSpec, AnyHostSpec]:
    """The specification in the bundle of the host ``name``, checked again, and that host.

    ``existing``: the cluster exists, and may break younger rules. Raises ValueError, in words that follow the file's
    name.
    """
    found = _object(content)
    known = _of_many(found, content, name)
    written = known or _written(found)
    if written.rule_violations and not existing:
        raise ValueError(written.rule_violations)
    host = next((each for each in written.cluster.all_hosts if each.name == name), None)
    if host is None:
        raise ValueError(f"has no host {name}")
    if known is None and written.serialize_for_host(name) != content:
        raise ValueError(_OTHERWISE)
    return written, host


def _of_many(found: dict[str, Any], content: bytes, name: str) -> CanonicalSpec | None:
    """The specification, if it is the one that was read last, and says no more of ``name`` than of other hosts.

    Hundreds of bundles hold the same specification of hundreds of hosts: to check it each time would take most of the
    time.
    """
    try:
        known = _known(json.dumps({**found, "hosts": [_place(each) for each in found["hosts"]]}, allow_nan=False))
    except (ValueError, RecursionError, LookupError, TypeError):
        return None
    return known if known.serialize_for_host(name) == content else None


def parse_base_bundle_spec(content: bytes, *, existing: bool = False) -> CanonicalSpec:
    """The specification that a bundle for images holds, with a stand-in for the hosts. Raises ValueError likewise."""
    found = _object(content)
    if found.keys() & {*_OF_HOSTS}:
        raise ValueError("has what belongs to hosts")
    written = _written({**found, "hosts": [_STAND_IN]})
    if written.rule_violations and not existing:
        raise ValueError(written.rule_violations)
    if serialize_spec(filter_for_base(written.full_spec)) != content:
        raise ValueError(_OTHERWISE)
    return written


@lru_cache(maxsize=2)
def _known(text: str) -> CanonicalSpec:
    """The specification in ``text``, with every rule applied. Raises ValueError."""
    return _written(json.loads(text))


def _written(data: dict[str, Any]) -> CanonicalSpec:
    try:
        checked = validate_spec(data)
    except RecursionError as error:
        raise ValueError("is nested too deeply") from error
    shown = "; ".join(str(Problem("", each.field, each.message)) for each in checked.problems[:_SHOWN])
    broken = f"breaks a rule: {shown}" if shown else ""
    if checked.invalid_paths:
        raise ValueError(broken)
    return CanonicalSpec(checked.cluster, broken)


def _object(content: bytes) -> dict[str, Any]:
    try:
        found = json.loads(content.decode("ascii"), parse_constant=_refuse)
    except (ValueError, RecursionError) as error:
        raise ValueError("is not JSON that can be read") from error
    if not isinstance(found, dict):
        raise ValueError("is not an object")  # noqa: TRY004 - it is the file's value that is wrong
    return found


def _refuse(constant: str) -> NoReturn:
    raise ValueError(f"holds {constant}")
