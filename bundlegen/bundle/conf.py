"""Computation and validation of the values in bundle.conf. The keys are defined in ``conf_keys``. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from bundlegen import __version__, layout
from bundlegen.bundle import member
from bundlegen.bundle.conf_keys import CHANGE_PATTERN, CONF_KEYS, NAME_PATTERN, PATH_PATTERN, ConfKey
from bundlegen.bundle.metadata import Lineage

if TYPE_CHECKING:
    from bundlegen.bundle.member import BootstrapConfig
    from bundlegen.bundle.metadata import BundleMetadata
    from bundlegen.spec.model import AnyHostSpec, Cluster

MEMBER_KEYS: Final = tuple(key for key in CONF_KEYS if key.for_members)
"""The keys in a member's bundle and in the base bundle."""
CONTROL_PLANE_KEYS: Final = tuple(key for key in CONF_KEYS if key.for_control_planes)
"""The keys in a control plane's bundle."""
DIFF_LABELS: Final = {key.name: key.diff_label for key in MEMBER_KEYS if key.diff_label}
"""The label of each key that ``bundlegen diff`` reports."""

# The installer also uses these patterns on their own, so each one gets a shell variable.
_SHELL_PATTERNS: Final = {"NAME_SHAPE": NAME_PATTERN, "CHANGE_SHAPE": CHANGE_PATTERN, "PATH_SHAPE": PATH_PATTERN}


def _get_expected_keys(values: Mapping[str, str]) -> tuple[ConfKey, ...]:
    """Return the keys that a bundle.conf must contain, based on its KIND."""
    return CONTROL_PLANE_KEYS if values.get("KIND") == layout.ROLE_CONTROL_PLANE else MEMBER_KEYS


