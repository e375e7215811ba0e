"""In what one specification of a cluster differs from another, and what each difference is about. Pure.

One change does one kind of thing, so that its record can be read and its way back is known. :data:`KINDS` says of every
field which kind that is.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final, Literal, NamedTuple, TypeAlias

from bundlegen import layout
from bundlegen.spec.finding import FieldPath, format_field_path
from bundlegen.spec.model import AnyHostSpec, Cluster, HostSpec
from bundlegen.spec.sections import field_names_by_alias
from bundlegen.spec.types import NO_HOST

DifferenceKind: TypeAlias = Literal[
    "member added", "member removed", "member moved", "setting", "version", "fixed", "no effect"
]
"""What a difference is about. ``fixed``: no change can do this to a cluster that exists. ``no effect``: on no host does
it change anything. Which operation each of the others asks for is in ``plan/operations/registry.py``."""

KINDS: Final[tuple[tuple[FieldPath, DifferenceKind], ...]] = (
    (("name",), "fixed"),
    (("kubernetesVersion",), "version"),
    (("ports", "client"), "fixed"),
    (("ports", "peer"), "fixed"),
    (("ports", "metrics"), "setting"),
    (("pki", "ca"), "no effect"),
    (("pki", "caCertificateValidityPeriod"), "no effect"),
    (("pki",), "setting"),
    (("kubelet",), "setting"),
    (("etcd", "imageRepository"), "version"),
    (("etcd", "imageTag"), "version"),
    (("etcd", "dataDir"), "fixed"),
    (("etcd", "initialClusterToken"), "fixed"),
    (("etcd", "listenOn"), "setting"),
    (("etcd", "metricsOn"), "setting"),
    (("etcd", "extraArgs", "wal-dir"), "fixed"),
    (("etcd", "extraArgs"), "setting"),
    (("health",), "setting"),
    (("backup",), "setting"),
    (("trust",), "setting"),
    (("controlPlane",), "setting"),
    (("manifest",), "setting"),
    (("images",), "no effect"),
)
"""The first path that a field begins with says what a difference in it is about. Hosts are compared one by one.

The store refuses another CA than its own; a CA's period counts only when it is made; images are looked for anew by
every build. Where etcd keeps its data, by which ports its members know each other, and the token are settled when a
member is born: another value would start it on an empty folder, or cut it off.
"""


class SpecDifference(NamedTuple):
    """One field that differs. ``path`` leads to it in the newer specification; ``host``: whose it is, if one's.
    ``old``, ``new``: as people read them, empty if there is none."""

    path: FieldPath
    old: str
    new: str
    kind: DifferenceKind
    host: str = ""

    @property
    def field(self) -> str:
        """The field, with its host by name: ``hosts[1].extraSANs (infra1)``."""
        return f"{format_field_path(self.path)} ({self.host})" if self.host else format_field_path(self.path)

    def __str__(self) -> str:
        return f"{self.field}: {self.old or '(none)'} -> {self.new or '(none)'}"


def diff_specs(before: Cluster, after: Cluster) -> tuple[SpecDifference, ...]:
    """Every difference, in the order of the specification's fields; none where they mean the same."""
    old, new = _tree(before), _tree(after)
    found: list[SpecDifference] = []
    for name in dict.fromkeys((*old, *new)):
        if name == "hosts":
            found += _hosts(before, after)
        elif name == "controlPlane":
            found += _control_planes(before, after)
        else:
            found += _fields((name,), old.get(name), new.get(name))
        if name == "pki":
            found += _ca_key_host(before, after)
    return tuple(found)


def classify_difference(path: FieldPath) -> DifferenceKind:
    """What a difference in the field at ``path`` is about. Raises LookupError for one that :data:`KINDS` forgot."""
    for start, kind in KINDS:
        if path[: len(start)] == start:
            return kind
    raise LookupError(f"no kind for {format_field_path(path)}")


def _tree(cluster: Cluster) -> dict[str, Any]:
    """What is written out and is so anyway is left out: no change could follow from it, and it would bar all others."""
    tree: dict[str, Any] = cluster.model_dump(mode="json", by_alias=True, exclude_none=True)
    tree["pki"].pop("caKeyHost", None)
    if tree.get("health") == {}:
        del tree["health"]
    if tree.get("backup", {}).get("directory") == layout.snapshots_dir(cluster.name):
        del tree["backup"]["directory"]
    return tree


