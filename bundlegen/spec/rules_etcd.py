"""Rules for etcd: which image fits which Kubernetes version, which flags are the user's, and which this etcd knows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from bundlegen import kubernetes, layout
from bundlegen.addresses import escape_for_message, quote_for_message
from bundlegen.spec import etcd_flags
from bundlegen.spec.etcd_flags import FEATURE_GATES_BY_MINOR, FLAGS, EtcdFlag, EtcdVersion, format_etcd_version
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding, did_you_mean, find_closest_match

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

_FIRST_SOUND: Final[EtcdVersion] = (3, 5, 3)
_RECOMMENDED: Final[EtcdVersion] = (3, 5, 6)
_FIRST_WITH_LIVEZ: Final[EtcdVersion] = (3, 5, 11)
_FIRST_WITHOUT_EXPERIMENTAL: Final[EtcdVersion] = (3, 7, 0)
_FIRST_WITH_FEATURE_GATES: Final[EtcdVersion] = (3, 6, 0)

_BOOTSTRAP: Final = "members find each other by the hosts listed here"
_GATEWAY: Final = "it shuts etcd's JSON gateway, by which the bundles ask members and do every later change"
_FILES: Final = ("cert-file", "key-file", "trusted-ca-file", "ca-file", "client-cert-file", "client-key-file")
_MANAGED: Final = {
    **dict.fromkeys(("name", "initial-cluster"), "it follows from hosts"),
    "initial-cluster-state": "bundlegen knows whether the cluster is new",
    "initial-cluster-token": "write etcd.initialClusterToken",
    **dict.fromkeys(
        ("initial-advertise-peer-urls", "advertise-client-urls", "listen-peer-urls"), "it follows from hosts and ports"
    ),
    "listen-client-urls": "write etcd.listenOn and ports.client",
    "listen-metrics-urls": "write etcd.metricsOn and ports.metrics",
    "listen-client-http-urls": "health is asked for where kubeadm's probes ask",
    "data-dir": "write etcd.dataDir",
    **dict.fromkeys((*_FILES, *(f"peer-{name}" for name in _FILES)), "the certificates are where kubeadm expects them"),
    **dict.fromkeys(
        ("client-cert-auth", "peer-client-cert-auth", "auto-tls", "peer-auto-tls"),
        "every connection is authenticated by certificates from this cluster's CA",
    ),
    "config-file": "etcd would then ignore every other flag",
    "force-new-cluster": "it makes every member forget the others at each start",
    "proxy": "a proxy is not a member",
    "version": "etcd would print its version and end",
    "client-cert-allowed-hostname": _GATEWAY,
}
"""Flags that are not the user's, and why."""
_FOLDED: Final = {name.replace("-", ""): name for name in _MANAGED}
_INVOLVED: Final[tuple[FieldPath, ...]] = (("kubernetesVersion",), ("etcd", "imageTag"))
_LAST_WITH_EXPERIMENTAL: Final = 6
_TRUE: Final = ("1", "t", "T", "true", "TRUE", "True")
_CORRUPT_CHECK: Final = "InitialCorruptCheck"


def image_fits(cluster: Cluster) -> Iterator[SpecFinding]:
    """The etcd version works with what kubeadm of this Kubernetes version writes into the manifest.

    Sources: kubeadm#2676 (3.5.0 to 3.5.2 lose data), kubeadm#3039 (/livez from 3.5.11), kubeadm phases/etcd local.go
    (``--experimental-*`` up to 1.33, ``--feature-gates`` always from 1.36), etcd 3.7 (``--experimental-*`` removed).
    """
    path: FieldPath = ("etcd", "imageTag")
    minor, tag = cluster.minor, cluster.etcd.image_tag
    version = kubernetes.parse_etcd_version(cluster.etcd_tag)
    if version is None:
        hint = "it cannot be checked against kubeadm; better a tag like 3.5.15-0"
        yield SpecFinding(path, f"{tag} does not say which etcd it is", hint, is_warning=True)
        return
    etcd, recommended = f"etcd {format_etcd_version(version)}", f"{format_etcd_version(_RECOMMENDED)}-0"
    involves: tuple[FieldPath, ...] = (("kubernetesVersion",),)
    if tag is None:
        if version < _RECOMMENDED:
            reason = "can lose data (kubeadm#2676)" if version < _FIRST_SOUND else "has known data problems"
            message = f"kubeadm {cluster.kubernetes_version} starts {etcd}, which {reason}"
            hint = f'set etcd.imageTag to "{recommended}" or a later 3.5'
            yield SpecFinding(involves[0], message, hint, (path,), is_warning=True)
    elif version < _FIRST_SOUND:
        reason = "can lose data (kubeadm#2676)" if version >= (3, 5, 0) else "is older than kubeadm expects"
        yield SpecFinding(path, f"{etcd} {reason}", f"use {recommended} or later")
    elif minor >= 31 and version < _FIRST_WITH_LIVEZ:
        message = f"{etcd} lacks /livez and /readyz, which kubeadm 1.{minor} probes (kubeadm#3039)"
        yield SpecFinding(path, message, f"use {format_etcd_version(_FIRST_WITH_LIVEZ)}-0 or later", involves)
    elif minor >= 36 and version < _FIRST_WITH_FEATURE_GATES:
        message = f"{etcd} does not know --feature-gates, which kubeadm 1.{minor} always sets"
        yield SpecFinding(path, message, "use 3.6.0-0 or later", involves)
    elif minor <= 33 and version >= _FIRST_WITHOUT_EXPERIMENTAL:
        message = f"{etcd} no longer knows the --experimental flags that kubeadm 1.{minor} sets"
        yield SpecFinding(path, message, "use a version before 3.7", involves)
    elif version < (least := cluster.kubernetes.min_external_etcd_version):
        message = f"kubeadm {cluster.kubernetes_version} makes no control plane for {etcd}"
        yield SpecFinding(path, message, f"use {format_etcd_version(least)}-0 or later", blocks_only_new_clusters=True)
    elif version < _RECOMMENDED:
        yield SpecFinding(path, f"{etcd} has known data problems", f"better {recommended} or later", is_warning=True)