def build_host_conf(
    cluster: Cluster,
    host: AnyHostSpec,
    token: str,
    bootstrap: BootstrapConfig,
    metadata: BundleMetadata,
    host_lists: Mapping[str, str] | None = None,
) -> dict[str, str]:
    """Return the values of bundle.conf for a member or control plane.

    ``token`` is etcd's initial cluster token. A caller that handles many hosts passes the result of
    :func:`format_host_lists` as ``host_lists``, so that it is computed only once.
    """
    position, dates = metadata.position, metadata.dates
    superseded_number = position.lineage.superseded_number
    release = cluster.kubernetes
    kubelet_config = member.build_kubelet_configuration(cluster)
    has_binaries = cluster.has_binaries(host.role)
    is_image_pinned = cluster.manifest == "rendered" or cluster.etcd.image_tag is not None
    values = {
        "FORMAT": layout.BUNDLE_FORMAT,
        "KIND": layout.KIND_HOST if host.role == layout.ROLE_MEMBER else layout.ROLE_CONTROL_PLANE,
        "BUNDLEGEN_VERSION": __version__,
        "CLUSTER": cluster.name,
        "OPERATION": position.operation,
        "CHANGE": position.change,
        "CHANGE_NUMBER": str(position.number),
        "AFTER_CHANGE": position.after,
        "REQUIRED_CHANGE": position.required,
        "CHANGE_ID": position.lineage.change_id,
        "KNOWN_CHANGE_IDS": " ".join(position.lineage.known_ids),
        "WITHDRAWN_CHANGE_IDS": " ".join(position.lineage.withdrawn_ids),
        "HISTORY_STARTED_AT": str(position.lineage.started_at or ""),
        "SUPERSEDED_NUMBER": "" if superseded_number is None else str(superseded_number),
        "SIGNING_KEY": position.lineage.signing_key,
        "HOST": host.name,
        "ADDRESS": host.address,
        "MACHINE_ID": host.machine_id or "",
        "ARCHITECTURE": (has_binaries and cluster.binary_architecture) or metadata.architecture,
        "KUBERNETES_VERSION": cluster.kubernetes_version,
        "MANIFEST_MODE": cluster.manifest,
        **(host_lists or format_host_lists(cluster)),
        "MEMBERS_BEFORE": _format_members(position.members_before),
        "REPLACED": position.replaced,
        "REMOVES": " ".join(position.removes),
        "CA_ROUND": position.ca_round,
        "CONTROL_PLANES_READY": "yes" if position.are_control_planes_ready else "no",
        "SNAPSHOT_SHA256": position.snapshot,
        "RESTORE_REVISION": str(position.restore_revision),
        "RESTORE_TEST": " ".join(map(str, position.tested_keys or ())),
        "MOVES_IN": "yes" if position.moves_in else "no",
        "BACKUP_SCHEDULE": cluster.backup.schedule if cluster.backup else "",
        "BACKUP_KEEP": str(cluster.backup.keep) if cluster.backup else "0",
        "AFTER_SNAPSHOT": (cluster.backup and cluster.backup.after_snapshot) or "",
        "AFTER_SNAPSHOT_SECONDS": str(cluster.backup.after_snapshot_seconds if cluster.backup else 0),
        "BACKUP_DIR": member.backup_dir(cluster),
        "CLIENT_PORT": str(cluster.ports.client),
        "PEER_PORT": str(cluster.ports.peer),
        "METRICS_PORT": str(cluster.ports.metrics),
        "LISTEN_ON": cluster.etcd.listen_on,
        "METRICS_ON": cluster.etcd.metrics_on,
        "METRICS_URL": member.metrics_url(cluster, host),
        "INITIAL_CLUSTER": bootstrap.initial_cluster,
        "INITIAL_STATE": bootstrap.state,
        "INITIAL_CLUSTER_TOKEN": token,
        "DATA_DIR": cluster.etcd.data_dir,
        "WAL_DIR": member.wal_dir(cluster),
        "QUOTA_BYTES": str(member.quota_bytes(cluster)),
        "PKI_DIR": layout.PKI_DIR,
        "KUBEADM_CONFIG": layout.KUBEADM_CONFIG,
        "STATIC_POD_MANIFEST": layout.STATIC_POD_MANIFEST,
        "KUBELET_BINARY": cluster.kubelet_binary if has_binaries else cluster.kubelet.binary,
        "KUBELET_CONFIG": cluster.kubelet.config_file,
        "KUBELET_DROPIN": layout.KUBELET_DROPIN,
        "KUBELET_FAIL_CGROUP_V1": str(bool(kubelet_config.get("failCgroupV1", release.fails_on_cgroup_v1))).lower(),
        "KUBELET_FAIL_SWAP_ON": str(bool(kubelet_config.get("failSwapOn", True))).lower(),
        "CGROUP_DRIVER": cluster.kubelet.cgroup_driver,
        "RUNTIME_ENDPOINT": cluster.kubelet.container_runtime_endpoint,
        "CONTAINERD_ROOT": cluster.image_store.root,
        "CONTAINERD_SNAPSHOTTER": cluster.image_store.snapshotter,
        "ETCD_IMAGE": member.etcd_image(cluster),
        "ETCD_IMAGE_EXACT": "yes" if is_image_pinned else "no",
        "ETCD_FLAGS": "" if host.role == layout.ROLE_MEMBER else _format_shared_etcd_flags(cluster),
        "LEAST_ETCD": ".".join(map(str, release.min_external_etcd_version)),
        "PAUSE_IMAGE": member.pause_image(cluster),
        "ISSUED_AT": str(int(dates.issued_at.timestamp())) if dates else "",
        "NOT_BEFORE": str(int(dates.not_before.timestamp())) if dates else "",
        "NOT_AFTER": str(int(dates.not_after.timestamp())) if dates else "",
        "STATE_DIR": layout.state_dir(cluster.name),
        "HEALTH_COMMAND": layout.HEALTH_COMMAND,
        "JOIN_COMMAND": layout.JOIN_COMMAND,
        "SEALED": "yes" if metadata.sealed else "no",
        "HOST_KEYS": cluster.pki.encryption_algorithm if cluster.pki.has_host_keys else "",
    }
    return {key.name: values[key.name] for key in _get_expected_keys(values)}


def build_base_conf(cluster: Cluster, metadata: BundleMetadata) -> dict[str, str]:
    """Return the values of bundle.conf for the base bundle, which identify neither a host nor a cluster's data."""
    values = build_host_conf(cluster, cluster.hosts[0], "", member.build_new_cluster_bootstrap(cluster), metadata)
    return values | {key.name: key.base_value for key in MEMBER_KEYS if key.base_value is not None}


def format_host_lists(cluster: Cluster) -> dict[str, str]:
    """Return the values of bundle.conf that list the hosts of ``cluster``."""
    return {
        "MEMBERS": _format_members(tuple((peer.name, peer.address) for peer in cluster.hosts)),
        "CONTROL_PLANES": _format_members(tuple((node.name, node.address) for node in cluster.control_planes)),
    }


