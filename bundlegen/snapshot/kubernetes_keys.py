"""The Kubernetes objects among etcd's keys. Only the keys are used, so encryption makes no difference.

An API server stores an object at ``PREFIX/[GROUP/]RESOURCE/[NAMESPACE/]NAME``. Only custom resources and the objects
that define them have a group (kubernetes, pkg/kubeapiserver/default_storage_factory_builder.go).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

_DEFAULT_PREFIX: Final = b"/registry"
_SYSTEM_NAMESPACE: Final = b"/namespaces/kube-system"
_DEFAULT_NAMESPACE: Final = b"/namespaces/default"
_SERVICE_RANGE: Final = b"/ranges/serviceips"
"""A key that an API server writes for itself, and that no object can have."""
_RESOURCE_NAMES: Final = {
    "apiextensions.k8s.io/customresourcedefinitions": "customresourcedefinitions",
    "apiregistration.k8s.io/apiservices": "apiservices",
    "controllers": "replicationcontrollers",
    "ingress": "ingresses",
    "minions": "nodes",
    "podsecuritypolicy": "podsecuritypolicies",
    "services/endpoints": "endpoints",
    "services/specs": "services",
}
"""The directories that are not named like the resource in kubectl."""
_INTERNAL_DIRECTORIES: Final = ("masterleases", "peerserverleases", "ranges")
"""What API servers store for themselves, and do not serve."""


class ObjectGroup(NamedTuple):
    """The objects of one resource in one namespace.

    Attributes:
        prefix: The ``--etcd-prefix`` of their API server.
        resource: The name that kubectl accepts, such as ``pods`` or ``widgets.example.com``.
        namespace: Empty if the resource has no namespaces.
    """

    prefix: str
    resource: str
    namespace: str


def find_prefixes(keys: Collection[bytes]) -> set[bytes]:
    """Return the default prefix, and any other that has the namespaces which every API server creates."""
    candidates = (key.removesuffix(_SYSTEM_NAMESPACE) for key in keys if key.endswith(_SYSTEM_NAMESPACE))
    prefixes = {_DEFAULT_PREFIX}
    for prefix in sorted(prefix for prefix in candidates if prefix + _DEFAULT_NAMESPACE in keys):
        if prefix + _SERVICE_RANGE in keys or not _is_object_directory(prefix + b"/namespaces", prefixes, keys):
            prefixes.add(prefix)
    return prefixes


def _is_object_directory(directory: bytes, prefixes: Collection[bytes], keys: Collection[bytes]) -> bool:
    """Return whether a directory named ``namespaces`` is a namespace or a custom resource below one of ``prefixes``."""
    group = parse_directory(directory, prefixes)
    if group is None:
        return False
    return not group.namespace or group.prefix.encode() + b"/namespaces/namespaces" in keys


def count_objects(keys: Iterable[bytes], prefixes: Collection[bytes]) -> Counter[ObjectGroup]:
    """Count the objects of each group. Keys that are not objects are left out."""
    counts: Counter[ObjectGroup] = Counter()
    for directory, count in Counter([key.rpartition(b"/")[0] for key in keys]).items():
        if group := parse_directory(directory, prefixes):
            counts[group] += count
    return counts


def parse_directory(directory: bytes, prefixes: Collection[bytes]) -> ObjectGroup | None:
    """Return the group of the keys in a directory, which is a key without its last part, or None if it has none."""
    # One prefix may lie below another, so the longest comes first.
    prefix = directory
    for _ in ("namespace", "resource", "group"):
        prefix, separator, _name = prefix.rpartition(b"/")
        if separator and prefix in prefixes:
            break
    else:
        return None
    parts = decode_name(directory[len(prefix) + 1 :]).split("/")
    length = 2 if "." in parts[0] or parts[0] == "services" else 1
    if len(parts) not in (length, length + 1) or not all(parts) or parts[0] in _INTERNAL_DIRECTORIES:
        return None
    resource = _RESOURCE_NAMES.get("/".join(parts[:length]), ".".join(reversed(parts[:length])))
    return ObjectGroup(decode_name(prefix), resource, "".join(parts[length:]))


def format_kind(group: ObjectGroup, *, with_prefix: bool) -> str:
    """Return the name of a group's resource. The prefix tells apart the clusters that share one etcd."""
    return f"{group.prefix}/{group.resource}" if with_prefix else group.resource


def decode_name(name: bytes) -> str:
    """Return a part of a key as text."""
    return name.decode("utf-8", "backslashreplace")