def repository_not_the_image(cluster: Cluster) -> Iterator[SpecFinding]:
    """kubeadm appends ``/etcd`` to the repository."""
    repository = cluster.etcd.image_repository
    if repository is not None and repository.rpartition("/")[2] == "etcd" and "/" in repository:
        hint = f"if that is not meant, write {repository.rpartition('/')[0]}"
        yield SpecFinding(("etcd", "imageRepository"), f"the image will be {repository}/etcd", hint, is_warning=True)


def flags_free(cluster: Cluster) -> Iterator[SpecFinding]:
    """What bundlegen derives from the rest of the specification is not set by extraArgs.

    ``client-cert-allowed-hostname`` and ``enable-grpc-gateway=false`` end the JSON gateway, even if server.crt has that
    name.
    """
    below = f"{cluster.etcd.data_dir.rstrip('/')}/"
    for name, value in cluster.etcd.extra_args.items():
        path: FieldPath = ("etcd", "extraArgs", name)
        if why := _managed(name):
            yield SpecFinding(path, f"cannot be set: {why}", "remove it")
        elif name == "enable-grpc-gateway" and value not in _TRUE:
            yield SpecFinding(path, f"cannot be {escape_for_message(value)}: {_GATEWAY}", "remove it")
        elif name == "wal-dir" and not (value.rstrip("/").startswith(below) and layout.is_safe_path(value.rstrip("/"))):
            message = "is no plain folder below dataDir, so the log would be lost with each container or lie elsewhere"
            hint = f"such as {cluster.etcd.data_dir}/wal: only {cluster.etcd.data_dir} is mounted"
            yield SpecFinding(path, message, hint, (("etcd", "dataDir"),))
        elif name == "unsafe-no-fsync" and value != "false":
            message = "a power cut can then destroy the data"
            yield SpecFinding(path, message, "remove it unless this is a test", is_warning=True)


def flags_known(cluster: Cluster) -> Iterator[SpecFinding]:
    """This etcd has each of the flags, and takes its value. If the image's tag does not say which etcd it is, the one
    that kubeadm expects counts, and only warns."""
    version, certain, etcd = _etcd(cluster)
    if version < (3, etcd_flags.FIRST_MINOR, 0):
        return  # image_fits refuses it
    for name, value in cluster.etcd.extra_args.items():
        path: FieldPath = ("etcd", "extraArgs", name)
        flag = FLAGS.get(name)
        if _managed(name):
            continue
        if flag is None or not flag.is_supported_by(version):
            yield SpecFinding(path, *_unknown(name, flag, version, etcd), depends_on=_INVOLVED, is_warning=not certain)
        elif flag.kind == "ignored":
            yield SpecFinding(path, f"does nothing in {etcd}", "remove it", depends_on=_INVOLVED, is_warning=True)
        elif wanted := etcd_flags.describe_expected_format(flag.kind, value):
            yield SpecFinding(path, f"{quote_for_message(value)} is not what etcd takes here", f"write {wanted}")
        elif wanted := etcd_flags.describe_expected_choices(name, value, version):
            message = f"{quote_for_message(value)} is not what etcd takes here"
            yield SpecFinding(
                path,
                message,
                f"write {wanted}",
                depends_on=_INVOLVED,
                is_warning=not certain,
                blocks_only_new_clusters=True,
            )
        elif name.startswith("experimental-") and version[1] == _LAST_WITH_EXPERIMENTAL:
            yield SpecFinding(
                path, "--experimental flags end with etcd 3.7", _instead(name, version), _INVOLVED, is_warning=True
            )


