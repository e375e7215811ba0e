"""The settings in a kubeadm configuration or an etcd Pod manifest. No I/O.

Each setting is removed from its document when it is read. What remains was not carried over, whatever its name is.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import product
from posixpath import normpath
from typing import Any, Final, TypeVar

from bundlegen import layout
from bundlegen.addresses import API_SERVER_PORT
from bundlegen.spec.finding import FieldPath
from bundlegen.spec.flag_fields import convert_flag_list
from bundlegen.spec.rules_control_plane import PASSED_FIELDS

_Value = TypeVar("_Value")
_CLUSTER: Final = "ClusterConfiguration"
_INIT: Final = "InitConfiguration"
_PKI_FIELDS: Final = ("encryptionAlgorithm", "certificateValidityPeriod", "caCertificateValidityPeriod")
FIXED_SETTINGS: Final[dict[FieldPath, Any]] = {
    (_CLUSTER, "certificatesDir"): layout.PKI_DIR,
    (_CLUSTER, "etcd", "external", "caFile"): layout.pki_path("etcd/ca.crt"),
    (_CLUSTER, "etcd", "external", "certFile"): layout.pki_path("apiserver-etcd-client.crt"),
    (_CLUSTER, "etcd", "external", "keyFile"): layout.pki_path("apiserver-etcd-client.key"),
    (_INIT, "localAPIEndpoint", "bindPort"): API_SERVER_PORT,
}
"""The settings that have no field, with the value that bundlegen always uses."""


@dataclass
class KubeadmSource:
    """The settings that were read from one of kubeadm's files.

    Attributes:
        unread: The rest of its documents, by kind.
        fields: The values that have a field of their own in the specification.
        flags: The etcd flags.
        endpoints: The client URLs of an external etcd.
        sans: The names and addresses in the certificates of the member that the file is for.
        node: The name and the address of the machine that the file is for, as far as it has them.
        control_plane: The ``controlPlane`` section without its hosts, or None if the file is that of an etcd host.
        environment_flags: The flags that the member gets from ``ETCD_`` variables.
        unjoined_flags: The names of the flags that a manifest does not write as ``--name=value`` or ``--name``.
        image: The image in a manifest.
        host_paths: The host directory that a manifest mounts at each path of the container.
        certificates_dir: The ``certificatesDir`` of a kubeadm configuration.
    """

    unread: dict[str, dict[str, Any]]
    api_version: str = ""
    kubernetes_version: str = ""
    fields: dict[tuple[str, str], Any] = field(default_factory=dict)
    flags: dict[str, str] = field(default_factory=dict)
    endpoints: list[str] = field(default_factory=list)
    sans: list[str] = field(default_factory=list)
    node: dict[str, str] = field(default_factory=dict)
    control_plane: dict[str, Any] | None = None
    environment_flags: dict[str, str] = field(default_factory=dict)
    unjoined_flags: list[str] = field(default_factory=list)
    image: str = ""
    host_paths: dict[str, str] = field(default_factory=dict)
    certificates_dir: str = ""

    @property
    def is_manifest(self) -> bool:
        """Whether the file is a Pod manifest, which has every flag."""
        return _CLUSTER not in self.unread

    @property
    def peer_urls(self) -> dict[str, list[str]]:
        """The URLs of each member of ``initial-cluster``, by name."""
        urls: dict[str, list[str]] = {}
        for name, _, url in (
            entry.strip().partition("=") for entry in self.flags.get("initial-cluster", "").split(",")
        ):
            if name:
                urls.setdefault(name, []).append(url)
        return urls


def read_source(documents: dict[str, dict[str, Any]]) -> KubeadmSource | None:
    """Take the settings out of ``documents``. Return None without a ClusterConfiguration or an etcd container."""
    source = KubeadmSource(documents)
    if _CLUSTER in documents:
        _read_configuration(source)
    elif (container := _find_etcd_container(documents)) is not None:
        _read_container(source, container)
    else:
        return None
    for document in documents.values():
        document.pop("apiVersion", None)
    source.fields = {path: value for path, value in source.fields.items() if value}
    return source


def list_settings(value: Any, path: FieldPath = ()) -> Iterator[tuple[FieldPath, Any]]:
    """Yield the path and the value of everything that is set. A list of named items counts as a mapping."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from list_settings(item, (*path, key))
    elif isinstance(value, list) and all(isinstance(item, dict) and "name" in item for item in value):
        for item in value:
            settings = {key: setting for key, setting in item.items() if key != "name"}
            yield from list_settings(settings, (*path, str(item["name"])))
    elif value not in (None, ""):
        yield path, value


def _take(tree: Any, path: str, value_type: type[_Value]) -> _Value:
    """Remove and return the value at a dotted path. If it has another type, leave it, and return an empty value."""
    *parents, name = path.split(".")
    for parent in parents:
        tree = tree.get(parent) if isinstance(tree, dict) else None
    if isinstance(tree, dict) and isinstance(value := tree.get(name), value_type):
        del tree[name]
        return value
    return value_type()


def _take_words(tree: Any, path: str) -> list[str]:
    """Remove and return the list at a dotted path, without the items that have no value."""
    return [str(item) for item in _take(tree, path, list) if item is not None]