def _fields(path: FieldPath, old: Any, new: Any) -> Iterator[SpecDifference]:
    """Field by field; mappings, those that users fill included, key by key. The order of keys means nothing."""
    was, is_ = (value if isinstance(value, dict) else {} for value in (old, new))
    if (was or is_) and all(value is None or isinstance(value, dict) for value in (old, new)):
        for key in dict.fromkeys((*was, *is_)):
            yield from _fields((*path, key), was.get(key), is_.get(key))
    elif not _same(old, new):
        texts = (_value_text(old), _value_text(new))
        # a text that reads like the number in its place
        was_text, is_text = texts if texts[0] != texts[1] else (json.dumps(old), json.dumps(new))
        yield SpecDifference(path, was_text, is_text, classify_difference(path))


def _ca_key_host(before: Cluster, after: Cluster) -> Iterator[SpecDifference]:
    """Where it follows from the hosts, as with the first host gone, it is no difference of its own."""
    old, new = before.ca_key_host, after.ca_key_host
    names, stay = _names(before), _staying(before, after)
    follows = after.pki.ca_key_host is None and (new not in names or stay != _staying(after, before))
    if old != new and not follows and (old is None or old in stay):
        yield SpecDifference(
            ("pki", "caKeyHost"), old or NO_HOST, new or NO_HOST, classify_difference(("pki", "caKeyHost"))
        )


def _names(cluster: Cluster) -> tuple[str, ...]:
    return tuple(host.name for host in cluster.hosts)


def _staying(cluster: Cluster, other: Cluster) -> tuple[str, ...]:
    """The hosts that both have, in the order of ``cluster``."""
    known = {*_names(other)}
    return tuple(name for name in _names(cluster) if name in known)


def _hosts(before: Cluster, after: Cluster) -> Iterator[SpecDifference]:
    """A host is known by its name; one with another name and the same address has been renamed."""
    old, new = ({host.name: host for host in cluster.hosts} for cluster in (before, after))
    gone = {host.address: host.name for host in before.hosts if host.name not in new}
    renamed = set()
    for index, host in enumerate(after.hosts):
        place: FieldPath = ("hosts", index)
        if host.name in old:
            yield from _host(place, old[host.name], host)
        elif host.address in gone:
            renamed.add(gone[host.address])
            yield SpecDifference((*place, "name"), gone[host.address], host.name, "member moved")
        else:
            yield SpecDifference(place, "", f"{host.name}={host.address}", "member added")
    for name, address in ((name, address) for address, name in gone.items() if name not in renamed):
        yield SpecDifference(("hosts",), f"{name}={address}", "", "member removed")
    was, is_ = _staying(before, after), _staying(after, before)
    if was != is_:
        yield SpecDifference(("hosts",), f"in the order {' '.join(was)}", f"in the order {' '.join(is_)}", "setting")


def _host(place: FieldPath, old: AnyHostSpec, new: AnyHostSpec) -> Iterator[SpecDifference]:
    """Every field that the models of hosts have. A member at another address is another one to the others."""
    moved = isinstance(new, HostSpec) and old.address != new.address
    for field, name in field_names_by_alias(type(new)).items():
        values = (getattr(host, name) for host in (old, new))
        was, is_ = (" ".join(value) if isinstance(value, tuple) else _value_text(value) for value in values)
        if was != is_:
            kind: DifferenceKind = "member moved" if moved and field in ("address", "machineID") else "setting"
            yield SpecDifference((*place, field), was, is_, kind, new.name)


def _control_planes(before: Cluster, after: Cluster) -> Iterator[SpecDifference]:
    """Their order means nothing, and one that is no longer named gets no bundle: no change takes Kubernetes from a
    host."""
    old, new = ({host.name: host for host in cluster.control_planes} for cluster in (before, after))
    section: FieldPath = ("controlPlane",)
    for index, host in enumerate(after.control_planes):
        place = (*section, "hosts", index)
        if host.name in old:
            yield from _host(place, old[host.name], host)
        else:
            yield SpecDifference(place, "", f"{host.name}={host.address}", "setting")
    for name, host in old.items():
        if name not in new:
            yield SpecDifference((*section, "hosts"), f"{name}={host.address}", "", "no effect")
    if new:
        was_tree, is_tree = (_tree(cluster).get("controlPlane", {}) for cluster in (before, after))
        for field in ("endpoint", "clusterConfiguration"):
            yield from _fields((*section, field), was_tree.get(field), is_tree.get(field))


def _same(old: Any, new: Any) -> bool:
    """As they are written: to Python, 1 is the same as true, and to the kubelet it is not."""
    return json.dumps(old, sort_keys=True) == json.dumps(new, sort_keys=True)


def _value_text(value: Any) -> str:
    """A value as it may be written in the specification."""
    if value is None or (isinstance(value, str) and value.isprintable()):
        return value or ""
    return json.dumps(value, ensure_ascii=False)
