"""What bundle.conf says: ``templates/bundle.conf*.txt`` have its keys, and here is where each value comes from. Pure.

install.sh's list of keys (:func:`shell_table`), and what ``verify`` and ``diff`` look at, follow from that table.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from bundlegen import __version__, layout
from bundlegen.bundle import member
from bundlegen.bundle.member import build_kubelet_configuration
from bundlegen.spec import systemd_calendar
from bundlegen.system.resources import read_template

if TYPE_CHECKING:
    from bundlegen.bundle.member import BootstrapConfig
    from bundlegen.bundle.metadata import BundleMetadata
    from bundlegen.spec.model import AnyHostSpec, Cluster


class ConfKey(NamedTuple):
    """One key, as the head of the table explains it; None where the table says nothing."""

    name: str
    example: str
    pattern: str
    base_value: str | None
    diff_label: str | None
    legacy_default: str | None
    bundle_kinds: str


def _read() -> Iterator[ConfKey]:
    tables = (read_template(name).split("\n\n")[1:] for name in ("bundle.conf.txt", "bundle.conf-setup.txt"))
    for block in chain.from_iterable(tables):
        name, *lines = block.splitlines()
        said = {field: "" if text == "-" else text for field, text in (line.split(maxsplit=1) for line in lines)}
        if name == "shapes":
            for shape, pattern in said.items():
                SHAPES[shape] = _pattern(pattern)
            continue
        yield ConfKey(
            name,
            said["example"],
            _pattern(said["shape"]),
            base_value=said.get("images"),
            diff_label=said.get("diff"),
            legacy_default=said.get("earlier"),
            bundle_kinds=said.get("of", _MEMBERS),
        )


def _pattern(text: str) -> str:
    return re.sub(r"<([a-z-]+)>", lambda found: SHAPES[found[1]], text)


_MEMBERS: Final = "members"
SHAPES: Final = {"calendar": systemd_calendar.PATTERN}
"""What the patterns of several keys have in common."""
_ALL: Final = tuple(_read())
MEMBER_KEYS: Final = tuple(key for key in _ALL if _MEMBERS in key.bundle_kinds)
"""Every key of a member's bundle, and of the one for images. A bundle has all of them."""
CONTROL_PLANE_KEYS: Final = tuple(key for key in _ALL if "control planes" in key.bundle_kinds)
"""The same of a control plane's bundle."""

DIFF_LABELS: Final = {key.name: key.diff_label for key in MEMBER_KEYS if key.diff_label}
"""What ``diff`` says of bundle.conf, by what it calls it. The other keys follow from these and from the files."""


def keys_of(found: Mapping[str, str]) -> tuple[ConfKey, ...]:
    """The keys that a bundle has which says this of itself."""
    return CONTROL_PLANE_KEYS if found.get("KIND") == layout.ROLE_CONTROL_PLANE else MEMBER_KEYS


def build_host_conf(
    cluster: Cluster, host: AnyHostSpec, token: str, first_start: BootstrapConfig, bundle: BundleMetadata
) -> dict[str, str]:
    """bundle.conf of a host's bundle. ``token``: etcd's initial cluster token."""
    position, dates = bundle.position, bundle.dates
    facts, kubelet = cluster.kubernetes, build_kubelet_configuration(cluster)
    is_exact = cluster.manifest == "rendered" or cluster.etcd.image_tag is not None
    found = {
        "FORMAT": layout.BUNDLE_FORMAT,
        "KIND": layout.KIND_HOST if host.role == layout.ROLE_MEMBER else layout.ROLE_CONTROL_PLANE,
        "BUNDLEGEN_VERSION": __version__,
        "CLUSTER": cluster.name,
        "OPERATION": position.operation,
        "CHANGE": position.change,
        "CHANGE_NUMBER": str(position.number),
        "AFTER_CHANGE": position.after,
        "REQUIRED_CHANGE": position.required,
        "HOST": host.name,
        "ADDRESS": host.address,
        "MACHINE_ID": host.machine_id or "",
        "ARCHITECTURE": bundle.architecture,
        "KUBERNETES_VERSION": cluster.kubernetes_version,
        "MANIFEST_MODE": cluster.manifest,
        "MEMBERS": _places((each.name, each.address) for each in cluster.hosts),
        "MEMBERS_BEFORE": _places(position.members_before),
        "CONTROL_PLANES": _places((each.name, each.address) for each in cluster.control_planes),
        "REPLACED": position.replaced,
        "REMOVES": " ".join(position.removes),
        "CA_ROUND": position.ca_round,
        "SNAPSHOT_SHA256": position.snapshot,
        "BACKUP_SCHEDULE": cluster.backup.schedule if cluster.backup else "",
        "BACKUP_KEEP": str(cluster.backup.keep) if cluster.backup else "0",
        "BACKUP_DIR": member.backup_dir(cluster),
        "CLIENT_PORT": str(cluster.ports.client),
        "PEER_PORT": str(cluster.ports.peer),
        "METRICS_PORT": str(cluster.ports.metrics),
        "LISTEN_ON": cluster.etcd.listen_on,
        "METRICS_ON": cluster.etcd.metrics_on,
        "METRICS_URL": member.metrics_url(cluster, host),
        "IMAGES_FILE": bundle.images_file,
        "INITIAL_CLUSTER": first_start.initial_cluster,
        "INITIAL_STATE": first_start.state,
        "INITIAL_CLUSTER_TOKEN": token,
        "DATA_DIR": cluster.etcd.data_dir,
        "WAL_DIR": member.wal_dir(cluster),
        "QUOTA_BYTES": str(member.quota_bytes(cluster)),
        "PKI_DIR": layout.PKI_DIR,
        "KUBEADM_CONFIG": layout.KUBEADM_CONFIG,
        "STATIC_POD_MANIFEST": layout.STATIC_POD_MANIFEST,
        "KUBELET_BINARY": cluster.kubelet.binary,
        "KUBELET_CONFIG": cluster.kubelet.config_file,
        "KUBELET_DROPIN": layout.KUBELET_DROPIN,
        "KUBELET_FAIL_CGROUP_V1": str(bool(kubelet.get("failCgroupV1", facts.fails_on_cgroup_v1))).lower(),
        "KUBELET_FAIL_SWAP_ON": str(bool(kubelet.get("failSwapOn", True))).lower(),
        "CGROUP_DRIVER": cluster.kubelet.cgroup_driver,
        "RUNTIME_ENDPOINT": cluster.kubelet.container_runtime_endpoint,
        "ETCD_IMAGE": member.etcd_image(cluster),
        "ETCD_IMAGE_EXACT": "yes" if is_exact else "no",
        "LEAST_ETCD": ".".join(map(str, facts.min_external_etcd_version)),
        "PAUSE_IMAGE": member.pause_image(cluster),
        "ISSUED_AT": str(int(dates.issued_at.timestamp())) if dates else "",
        "NOT_BEFORE": str(int(dates.not_before.timestamp())) if dates else "",
        "NOT_AFTER": str(int(dates.not_after.timestamp())) if dates else "",
        "STATE_DIR": layout.state_dir(cluster.name),
        "HEALTH_COMMAND": layout.HEALTH_COMMAND,
        "JOIN_COMMAND": layout.JOIN_COMMAND,
        "SEALED": "yes" if bundle.sealed else "no",
    }
    return {key.name: found[key.name] for key in keys_of(found)}