def _read_configuration(source: KubeadmSource) -> None:
    cluster, init = source.unread[_CLUSTER], source.unread.get(_INIT)
    source.api_version = _take(cluster, "apiVersion", str)
    source.kubernetes_version = _take(cluster, "kubernetesVersion", str)
    source.endpoints = _take_words(cluster, "etcd.external.endpoints")
    source.node = {
        "name": _take(init, "nodeRegistration.name", str),
        "address": _take(init, "localAPIEndpoint.advertiseAddress", str),
    }
    for name in ("serverCertSANs", "peerCertSANs"):
        source.sans += _take_words(cluster, f"etcd.local.{name}")
    items = _take(cluster, "etcd.local.extraArgs", list)
    flags, findings = convert_flag_list(items)
    flags |= _take(cluster, "etcd.local.extraArgs", dict)
    # A key without a value is null in YAML, and sets nothing.
    source.flags = {
        name: value if isinstance(value, str) else str(value).lower()
        for name, value in flags.items()
        if value is not None
    }
    if findings:
        cluster["etcd"]["local"]["extraArgs"] = {finding.path[-1]: finding.message for finding in findings}

    if "initial-cluster" not in source.flags:
        passed = {name: cluster[name] for name in PASSED_FIELDS if cluster.get(name)}
        section = {"endpoint": _take(cluster, "controlPlaneEndpoint", str), "clusterConfiguration": passed}
        source.control_plane = {name: value for name, value in section.items() if value}
    source.certificates_dir = str(cluster.get("certificatesDir") or "")
    match cluster:
        case {"etcd": {"local": {"extraEnvs": variables}}}:
            source.environment_flags = _read_environment_flags(variables)
    socket, repository = _take(init, "nodeRegistration.criSocket", str), _take(cluster, "imageRepository", str)
    etcd_repository = _take(cluster, "etcd.local.imageRepository", str)
    source.fields = {
        **{("pki", name): _take(cluster, name, str) for name in _PKI_FIELDS},
        ("kubelet", "containerRuntimeEndpoint"): f"unix://{socket}" if socket.startswith("/") else socket,
        ("kubelet", "cgroupDriver"): _take(source.unread, "KubeletConfiguration.cgroupDriver", str),
        ("kubelet", "pauseImageRepository"): repository if etcd_repository not in ("", repository) else "",
        ("etcd", "imageRepository"): etcd_repository or repository,
        ("etcd", "imageTag"): _take(cluster, "etcd.local.imageTag", str),
        ("etcd", "dataDir"): _take(cluster, "etcd.local.dataDir", str),
    }
    if source.control_plane is None:
        # This is kubeadm's default, which a listen-client-urls flag overrides.
        source.fields["etcd", "listenOn"] = "loopback-too"
    else:
        source.unread[_CLUSTER] = {name: value for name, value in cluster.items() if name not in PASSED_FIELDS}


def _find_etcd_container(documents: dict[str, dict[str, Any]]) -> dict[str, Any] | None:
    match documents:
        case {"Pod": {"spec": {"containers": list(containers)}}}:
            for container in containers:
                match container:
                    case {"command": [str(program), *_]} if program.rpartition("/")[2] == "etcd":
                        return container  # type: ignore[no-any-return]
    return None


def _list_items(value: Any) -> list[Any]:
    return value if isinstance(value, list) else []


def _read_environment_flags(variables: Any) -> dict[str, str]:
    """Return the flags that etcd takes from a container's variables. These stay in the document."""
    flags = {}
    for variable in _list_items(variables):
        match variable:
            case {"name": str(name)} if name.startswith("ETCD_") and name != "ETCD_UNSUPPORTED_ARCH":
                if value := variable.get("value") or variable.get("valueFrom"):
                    flags[name.removeprefix("ETCD_").lower().replace("_", "-")] = str(value)
    return flags


def _list_host_paths(container: dict[str, Any], volumes: Any) -> Iterator[tuple[str, str]]:
    """Yield each path that is mounted in ``container``, with the host directory that it shows."""
    for pair in product(_list_items(container.get("volumeMounts")), _list_items(volumes)):
        match pair:
            case {"name": name, "mountPath": str(target)} as mount, {"hostPath": {"path": str(path)}} as volume:
                if volume.get("name") == name:
                    yield normpath(target), normpath(f"{path}/{mount.get('subPath') or ''}")


def _read_container(source: KubeadmSource, container: dict[str, Any]) -> None:
    # The API server adds the status to a running Pod.
    _take(source.unread, "Pod.status", dict)
    open_flag = ""
    for word in (*_take_words(container, "command")[1:], *_take_words(container, "args")):
        if word.startswith("-"):
            name, has_value, value = word.lstrip("-").partition("=")
            source.flags[name] = value if has_value else "true"
            open_flag = "" if has_value else name
            if not word.startswith("--"):
                source.unjoined_flags.append(name)
        elif open_flag:
            source.unjoined_flags.append(open_flag)
            source.flags[open_flag], open_flag = word, ""
        else:
            container["args"] = word
    source.environment_flags = _read_environment_flags(container.get("env"))
    source.host_paths = dict(_list_host_paths(container, source.unread["Pod"]["spec"].get("volumes")))
    source.image = str(container.get("image", ""))
    # The image stays in the document, so that a name or a digest that the fields cannot express is reported.
    repository, _, name_and_tag = source.image.partition("@")[0].rpartition("/")
    source.fields = {("etcd", "imageRepository"): repository, ("etcd", "imageTag"): name_and_tag.partition(":")[2]}