def _format_shared_etcd_flags(cluster: Cluster) -> str:
    """Return the flags that all members share, except paths. A value that bundle.conf cannot hold becomes ``?``."""
    arguments = (cluster, cluster.hosts[0], "", member.BootstrapConfig(""))
    flags = member.build_etcd_flags(*arguments) | {"quota-backend-bytes": str(member.quota_bytes(cluster))}
    own_flags = member.build_managed_etcd_args(*arguments)
    return " ".join(
        f"--{name}={value if re.fullmatch('[A-Za-z0-9_.,:/+=@-]*', value) else '?'}"
        for name, value in sorted(flags.items())
        if name not in own_flags and not name.endswith(("-file", "-dir", "-urls"))
    )


@lru_cache(maxsize=8)
def _format_members(members: tuple[tuple[str, str], ...]) -> str:
    """Format (name, address) pairs as a space-separated list of ``name=address`` items."""
    return " ".join(f"{name}={address}" for name, address in members)


def parse_members(value: str) -> tuple[tuple[str, str], ...]:
    """Parse a space-separated list of ``name=address`` items into (name, address) pairs."""
    return tuple(item.partition("=")[::2] for item in value.split())


def parse_lineage(values: Mapping[str, str]) -> Lineage:
    """Return the lineage in the validated values of a bundle.conf."""
    return Lineage(
        change_id=values["CHANGE_ID"],
        known_ids=tuple(values["KNOWN_CHANGE_IDS"].split()),
        withdrawn_ids=tuple(values["WITHDRAWN_CHANGE_IDS"].split()),
        started_at=int(values["HISTORY_STARTED_AT"] or 0),
        superseded_number=int(values["SUPERSEDED_NUMBER"]) if values["SUPERSEDED_NUMBER"] else None,
        signing_key=values["SIGNING_KEY"],
    )


def apply_legacy_defaults(values: Mapping[str, str]) -> dict[str, str]:
    """Return a copy of ``values``, with missing keys filled in if another version of bundlegen built the bundle."""
    if values.get("BUNDLEGEN_VERSION", __version__) == __version__:
        return dict(values)
    defaults = {key.name: key.legacy_default or "" for key in _get_expected_keys(values)}
    return {**defaults, **values}


def find_missing_keys(values: Mapping[str, str]) -> tuple[str, ...]:
    """Return the sorted names of the required keys that ``values`` lacks."""
    return tuple(sorted({key.name for key in _get_expected_keys(values)} - values.keys()))


def check_conf_values(values: Mapping[str, str]) -> Iterator[str]:
    """Yield a message for each key of bundle.conf that is missing, is unknown, or has an invalid value."""
    keys = _get_expected_keys(values)
    is_base = values.get("KIND") == layout.KIND_BASE
    for key in keys:
        value = values.get(key.name)
        if value is None:
            yield f"{layout.BUNDLE_CONF}: missing key {key.name}"
        elif is_base and key.base_value is not None:
            if value != key.base_value:
                problem = f"{key.name} must be {key.base_value!r} in a base bundle, not {value[:60]!r}"
                yield f"{layout.BUNDLE_CONF}: {problem}"
        elif not re.fullmatch(key.pattern, value):
            yield f"{layout.BUNDLE_CONF}: invalid value for {key.name}: {value[:60]!r}"
    for name in sorted(values.keys() - {key.name for key in keys}):
        yield f"{layout.BUNDLE_CONF}: unknown key {name}"


def render_conf_shell_table(keys: Iterable[ConfKey] = MEMBER_KEYS) -> str:
    """Return bash code that declares CONF_SHAPES, the installer's map from each key to the pattern of its value."""
    rows = "".join(f'  [{key.name}]="{key.pattern}"\n' for key in sorted(keys, key=lambda key: key.name))
    declarations = ""
    for variable, pattern in _SHELL_PATTERNS.items():
        declarations += f"readonly {variable}='{pattern}'\n"
        rows = rows.replace(pattern, f"${{{variable}}}")
    comment = "# The keys of bundle.conf, and the regular expression that each value must match."
    return f"{comment}\n{declarations}declare -rA CONF_SHAPES=(\n{rows})\n"
