"""Rules for what may be merged into the kubelet's configuration."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from bundlegen.addresses import escape_for_message, quote_for_message
from bundlegen.spec import kubelet_versions
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding, did_you_mean, find_closest_match
from bundlegen.spec.kubelet_versions import FEATURE_GATES, FIELDS, NEWEST_LISTED_MINOR, KubeletField

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

_OWN_FIELD: Final = {
    "cgroupdriver": "kubelet.cgroupDriver",
    "containerruntimeendpoint": "kubelet.containerRuntimeEndpoint",
}
_RESERVED: Final = {
    "apiversion": "bundlegen writes it for the Kubernetes version",
    "kind": "it is always KubeletConfiguration",
    "staticpodpath": "etcd runs from the directory bundlegen and kubeadm agree on",
    "staticpodurl": "it would let whoever serves that URL run Pods on the host",
    "staticpodurlheader": "it belongs to staticPodURL, which is not possible either",
    "address": "the kubelet listens on loopback only, because its API asks for no credentials here",
    "authentication": "without an API server the kubelet cannot ask who is calling",
    "authorization": "without an API server the kubelet cannot ask what is allowed",
}
_READ_HERE: Final = frozenset({"failSwapOn", "failCgroupV1", "enableServer", "port", "healthzPort", "readOnlyPort"})
"""Other parts of bundlegen rely on these, so that no store can have a wrong one."""
_VERSION: Final[tuple[FieldPath, ...]] = (("kubernetesVersion",),)
_FIRST_WITHOUT_RUN_ONCE: Final = 32
_MAPPING: Final = "a mapping of names and values"
_NEEDS_GATE: Final = {
    "cpuCFSQuotaPeriod": ("CustomCPUCFSQuotaPeriod", 36),
    "crashLoopBackOff": ("KubeletCrashLoopBackOffMax", 35),
    "enableSystemLogQuery": ("NodeLogQuery", 36),
    "imageMaximumGCAge": ("ImageMaximumGCAge", 30),
    "imagePullCredentialsVerificationPolicy": ("KubeletEnsureSecretPulledImages", 35),
    "memorySwap": ("NodeSwap", 30),
    "preloadedImagesVerificationAllowlist": ("KubeletEnsureSecretPulledImages", 35),
    "seccompDefault": ("SeccompDefault", 25),
    "shutdownGracePeriodByPodPriority": ("GracefulNodeShutdownBasedOnPodPriority", 24),
    "tracing": ("KubeletTracing", 27),
}
"""Fields with which a kubelet starts only while a gate is on, and the first minor in which that is so by itself."""
_NEEDS_GROUP: Final = {"system-reserved": "systemReservedCgroup", "kube-reserved": "kubeReservedCgroup"}


def extra_config_leaves_ours(cluster: Cluster) -> Iterator[SpecFinding]:
    """``extraConfig`` adds to the kubelet's configuration; what etcd and the host's safety rest on stays."""
    for key in cluster.kubelet.extra_config:
        path: FieldPath = ("kubelet", "extraConfig", key)
        if key.lower() in _OWN_FIELD:
            yield SpecFinding(path, "has a field of its own", f"write {_OWN_FIELD[key.lower()]}")
        elif key.lower() in _RESERVED:
            yield SpecFinding(path, f"cannot be changed: {_RESERVED[key.lower()]}", "remove it")


def fields_known(cluster: Cluster) -> Iterator[SpecFinding]:
    """This kubelet has each of the fields, and starts with its value."""
    for key, value in cluster.kubelet.extra_config.items():
        if key.lower() not in _OWN_FIELD and key.lower() not in _RESERVED:
            for found in _judge_field(key, value, ("kubelet", "extraConfig", key), cluster.minor):
                yield found._replace(blocks_only_new_clusters=key not in _READ_HERE)


def fields_fit_together(cluster: Cluster) -> Iterator[SpecFinding]:
    """The kubelet starts with the fields side by side, and with its own values for those that are left out."""
    config, minor = cluster.kubelet.extra_config, cluster.minor
    for name, message, hint in _misfits(config, minor):
        path: FieldPath = ("kubelet", "extraConfig", name)
        involves = (*_VERSION, ("kubelet", "extraConfig"))
        yield SpecFinding(
            path,
            f"{message}: kubelet 1.{minor} would not start",
            hint,
            depends_on=involves,
            blocks_only_new_clusters=True,
        )


def _misfits(config: Mapping[str, Any], minor: int) -> Iterator[tuple[str, str, str]]:
    """Each field that does not fit the others, why, and what to do. Values of wrong types are passed over."""
    gates = _mapping(config.get("featureGates"))
    for name, (gate, by_itself) in _NEEDS_GATE.items():
        if config.get(name) and kubelet_versions.get_field(name, minor) and not gates.get(gate, minor >= by_itself):
            yield name, f"needs the feature gate {gate}", f"add featureGates: {{{gate}: true}}, or remove it"
    low, high = (config.get(f"imageGC{side}ThresholdPercent") for side in ("Low", "High"))
    low_or_own, high_or_own = (own if given is None else given for given, own in ((low, 80), (high, 85)))
    if type(low_or_own) is type(high_or_own) is int and low_or_own >= high_or_own:
        name = "imageGCHighThresholdPercent" if low is None else "imageGCLowThresholdPercent"
        message = f"the lower threshold, {low_or_own}, is not below the upper one, {high_or_own}"
        yield name, message, "set both imageGCLowThresholdPercent and imageGCHighThresholdPercent"
    periods = _mapping(config.get("evictionSoftGracePeriod"))
    if lacking := [signal for signal in _mapping(config.get("evictionSoft")) if signal not in periods]:
        hint = f"add evictionSoftGracePeriod: {{{lacking[0]}: 1m30s}}"
        yield "evictionSoft", f"{lacking[0]} has no grace period", hint
    enforced = config.get("enforceNodeAllocatable")
    for word in enforced if isinstance(enforced, list) else ():
        group = _NEEDS_GROUP.get(str(word).removesuffix("-compressible"))
        if group and not config.get(group):
            yield "enforceNodeAllocatable", f"{word} needs {group}", f"add {group}, or leave {word} out"


def _mapping(value: Any) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}


def _judge_field(name: str, value: Any, path: FieldPath, minor: int) -> Iterator[SpecFinding]:
    """What is wrong with the field ``name``, as the table has it, and with what it holds."""
    field = kubelet_versions.get_field(name, minor)
    if field is None:
        yield _unknown(name, path, minor)
    elif value is None:
        return  # as good as absent to a kubelet too
    elif field.kind in ("list", "texts", "ints"):
        if isinstance(value, list):
            for index, item in enumerate(value):
                yield from _judge_item(field, item, (*path, index), minor)
        else:
            yield _wrong(path, value, "a list", minor)
    elif field.kind in ("mapping", "gates") or field.kind.startswith("map-of-"):
        if isinstance(value, dict):
            for key, item in value.items():
                yield from _judge_item(field, item, (*path, key), minor)
        else:
            yield _wrong(path, value, _MAPPING, minor)
    else:
        yield from _judge_value(field, field.kind, value, path, minor)


def _judge_item(field: KubeletField, item: Any, path: FieldPath, minor: int) -> Iterator[SpecFinding]:
    """What is wrong with one item of a list, or one value of a mapping."""
    key = str(path[-1])
    match field.kind:
        case "mapping":
            yield from _judge_field(f"{field.name}.{key}", item, path, minor)
        case "gates":
            yield from _judge_gate(key, item, path, minor)
        case "list" if isinstance(item, dict):
            for inner, value in item.items():
                yield from _judge_field(f"{field.name}[].{inner}", value, (*path, inner), minor)
        case "list":
            yield _wrong(path, item, _MAPPING, minor)
        case "texts" | "ints":
            yield from _judge_value(field, field.kind.removesuffix("s"), item, path, minor)
        case _:
            kind = field.kind.removeprefix("map-of-")
            if (known := field.allowed_values(minor)) and key not in known:
                hint = did_you_mean(key, known, f"there is {', '.join(known)}")
                yield SpecFinding(path, f"is no name that kubelet 1.{minor} knows here: it would not start", hint)
            elif wanted := kubelet_versions.describe_expected_value(kind, item):
                yield _wrong(path, item, wanted, minor, _quoted_otherwise(item, kind))


def _judge_value(field: KubeletField, kind: str, value: Any, path: FieldPath, minor: int) -> Iterator[SpecFinding]:
    known = field.allowed_values(minor)
    if wanted := kubelet_versions.describe_expected_value(kind, value, field):
        yield _wrong(path, value, wanted, minor, _quoted_otherwise(value, kind, field))
    elif known and value not in known and value != "":
        yield _wrong(path, value, f"one of {', '.join(known)}", minor, did_you_mean(value, known, ""))
    elif field.name == "runOnce" and value and minor >= _FIRST_WITHOUT_RUN_ONCE:
        yield SpecFinding(path, f"kubelet 1.{minor} no longer runs once, and would not start", "remove it")


def _quoted_otherwise(value: Any, kind: str, field: KubeletField | None = None) -> str:
    """What to do where the value would be right with quotes, or without them; empty if it would not."""
    if isinstance(value, str):
        plain = {"true": True, "false": False}.get(value, int(value) if value.isdecimal() else None)
        return "" if kubelet_versions.describe_expected_value(kind, plain, field) else f"write {value} without quotes"
    is_number = type(value) in (int, float)
    return (
        f'quote it: "{value}"'
        if is_number and not kubelet_versions.describe_expected_value(kind, str(value), field)
        else ""
    )


def _wrong(path: FieldPath, value: Any, wanted: str, minor: int, hint: str = "") -> SpecFinding:
    shown = quote_for_message(value) if isinstance(value, str) else escape_for_message(str(value).lower(), 40)
    message = f"{shown} is not what kubelet 1.{minor} takes here: it would not start"
    return SpecFinding(path, message, hint or f"write {wanted}")


def _unknown(name: str, path: FieldPath, minor: int) -> SpecFinding:
    """A field that this kubelet passes over."""
    ignored = f"kubelet 1.{minor} would ignore it"
    if others := FIELDS.get(name):
        first, last = others[0].first_minor, others[-1].last_minor
        when = f"it comes with 1.{first}" if first > minor else f"1.{last} was the last with it"
        return SpecFinding(path, f"{ignored}: {when}", "remove it", depends_on=_VERSION, is_warning=True)
    known = kubelet_versions.list_sibling_fields(name, minor)
    near = find_closest_match(str(path[-1]), known)
    hint = f"did you mean {near}?" if near else "remove it; the fields are those of KubeletConfiguration v1beta1"
    if not near and (elsewhere := kubelet_versions.find_field_by_leaf_name(str(path[-1]), minor)):
        hint = f"did you mean {elsewhere}?"
    return SpecFinding(path, f"unknown field: {ignored}", hint, is_warning=minor >= NEWEST_LISTED_MINOR and not near)


def _judge_gate(name: str, value: Any, path: FieldPath, minor: int) -> Iterator[SpecFinding]:
    """A kubelet starts with no gate that it does not know, or that is locked to the other value."""
    gate, ends = FEATURE_GATES.get(name), f"kubelet 1.{minor} would not start"
    if gate is None:
        near = find_closest_match(name, kubelet_versions.list_feature_gates(minor))
        hint = f"did you mean {near}?" if near else "remove it"
        unsure = minor >= NEWEST_LISTED_MINOR and not near
        yield SpecFinding(path, f"unknown feature gate: {ends}", hint, depends_on=_VERSION, is_warning=unsure)
    elif not gate.first_minor <= minor <= gate.last_minor:
        when = (
            f"this gate comes with 1.{gate.first_minor}"
            if gate.first_minor > minor
            else f"1.{gate.last_minor} was the last with it"
        )
        yield SpecFinding(path, f"{when}: {ends}", "remove it", depends_on=_VERSION)
    elif not isinstance(value, bool):
        yield _wrong(path, value, "true or false", minor, _quoted_otherwise(value, "bool"))
    elif gate.locked_value(minor) is (not value):
        locked = f"is locked to {str(not value).lower()}: {ends}"
        yield SpecFinding(path, locked, "remove it", depends_on=_VERSION)


RULES: Final[tuple[Rule, ...]] = (extra_config_leaves_ours, fields_known, fields_fit_together)
