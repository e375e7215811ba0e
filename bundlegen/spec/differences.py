"""Comparison of two specifications of the same cluster.

Each change performs one kind of operation, which keeps its record readable and its rollback well defined.
:data:`KINDS` assigns a kind to every field.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final, Literal, NamedTuple, TypeAlias

from bundlegen import layout
from bundlegen.spec.finding import FieldPath, format_field_path
from bundlegen.spec.kubeadm_arguments import convert_to_common_form, drop_link_flags
from bundlegen.spec.model import FLAG_FIELDS, AnyHostSpec, Cluster, HostSpec
from bundlegen.spec.sections import field_names_by_alias
from bundlegen.spec.types import NO_HOST

DifferenceKind: TypeAlias = Literal[
    "member added", "member removed", "member moved", "setting", "version", "fixed", "no effect"
]
"""The category of a difference.

``fixed`` means that the field cannot be changed on an existing cluster. ``no effect`` means that nothing changes on
any host. ``plan/operations/registry.py`` maps the other kinds to operations.
"""

KINDS: Final[tuple[tuple[FieldPath, DifferenceKind], ...]] = (
    (("name",), "fixed"),
    (("kubernetesVersion",), "version"),
    (("ports", "client"), "fixed"),
    (("ports", "peer"), "fixed"),
    (("ports", "metrics"), "setting"),
    (("pki", "ca"), "no effect"),
    (("pki", "caCertificateValidityPeriod"), "no effect"),
    (("pki",), "setting"),
    (("kubelet", "pauseImageRepository"), "version"),
    (("kubelet",), "setting"),
    (("etcd", "imageRepository"), "version"),
    (("etcd", "imageTag"), "version"),
    (("etcd", "dataDir"), "fixed"),
    (("etcd", "initialClusterToken"), "fixed"),
    (("etcd", "listenOn"), "setting"),
    (("etcd", "metricsOn"), "setting"),
    (("etcd", "extraArgs", "wal-dir"), "fixed"),
    (("etcd", "extraArgs"), "setting"),
    *((field.path, "setting") for field in FLAG_FIELDS.values() if not field.is_reserved),
    (("health",), "setting"),
    (("maintenance",), "setting"),
    (("backup",), "setting"),
    (("trust",), "setting"),
    (("controlPlane",), "setting"),
    (("manifest",), "setting"),
    (("binaries",), "version"),
    (("containerd", "loadDropIns"), "version"),
    (("containerd",), "fixed"),
    (("profile",), "setting"),
    (("images",), "no effect"),
)
"""The kind of difference for each field. The first matching path prefix wins. Hosts are compared separately.

``no effect``: the store rejects any CA but its own, the CA's validity period applies only when the CA is created, and
every build looks up the images again.

