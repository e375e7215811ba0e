"""What must change on a running member before its adoption passes. No I/O.

This repeats the comparison of ``templates/install/checks/adopt.sh`` as far as the member's file allows. The member's
own values are left out of the result, as they may be secret.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from bundlegen import layout
from bundlegen.addresses import quote_for_message
from bundlegen.bundle import member
from bundlegen.spec.etcd_flags import get_replacement_gate
from bundlegen.spec.flag_fields import split_url
from bundlegen.spec.kubeadm_source import KubeadmSource
from bundlegen.spec.model import Cluster, HostSpec

_BOOTSTRAP_FLAGS: Final = ("initial-cluster", "initial-cluster-state", "initial-cluster-token")
_MOVE_DATA: Final = "first stop etcd and move its files there, or it starts without its data"
_CAUTIONS: Final = {
    "data-dir": _MOVE_DATA,
    "wal-dir": "first stop etcd and move the WAL to member/wal in the data directory, or it starts without its data",
    "config-file": "first write its settings as flags",
}


def list_preconditions(
    source: KubeadmSource, cluster: Cluster, host: HostSpec, expected: Mapping[str, str]
) -> list[str]:
    """Return the edits without which the hosts refuse to adopt the cluster of ``source``.

    Args:
        source: The settings of the file.
        cluster: The specification that was imported from it.
        host: The member that the file is for.
        expected: The flags that the specification gives to that member.
    """
    if any(url.strip().startswith("http://") for url in source.endpoints):
        return ["serve the clients with TLS, and with the certificates at kubeadm's paths"]
    return [
        *_list_flag_edits(source, cluster, expected),
        *_list_image_edits(source, cluster),
        *_list_mount_edits(source, cluster),
        *_list_membership_edits(source, cluster, host),
    ]


def _normalize_flags(flags: Mapping[str, str]) -> dict[str, tuple[str, str]]:
    """Return the original name and the comparable value of each flag, under the key that a host compares."""
    normalized = {}
    for original, text in flags.items():
        name, value = original.removeprefix("experimental-"), text
        if name.startswith("listen-") and name.endswith("-urls"):
            value = ",".join(sorted(value.replace("[::]", "0.0.0.0").split(",")))  # noqa: S104 - only compared
        if name == "feature-gates":
            for gate, _, state in (item.partition("=") for item in value.split(",") if item):
                normalized[f"{name}={gate}"] = original, state
        elif gate := get_replacement_gate(name):
            normalized[f"feature-gates={gate}"] = original, value
        elif name not in _BOOTSTRAP_FLAGS:
            normalized[name] = original, value
    return normalized


def _list_running_flags(source: KubeadmSource, expected: Mapping[str, str]) -> dict[str, str]:
    """Return the flags that the member runs with. A kubeadm configuration has only those that differ from kubeadm's."""
    if source.is_manifest:
        return source.environment_flags | source.flags
    directory = source.certificates_dir.rstrip("/") or layout.PKI_DIR
    defaults = {name: value.replace(f"{layout.PKI_DIR}/", f"{directory}/") for name, value in expected.items()}
    stated = {"name": source.node.get("name"), "data-dir": source.fields.get(("etcd", "dataDir"))}
    return source.environment_flags | defaults | {name: value for name, value in stated.items() if value} | source.flags


def _list_flag_edits(source: KubeadmSource, cluster: Cluster, expected: Mapping[str, str]) -> Iterator[str]:
    running, wanted = _normalize_flags(_list_running_flags(source, expected)), _normalize_flags(expected)
    if running.get("listen-peer-urls", ("", ""))[1] == f"https://0.0.0.0:{cluster.ports.peer}":
        running["listen-peer-urls"] = wanted["listen-peer-urls"]
    edits = {}
    for key in sorted(running.keys() | wanted.keys()):
        name = (wanted.get(key) or running[key])[0]
        if key in running and key in wanted and running[key][1] == wanted[key][1]:
            continue
        if name in expected:
            edit = f"set --{name}={expected[name]}"
        elif name in source.flags:
            edit = f"remove --{name}"
        else:
            edit = f"remove the variable ETCD_{name.upper().replace('-', '_')}"
        if name in expected and name.endswith("-file"):
            edit += "; first copy the file there, and mount its directory in the Pod"
        edits[name] = f"{edit}; {_CAUTIONS[name]}" if name in _CAUTIONS else edit
    yield from edits.values()
    for name in source.unjoined_flags:
        if name not in (*edits, *_BOOTSTRAP_FLAGS):
            yield f"write --{name}=VALUE as one argument, with two dashes"


def _list_image_edits(source: KubeadmSource, cluster: Cluster) -> Iterator[str]:
    image = member.etcd_image(cluster)
    fields = {"imageRepository": image.rpartition("/")[0], "imageTag": cluster.etcd_tag}
    has_other_field = any(source.fields.get(("etcd", name), value) != value for name, value in fields.items())
    if has_other_field or (source.is_manifest and source.image != image):
        yield f"use the image {image}; if that is another version than the members run, correct etcd.imageTag instead"


def _list_mount_edits(source: KubeadmSource, cluster: Cluster) -> Iterator[str]:
    for directory in filter(None, (f"{cluster.etcd.data_dir}/member", member.wal_dir(cluster))):
        mounts = [path for path in source.host_paths if f"{directory}/".startswith(f"{path}/")]
        if mounts and source.host_paths[path := max(mounts, key=len)] != path:
            yield f"mount {path} from the same path on the host; {_MOVE_DATA}"


def _list_membership_edits(source: KubeadmSource, cluster: Cluster, local: HostSpec) -> Iterator[str]:
    """Yield the edits for the members of ``initial-cluster``. etcd publishes a name at every start, but no peer URL."""
    by_address = {host.address: host for host in cluster.hosts}
    by_name = {host.name: host for host in cluster.hosts}
    for name, urls in source.peer_urls.items():
        host = by_address.get(split_url(urls[0])[0]) or by_name.get(name.lower())
        if host is None:
            continue
        if name != host.name and host != local:
            yield f"on {quote_for_message(name)}, set --name={host.name}"
        if urls != [url := member.peer_url(cluster, host)]:
            yield (
                f"give {host.name} the peer URL {url}, in its flags and with: "
                f"etcdctl member update ID --peer-urls={url}"
            )