def gates_known(cluster: Cluster) -> Iterator[SpecFinding]:
    """What ``feature-gates`` names exists, and no experimental flag says it too: etcd 3.6 refuses both at once."""
    version, certain, etcd = _etcd(cluster)
    args, own = cluster.etcd.extra_args, cluster.kubernetes.consistency_flags(cluster.etcd_tag)
    path: FieldPath = ("etcd", "extraArgs", "feature-gates")
    if version < (3, min(FEATURE_GATES_BY_MINOR), 0):
        return
    gates = args.get("feature-gates", own.get("feature-gates", ""))
    if "feature-gates" in args:
        for gate, wrong, hint in _wrong_gates(gates, FEATURE_GATES_BY_MINOR[version[1]], etcd):
            yield SpecFinding(
                path, f"{wrong}: {quote_for_message(gate)}", hint, depends_on=_INVOLVED, is_warning=not certain
            )
        if "feature-gates" in own and _CORRUPT_CHECK not in gates:
            theirs = own["feature-gates"]
            yield SpecFinding(
                path, f"replaces kubeadm's own {theirs}", f"add {theirs} to it", _INVOLVED, is_warning=True
            )
    whose = "feature-gates" if "feature-gates" in args else "kubeadm's own feature-gates"
    for name in {**own, **args}:
        gate = etcd_flags.get_replacement_gate(name)
        if not (gate and gate in gates and name in etcd_flags.known_flags(version)):
            continue
        if name in args:
            message = f"{etcd} does not start with this beside {whose}, which has {gate}"
            yield SpecFinding(("etcd", "extraArgs", name), message, "remove it", _INVOLVED, is_warning=not certain)
        else:
            message = f"{etcd} does not start with {gate} beside kubeadm's own {name}"
            yield SpecFinding(path, message, f"leave {gate} out", _INVOLVED, is_warning=not certain)


def _managed(name: str) -> str:
    """Why the flag is not the user's; empty if it is."""
    if name.startswith("discovery"):
        return _BOOTSTRAP
    return _MANAGED.get(_FOLDED.get(name.replace("-", "").removeprefix("experimental"), ""), "")


def _etcd(cluster: Cluster) -> tuple[EtcdVersion, bool, str]:
    """The etcd that will run, whether that is certain, and its name in messages."""
    default = kubernetes.parse_etcd_version(cluster.kubernetes.etcd_tag) or (3, 5, 0)
    if cluster.etcd.image_tag is None:
        return default, True, f"etcd {format_etcd_version(default)} of kubeadm {cluster.kubernetes_version}"
    version = kubernetes.parse_etcd_version(cluster.etcd.image_tag)
    if version is None:
        return (
            default,
            False,
            f"etcd {format_etcd_version(default)}, which kubeadm {cluster.kubernetes_version} expects,",
        )
    if version[:2] > (3, etcd_flags.LAST_MINOR):
        newest = (3, etcd_flags.LAST_MINOR, 999)
        return newest, False, f"etcd 3.{etcd_flags.LAST_MINOR}, the newest that bundlegen knows,"
    return version, True, f"etcd {format_etcd_version(version)}"


def _unknown(name: str, flag: EtcdFlag | None, version: EtcdVersion, etcd: str) -> tuple[str, str]:
    """What is wrong with a flag that this etcd does not know, and what to write."""
    if flag is None:
        free = sorted(each for each in etcd_flags.known_flags(version) if not _managed(each))
        near = find_closest_match(name, free) or find_closest_match(name.removeprefix("experimental-"), free)
        gate = etcd_flags.get_replacement_gate(name) if version[1] in FEATURE_GATES_BY_MINOR else ""
        if gate:
            return f"{etcd} has no such flag", _by_gate(gate)
        return f"{etcd} has no such flag", f"did you mean {near}?" if near else "its documentation lists them"
    if flag.last_minor < version[1]:
        return f"{etcd} no longer has this flag, 3.{flag.last_minor} was the last", _instead(name, version)
    came = next(((minor, patch) for minor, patch in flag.since if minor >= version[1]), flag.since[-1])
    first = f"3.{came[0]}.{came[1]}" if came[1] else f"3.{came[0]}"
    other = etcd_flags.find_renamed_flag(name, version)
    hint = f"write {other}" if other else f"remove it, or use etcd {first} or later"
    return f"{etcd} does not have this flag yet: it comes with {first}", hint


def _instead(name: str, version: EtcdVersion) -> str:
    """What to write for a flag that has ended, or is about to."""
    if gate := etcd_flags.get_replacement_gate(name):
        return _by_gate(gate)
    other = etcd_flags.find_renamed_flag(name, version)
    return f"write {other}" if other else 'write log-level: "debug"' if name == "debug" else "remove it"


def _by_gate(gate: str) -> str:
    if gate == _CORRUPT_CHECK:
        return f"remove it: kubeadm sets the feature gate {gate}=true"
    return f'write feature-gates: "{_CORRUPT_CHECK}=true,{gate}=true"'


def _wrong_gates(text: str, known: frozenset[str], etcd: str) -> Iterator[tuple[str, str, str]]:
    """Each part of ``text`` that etcd would not start with, what is wrong, and what to do."""
    for part in filter(None, text.split(",")):
        gate, equals, value = (piece.strip() for piece in part.partition("="))
        if gate not in known:
            yield gate, f"{etcd} has no such feature gate", did_you_mean(gate, sorted(known), "remove it")
        elif not equals or etcd_flags.describe_expected_format("bool", value):
            yield part, "this gate is neither true nor false", f"write {gate}=true"


RULES: Final[tuple[Rule, ...]] = (image_fits, repository_not_the_image, flags_free, flags_known, gates_known)
