"""The specification that comes closest to a kubeadm configuration or an etcd Pod manifest. No I/O.

The result is rendered again and compared with the file, so that every difference is reported.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import reduce
from operator import getitem
from typing import Any, Final

import yaml

from bundlegen import layout
from bundlegen.addresses import quote_for_message
from bundlegen.bundle import member
from bundlegen.bundle.adoption import list_preconditions
from bundlegen.bundle.bundle_plan import build_configuration_entries
from bundlegen.bundle.render import Renderer
from bundlegen.errors import UsageError
from bundlegen.kubernetes import NEWEST_MINOR, OLDEST_MINOR, get_release
from bundlegen.spec.etcd_flags import FLAGS
from bundlegen.spec.etcd_version import with_etcd_tag
from bundlegen.spec.finding import FieldPath, SpecFinding, format_field_path
from bundlegen.spec.flag_fields import LOOPBACK_HOSTS, split_url, translate_flag
from bundlegen.spec.kubeadm_source import FIXED_SETTINGS, KubeadmSource, list_settings
from bundlegen.spec.model import FLAG_FIELDS, Cluster, HostSpec
from bundlegen.spec.rules_etcd import explain_managed_flag
from bundlegen.spec.starter import DEFAULT_CLUSTER_NAME, KUBERNETES_VERSION
from bundlegen.spec.validate import validate_spec

_COLLECTIONS: Final = (("extraArgs",), ("extraSANs",))
"""The fields that can have any number of items."""


@dataclass
class ImportedSpec:
    """A specification, and how it differs from its source.

    Attributes:
        data: The valid specification.
        pending: The sections that lack a value which only the user knows.
        dropped: The settings that were not carried over.
        assumed: What the source does not state.
        preconditions: What must change on the members before an adoption. None if the hosts are other machines.
    """

    data: dict[str, Any]
    pending: dict[str, Any] = field(default_factory=dict)
    dropped: list[str] = field(default_factory=list)
    assumed: list[str] = field(default_factory=list)
    preconditions: list[str] | None = None


def import_spec(source: KubeadmSource, hosts: Sequence[dict[str, Any]], version: str | None) -> ImportedSpec:
    """Convert a source to a specification with the default name.

    Args:
        source: The settings of the file.
        hosts: The valid hosts of the command line, which replace those of the file.
        version: The valid Kubernetes version of the command line, which replaces that of the file.

    Raises:
        UsageError: ``hosts`` is empty, and the file has no usable ones.
    """
    result = ImportedSpec({"name": DEFAULT_CLUSTER_NAME, "kubernetesVersion": KUBERNETES_VERSION})
    _add_hosts(result, source, hosts)
    _add_fields(result, source)
    _add_control_plane(result, source)
    result.data["kubernetesVersion"] = version or _choose_version(result, source)
    _remove_default_flags(result.data)
    cluster = _drop_invalid_fields(result)
    host = _find_member(source, cluster)
    if _has_same_machines(source, cluster, host):
        result.preconditions = list_preconditions(source, cluster, host, _build_flags(cluster, host))
    _compare_flags(result, source, cluster, host)
    result.dropped += _list_unread_settings(source, cluster, host)
    result.assumed += _list_unstated_settings(source, cluster)
    return result


def _get_member_name(source: KubeadmSource) -> str:
    return source.flags.get("name") or source.node.get("name", "")


def _list_own_addresses(source: KubeadmSource) -> set[str]:
    """Return the IP addresses that the member of the file advertises."""
    urls = ",".join(source.flags.get(name, "") for name in ("initial-advertise-peer-urls", "advertise-client-urls"))
    hosts = {split_url(url)[0] for url in (*urls.split(","), *source.peer_urls.get(_get_member_name(source), ()))}
    return _parse_addresses(hosts - LOOPBACK_HOSTS) or _parse_addresses([source.node.get("address", "")])


def _parse_addresses(hosts: Iterable[str]) -> set[str]:
    return {str(ipaddress.ip_address(host)) for host in hosts if _is_ip_address(host)}


def _find_member(source: KubeadmSource, cluster: Cluster) -> HostSpec:
    """Return the host that the file is for, by its address or else by its name. Without either, it is the first."""
    addresses, name = _list_own_addresses(source), _get_member_name(source).lower()
    return max(cluster.hosts, key=lambda host: (host.address in addresses, host.name == name))


def _has_same_machines(source: KubeadmSource, cluster: Cluster, host: HostSpec) -> bool:
    """Return whether the hosts can be the members of the file, and not new machines for their data."""
    if not source.endpoints and (addresses := _list_own_addresses(source)):
        return host.address in addresses
    addresses = _parse_addresses(split_url(url)[0] for url in _list_member_urls(source).values())
    return not addresses or any(other.address in addresses for other in cluster.hosts)


def _list_member_urls(source: KubeadmSource) -> dict[str, str]:
    """Return a URL of each member by name. The members of ``etcd.external`` have no names, and are numbered."""
    named = {name: urls[0] for name, urls in source.peer_urls.items()}
    return named or {f"etcd{index}": url for index, url in enumerate(source.endpoints)}


def _add_hosts(result: ImportedSpec, source: KubeadmSource, given: Sequence[dict[str, Any]]) -> None:
    # The name of a host has no capitals, so an adoption needs such a member renamed.
    urls = _list_member_urls(source)
    addresses = {name.lower(): split_url(url)[0] for name, url in urls.items()}
    hosts: list[dict[str, Any]] = [dict(host) for host in given]
    if not given:
        hosts = [{"name": name.lower(), "address": split_url(url)[0]} for name, url in urls.items()]
        _require_valid_hosts(result.data | {"hosts": hosts})
        result.assumed.append(
            f"the members are named {', '.join(addresses)}; to adopt them, enter their real names"
            if source.endpoints
            else "the members are still those of initial-cluster, and none of them is a control plane"
        )
    result.data["hosts"] = hosts
    sans = {name: [address] for name, address in addresses.items() if not _is_ip_address(address)}
    sans.setdefault(_get_member_name(source).lower(), []).extend(source.sans)
    for host in hosts:
        automatic = ("", host["name"], host["address"], *LOOPBACK_HOSTS)
        if names := [san for san in dict.fromkeys(sans.pop(host["name"], ())) if san not in automatic]:
            host["extraSANs"] = names
    for san in dict.fromkeys(san for names in sans.values() for san in names):
        result.dropped.append(f"the certificate name {quote_for_message(san)}: add it to the extraSANs of its host")


def _is_ip_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _require_valid_hosts(data: dict[str, Any]) -> None:
    hint = "add each etcd host to the command, with its IP address, as in infra0=10.0.0.6"
    if not data["hosts"]:
        hint += "; a stacked etcd needs new machines, see: bundlegen help move-in"
        raise UsageError("--from: the file has neither initial-cluster nor etcd.external.endpoints", hint=hint)
    if problems := validate_spec(data).problems:
        hint += "; before an adoption, the members need those names and addresses, and changing them restarts etcd"
        raise UsageError(f"--from: cannot use the members in the file: {problems[0].message}", hint=hint)


def _add_fields(result: ImportedSpec, source: KubeadmSource) -> None:
    fields = dict(source.fields)
    url_flag = "advertise-client-urls" if source.endpoints else "initial-advertise-peer-urls"
    for name, value in ((url_flag, ",".join(_list_member_urls(source).values())), *source.flags.items()):
        fields |= translate_flag(name, value)
    fields["etcd", "extraArgs"] = {
        name: value for name, value in source.flags.items() if not (explain_managed_flag(name) or name in FLAG_FIELDS)
    }
    defaults = validate_spec(result.data).cluster.model_dump(by_alias=True, mode="json")
    for (section, name), value in fields.items():
        if value != defaults[section][name]:
            result.data.setdefault(section, {})[name] = value


def _add_control_plane(result: ImportedSpec, source: KubeadmSource) -> None:
    if source.control_plane is None:
        return
    if all(source.node.values()):
        result.data["controlPlane"] = {"hosts": [source.node], **source.control_plane}
        result.assumed.append(f"{source.node['name']} is the only control plane; add any others to controlPlane.hosts")
    elif source.control_plane or any(source.node.values()):
        host = {name: value or name.upper() for name, value in source.node.items()}
        result.pending["controlPlane"] = {"hosts": [host], **source.control_plane}
        names = ["controlPlaneEndpoint"] * ("endpoint" in source.control_plane)
        names += source.control_plane.get("clusterConfiguration", ())
        result.dropped.append(
            f"{', '.join(names) or 'the node'}: the controlPlane section is commented out until you enter its hosts"
        )


def _choose_version(result: ImportedSpec, source: KubeadmSource) -> str:
    """Return the file's Kubernetes version or, if it has no usable one, the version that fits the file best.

    Raises:
        UsageError: No supported version of kubeadm can read the file.
    """
    if source.kubernetes_version:
        validation = validate_spec(result.data | {"kubernetesVersion": source.kubernetes_version})
        if validation.is_valid(("kubernetesVersion",)):
            return validation.cluster.kubernetes_version
        result.dropped += (
            f"{item.field}: {item.message}" for item in validation.problems if item.path == ("kubernetesVersion",)
        )

    # A flag that no etcd has fits every version equally badly, and the search for its hint is slow.
    etcd = result.data.get("etcd", {})
    etcd = etcd | {"extraArgs": {name: value for name, value in etcd.get("extraArgs", {}).items() if name in FLAGS}}

    def measure_misfit(version: str) -> tuple[int, bool, bool]:
        validation = validate_spec(result.data | {"kubernetesVersion": version, "etcd": etcd})
        cluster = validation.cluster
        return (
            len(validation.problems) + len(validation.new_cluster_problems),
            cluster.kubernetes.api_version != source.api_version,
            cluster.kubernetes.etcd_tag != cluster.etcd_tag,
        )

    candidates = [KUBERNETES_VERSION, *(f"v1.{minor}.0" for minor in range(NEWEST_MINOR, OLDEST_MINOR - 1, -1))]
    if source.api_version:
        candidates = [version for version in candidates if get_release(version).can_read(source.api_version)]
    if not candidates:
        raise UsageError(
            f"--from: no supported version of kubeadm reads {quote_for_message(source.api_version)}, so the file does "
            "not show the Kubernetes version",
            hint="state it with --kubernetes-version",
        )
    version = min(candidates, key=measure_misfit)
    result.assumed.append(f"kubernetesVersion is {version}, which is a guess; state it with --kubernetes-version")
    return version


def _remove_default_flags(data: dict[str, Any]) -> None:
    """Remove the flags that kubeadm sets anyway. Spelled out, they would block an upgrade that drops them."""
    flags = data.get("etcd", {}).pop("extraArgs", {})
    cluster = validate_spec(data).cluster
    defaults = _build_flags(cluster, cluster.hosts[0])
    if flags := {name: value for name, value in flags.items() if defaults.get(name) != value}:
        data["etcd"]["extraArgs"] = flags


def _drop_invalid_fields(result: ImportedSpec) -> Cluster:
    """Remove and report invalid values until the specification is valid."""
    while (validation := validate_spec(result.data)).problems:
        if not _drop_invalid_items(result, validation.problems):
            _drop_cause(result, validation.problems[0])
    result.assumed += (
        f"{item.field} stays, although a new cluster cannot have it: {item.message}"
        for item in validation.new_cluster_problems
    )
    return validation.cluster


def _drop_invalid_items(result: ImportedSpec, problems: Sequence[SpecFinding]) -> bool:
    """Remove the invalid flags and names at once, because each validation reads them all. Return whether any were."""
    messages: dict[FieldPath, str] = {}
    for problem in problems:
        # Of two items that conflict, one can stay.
        if problem.path[-2:-1] in _COLLECTIONS and messages.keys().isdisjoint(problem.depends_on):
            messages.setdefault(problem.path, problem.message)
    # Removing an item from a list shifts the later ones.
    by_position = sorted(messages, key=lambda path: -path[-1] if isinstance(path[-1], int) else 0)
    removed = {path for path in by_position if _remove_value(result.data, path)}
    result.dropped += (f"{format_field_path(path)}: {message}" for path, message in messages.items() if path in removed)
    return bool(removed)


def _drop_cause(result: ImportedSpec, problem: SpecFinding) -> None:
    """Remove the value that causes a problem, or raise UsageError if the specification cannot do without it."""
    # A finding can be about a default that conflicts with another field, or about a field that is missing.
    for path in (problem.path, *problem.depends_on[::-1], problem.path[:1]):
        is_required = path[0] == "kubernetesVersion" or (path[0] == "hosts" and "extraSANs" not in path)
        if not is_required and _remove_value(result.data, path):
            result.dropped.append(f"{format_field_path(path)}: {problem.message}")
            return
    raise UsageError(f"--from: {problem.field}: {problem.message}", hint="correct that setting in the file")


def _remove_value(data: dict[str, Any], path: FieldPath) -> bool:
    """Remove the value at ``path``, and return whether there was one."""
    try:
        parent: Any = reduce(getitem, path[:-1], data)  # type: ignore[arg-type]
        del parent[path[-1]]
    except (LookupError, TypeError):
        return False
    return True


def _build_flags(cluster: Cluster, host: HostSpec) -> dict[str, str]:
    token = cluster.etcd.initial_cluster_token or ""
    return member.build_etcd_flags(cluster, host, token, member.build_new_cluster_bootstrap(cluster))


def _compare_flags(result: ImportedSpec, source: KubeadmSource, cluster: Cluster, host: HostSpec) -> None:
    """Report the flags and endpoints that the specification does not reproduce, and the flags that it adds."""
    flags = _build_flags(cluster, host)
    for name, value in source.flags.items():
        reason = explain_managed_flag(name)
        if reason and set(value.split(",")) != set(flags.get(name, "").split(",")):
            result.dropped.append(f"--{name}: " + (f"it becomes {flags[name]}" if flags.get(name) else reason))
    endpoints = [member.client_url(cluster, host) for host in cluster.hosts]
    if source.endpoints and set(source.endpoints) != set(endpoints):
        result.dropped.append(f"etcd.external.endpoints: they become {', '.join(endpoints)}")
    added = [f"--{name}={flags[name]}" for name in flags if name not in source.flags and "initial-cluster" not in name]
    if added and source.is_manifest:
        result.assumed.append(f"etcd also gets kubeadm's flags {' '.join(added)}")


def _list_unread_settings(source: KubeadmSource, cluster: Cluster, host: HostSpec) -> Iterator[str]:
    """Yield the remaining settings that differ from bundlegen's. Their values are left out, as they may be secret."""
    entries = build_configuration_entries(host, Renderer(cluster.model_copy(update={"manifest": "rendered"}), "token"))
    manifest = next(entry.content for entry in entries if entry.destination == layout.STATIC_POD_MANIFEST)
    expected = FIXED_SETTINGS | dict(list_settings({"Pod": yaml.safe_load(manifest or b"")}))
    for path, value in list_settings(source.unread):
        if path not in expected:
            yield f"{format_field_path(path)}: it has no equivalent in the specification"
        elif expected[path] != value:
            yield f"{format_field_path(path)}: it becomes {expected[path]}"


def _list_unstated_settings(source: KubeadmSource, cluster: Cluster) -> Iterator[str]:
    if cluster.etcd.image_tag is None:
        yield (
            f"etcd.imageTag is {cluster.etcd_tag} for adopt, as with kubeadm {cluster.kubernetes_version}, and "
            f"{with_etcd_tag(cluster, ()).etcd_tag} for build and restore"
        )
    if source.endpoints:
        yield "the members have the default peer port, data directory and flags; a member's manifest has the real ones"
    else:
        yield "all members have the settings of this file"
    yield "the certificates need no other names than those in hosts; add any others as extraSANs"
    values = cluster.model_dump(by_alias=True, mode="json")
    for section, names in (
        ("kubelet", ("containerRuntimeEndpoint", "cgroupDriver", "binary")),
        ("pki", ("encryptionAlgorithm", "certificateValidityPeriod")),
    ):
        if unstated := [name for name in names if (section, name) not in source.fields]:
            yield ", ".join(f"{section}.{name} is {values[section][name]}" for name in unstated)