def build_base_conf(cluster: Cluster, bundle: BundleMetadata) -> dict[str, str]:
    """bundle.conf of the bundle for images: the same keys, empty if they would tell hosts or clusters' data apart."""
    of_any_host = build_host_conf(cluster, cluster.hosts[0], "", member.build_new_cluster_bootstrap(cluster), bundle)
    return of_any_host | {key.name: key.base_value for key in MEMBER_KEYS if key.base_value is not None}


def _places(members: Iterable[tuple[str, str]]) -> str:
    return " ".join(f"{name}={address}" for name, address in members)


def parse_members(value: str) -> tuple[tuple[str, str], ...]:
    """Parse a space-separated list of ``name=address`` items into (name, address) pairs."""
    return tuple(item.partition("=")[::2] for item in value.split())


def apply_legacy_defaults(found: Mapping[str, str]) -> dict[str, str]:
    """``found`` with what a bundle means that another version made, which may not have had all keys."""
    if found.get("BUNDLEGEN_VERSION", __version__) == __version__:
        return dict(found)
    return {**{key.name: key.legacy_default or "" for key in keys_of(found)}, **found}


def find_missing_keys(found: Mapping[str, str]) -> tuple[str, ...]:
    """The keys that are not there, sorted."""
    return tuple(sorted({key.name for key in keys_of(found)} - found.keys()))


def check_conf_values(found: Mapping[str, str]) -> Iterator[str]:
    """Sentences: what is wrong with the values, key by key."""
    keys, is_for_images = keys_of(found), found.get("KIND") == layout.KIND_BASE
    for key in keys:
        value = found.get(key.name)
        if value is None:
            yield f"{layout.BUNDLE_CONF} lacks {key.name}"
        elif is_for_images and key.base_value is not None:
            if value != key.base_value:
                yield f"{layout.BUNDLE_CONF} of a bundle for images has {key.name}={value[:60]!r} and not {key.base_value!r}"
        elif not re.fullmatch(key.pattern, value):
            yield f"{layout.BUNDLE_CONF} has a value for {key.name} that it cannot have: {value[:60]!r}"
    for name in sorted(found.keys() - {key.name for key in keys}):
        yield f"{layout.BUNDLE_CONF} has a key that there is not: {name}"


def render_conf_shell_table(keys: Iterable[ConfKey] = MEMBER_KEYS) -> str:
    """The table as install.sh holds it: the patterns that several keys share, and every key with that of its value."""
    shared, rows = "", "".join(f'  [{key.name}]="{key.pattern}"\n' for key in sorted(keys, key=lambda key: key.name))
    for shape in ("name", "change", "path"):
        variable = f"{shape.upper()}_SHAPE"
        shared += f"readonly {variable}='{SHAPES[shape]}'\n"
        rows = rows.replace(SHAPES[shape], f"${{{variable}}}")
    return f"# Every key of bundle.conf, with the shape of its value.\n{shared}declare -rA CONF_SHAPES=(\n{rows})\n"