``fixed``: the data directories, the client and peer ports, and the token are set when a member is bootstrapped.
Changing them would start the member with an empty data directory or cut it off from the cluster. A containerd with
another image store would lose track of the running containers.
"""


class SpecDifference(NamedTuple):
    """One field that differs between two specifications.

    Attributes:
        path: The path of the field in the newer specification.
        old: The previous value, formatted for display, or "" if it was not set.
        new: The new value, formatted for display, or "" if it is not set.
        kind: The category of the difference.
        host: The host that the field belongs to, or "".
    """

    path: FieldPath
    old: str
    new: str
    kind: DifferenceKind
    host: str = ""

    @property
    def field(self) -> str:
        """The field path followed by the host name, if any: ``hosts[1].extraSANs (infra1)``."""
        return f"{format_field_path(self.path)} ({self.host})" if self.host else format_field_path(self.path)

    def __str__(self) -> str:
        return f"{self.field}: {self.old or '(none)'} -> {self.new or '(none)'}"


def diff_specs(before: Cluster, after: Cluster) -> tuple[SpecDifference, ...]:
    """Return the differences between two specifications in field order. Equivalent specifications have none."""
    old, new = _to_comparable_dict(before), _to_comparable_dict(after)
    differences: list[SpecDifference] = []
    for name in dict.fromkeys((*old, *new)):
        if name == "hosts":
            differences += _diff_members(before, after)
        elif name == "binaries":
            differences += _diff_binaries(before, after)
        elif name == "controlPlane":
            differences += _diff_control_planes(before, after)
        else:
            differences += _diff_values((name,), old.get(name), new.get(name))
        if name == "pki":
            differences += _diff_ca_key_host(before, after)
    return tuple(differences)


def classify_difference(path: FieldPath) -> DifferenceKind:
    """Return the kind of a difference in the field at ``path``. Raise LookupError if :data:`KINDS` lacks it."""
    for prefix, kind in KINDS:
        if path[: len(prefix)] == prefix:
            return kind
    raise LookupError(f"KINDS has no entry for {format_field_path(path)}")


def _to_comparable_dict(cluster: Cluster) -> dict[str, Any]:
    """Return the specification as data, without values that only spell out a default.

    Such a value would count as a difference that no change can apply, and would block every other change.
    ``pki.caKeyHost`` is omitted too, because it is compared separately.
    """
    tree: dict[str, Any] = cluster.model_dump(mode="json", by_alias=True, exclude_none=True)
    tree["pki"].pop("caKeyHost", None)
    tree["containerd"] = cluster.image_store.model_dump(mode="json", by_alias=True, exclude_none=True)
    if cluster.image_store.load_drop_ins:
        del tree["containerd"]["loadDropIns"]
    if cluster.kubelet.pause_image_repository == cluster.kubernetes.default_repository:
        del tree["kubelet"]["pauseImageRepository"]
    for section in ("health", "maintenance"):
        if tree.get(section) == {}:
            del tree[section]
    if tree.get("backup", {}).get("directory") == layout.snapshots_dir(cluster.name):
        del tree["backup"]["directory"]
    return tree


def _diff_values(path: FieldPath, old: Any, new: Any) -> Iterator[SpecDifference]:
    """Yield the differences between two values, comparing mappings recursively and ignoring key order."""
    old_mapping, new_mapping = (value if isinstance(value, dict) else {} for value in (old, new))
    if (old_mapping or new_mapping) and all(value is None or isinstance(value, dict) for value in (old, new)):
        for key in dict.fromkeys((*old_mapping, *new_mapping)):
            yield from _diff_values((*path, key), old_mapping.get(key), new_mapping.get(key))
    elif not _is_same_json(old, new):
        texts = (_format_value(old), _format_value(new))
        # Show quotes if the values would otherwise look identical, such as "1" and 1.
        old_text, new_text = texts if texts[0] != texts[1] else (json.dumps(old), json.dumps(new))
        yield SpecDifference(path, old_text, new_text, classify_difference(path))


def _diff_ca_key_host(before: Cluster, after: Cluster) -> Iterator[SpecDifference]:
    """Yield a difference if the CA key host changed, unless the previous one leaves the cluster."""
    old, new = before.ca_key_host, after.ca_key_host
    if old != new and (old is None or old in _host_names(after)):
        yield SpecDifference(
            ("pki", "caKeyHost"), old or NO_HOST, new or NO_HOST, classify_difference(("pki", "caKeyHost"))
        )


def _diff_binaries(before: Cluster, after: Cluster) -> Iterator[SpecDifference]:
    """Yield the binaries whose content differs. Their paths on the workstation do not matter.

    A binary is added or removed only as a result of another edit, such as a new control plane, so that is not a
    difference of its own. Running hosts cannot switch between packages and binaries, or to another architecture.
    """
    if before.binaries is None or after.binaries is None or before.binary_architecture != after.binary_architecture:
        old_text, new_text = (
            cluster.binary_architecture and f"binaries for {cluster.binary_architecture}" for cluster in (before, after)
        )
        yield SpecDifference(("binaries",), old_text, new_text, "fixed")
        return
    old_files = {file.name: file for file in before.binaries.executables}
    changed: dict[str, SpecDifference] = {}
    for new in after.binaries.executables:
        old = old_files.get(new.name, new)
        if old.sha256 != new.sha256:
            field = layout.BINARY_FIELDS[new.name]
            path = ("binaries", field)
            changed.setdefault(field, SpecDifference(path, old.label, new.label, classify_difference(path)))
    yield from changed.values()


def _host_names(cluster: Cluster) -> tuple[str, ...]:
    return tuple(host.name for host in cluster.hosts)


def _common_host_names(cluster: Cluster, other: Cluster) -> tuple[str, ...]:
    """Return the names of the members that both specifications list, in the order of ``cluster``."""
    other_names = {*_host_names(other)}
    return tuple(name for name in _host_names(cluster) if name in other_names)


def _diff_members(before: Cluster, after: Cluster) -> Iterator[SpecDifference]:
    """Yield the added, removed, renamed, edited and reordered members.

    Members are matched by name. A new name at the address of a removed member counts as a rename.
    """
    old, new = ({host.name: host for host in cluster.hosts} for cluster in (before, after))
    removed_by_address = {host.address: host.name for host in before.hosts if host.name not in new}
    renamed = set()
    for index, host in enumerate(after.hosts):
        host_path: FieldPath = ("hosts", index)
        if host.name in old:
            yield from _diff_host(host_path, old[host.name], host)
        elif host.address in removed_by_address:
            renamed.add(removed_by_address[host.address])
            yield SpecDifference((*host_path, "name"), removed_by_address[host.address], host.name, "member moved")
        else:
            yield SpecDifference(host_path, "", f"{host.name}={host.address}", "member added")
    for name, address in ((name, address) for address, name in removed_by_address.items() if name not in renamed):
        yield SpecDifference(("hosts",), f"{name}={address}", "", "member removed")
    old_order, new_order = _common_host_names(before, after), _common_host_names(after, before)
    if old_order != new_order:
        yield SpecDifference(
            ("hosts",), f"in the order {' '.join(old_order)}", f"in the order {' '.join(new_order)}", "setting"
        )


def _diff_host(host_path: FieldPath, old: AnyHostSpec, new: AnyHostSpec) -> Iterator[SpecDifference]:
    """Yield the differing fields of one host. A member whose address changes counts as moved."""
    moved = isinstance(new, HostSpec) and old.address != new.address
    for field, name in field_names_by_alias(type(new)).items():
        values = (getattr(host, name) for host in (old, new))
        old_text, new_text = (" ".join(value) if isinstance(value, tuple) else _format_value(value) for value in values)
        if old_text != new_text:
            kind: DifferenceKind = "member moved" if moved and field in ("address", "machineID") else "setting"
            yield SpecDifference((*host_path, field), old_text, new_text, kind, new.name)


def _diff_control_planes(before: Cluster, after: Cluster) -> Iterator[SpecDifference]:
    """Yield the differences in the ``controlPlane`` section, ignoring the order of its hosts.

    Removing a control plane has no effect: it gets no more bundles, and no change uninstalls Kubernetes.
    """
    old, new = ({host.name: host for host in cluster.control_planes} for cluster in (before, after))
    section: FieldPath = ("controlPlane",)
    for index, host in enumerate(after.control_planes):
        host_path = (*section, "hosts", index)
        if host.name in old:
            yield from _diff_host(host_path, old[host.name], host)
        else:
            yield SpecDifference(host_path, "", f"{host.name}={host.address}", "setting")
    for name, host in old.items():
        if name not in new:
            yield SpecDifference((*section, "hosts"), f"{name}={host.address}", "", "no effect")
    if new:
        old_section, new_section = (_to_comparable_dict(cluster).get("controlPlane", {}) for cluster in (before, after))
        yield from _diff_values((*section, "endpoint"), old_section.get("endpoint"), new_section.get("endpoint"))
        # A flag that bundlegen ignores can be removed along with any other edit.
        configurations = [drop_link_flags(tree.get("clusterConfiguration", {})) for tree in (old_section, new_section)]
        if before.kubernetes.api_version != after.kubernetes.api_version:
            configurations = [*map(convert_to_common_form, configurations)]
        yield from _diff_values((*section, "clusterConfiguration"), *configurations)
        had_binaries, has_binaries = (cluster.has_binaries(layout.ROLE_CONTROL_PLANE) for cluster in (before, after))
        # A running host cannot switch between packages and binaries.
        if had_binaries != has_binaries and old.keys() & new.keys() and before.binaries and after.binaries:
            yield SpecDifference((*section, "binaries"), json.dumps(had_binaries), json.dumps(has_binaries), "fixed")


def _is_same_json(old: Any, new: Any) -> bool:
    """Return whether two values are equal as JSON. Python treats 1 and true as equal, but the kubelet does not."""
    return json.dumps(old, sort_keys=True) == json.dumps(new, sort_keys=True)


def _format_value(value: Any) -> str:
    """Format a value for display: printable strings as they are, None as "", and anything else as JSON."""
    if value is None or (isinstance(value, str) and value.isprintable()):
        return value or ""
    return json.dumps(value, ensure_ascii=False)
