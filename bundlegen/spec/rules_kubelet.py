"""Validation rules for ``kubelet.extraConfig``."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from bundlegen.addresses import escape_for_message, quote_for_message
from bundlegen.spec import kubelet_versions
from bundlegen.spec.finding import FieldPath, Rule, SpecFinding, did_you_mean, find_closest_match
from bundlegen.spec.kubelet_versions import FEATURE_GATES, FIELDS, NEWEST_LISTED_MINOR, KubeletField

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

_DEDICATED_SETTINGS: Final = {
    "cgroupdriver": "kubelet.cgroupDriver",
    "containerruntimeendpoint": "kubelet.containerRuntimeEndpoint",
}
_RESERVED: Final = {
    "apiversion": "it is derived from kubernetesVersion",
    "kind": "it is always KubeletConfiguration",
    "staticpodpath": "bundlegen and kubeadm put the etcd manifest in a fixed directory",
    "staticpodurl": "anyone who controls that URL could run Pods on the host",
    "staticpodurlheader": "it applies only to staticPodURL, which is not allowed",
    "address": "the kubelet must listen only on loopback because its API is unauthenticated on these hosts",
    "authentication": "the kubelet cannot authenticate requests without an API server",
    "authorization": "the kubelet cannot authorize requests without an API server",
}
_READ_BY_BUNDLEGEN: Final = frozenset(
    {"failSwapOn", "failCgroupV1", "enableServer", "port", "healthzPort", "readOnlyPort"}
)
"""bundlegen itself reads these fields, so no existing cluster can have an invalid value for them."""
_VERSION_FIELDS: Final[tuple[FieldPath, ...]] = (("kubernetesVersion",),)
_FIRST_WITHOUT_RUN_ONCE: Final = 32
_MAPPING: Final = "a mapping"
_REQUIRED_GATES: Final = {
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
"""Field -> the feature gate that it requires, and the first minor version that enables the gate by default."""
_REQUIRED_CGROUP_FIELDS: Final = {"system-reserved": "systemReservedCgroup", "kube-reserved": "kubeReservedCgroup"}


def check_reserved_fields(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report fields that have a dedicated setting, or that etcd or the host's security depends on."""
    for key in cluster.kubelet.extra_config:
        path: FieldPath = ("kubelet", "extraConfig", key)
        if key.lower() in _DEDICATED_SETTINGS:
            yield SpecFinding(path, "cannot be set in extraConfig", f"use {_DEDICATED_SETTINGS[key.lower()]} instead")
        elif key.lower() in _RESERVED:
            yield SpecFinding(path, f"cannot be changed: {_RESERVED[key.lower()]}", "remove it")


def check_field_support(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report fields that the kubelet version does not support, and invalid values."""
    for key, value in cluster.kubelet.extra_config.items():
        if key.lower() not in _DEDICATED_SETTINGS and key.lower() not in _RESERVED:
            for finding in _check_field(key, value, ("kubelet", "extraConfig", key), cluster.minor):
                yield finding._replace(blocks_only_new_clusters=key not in _READ_BY_BUNDLEGEN)


def check_field_combinations(cluster: Cluster) -> Iterator[SpecFinding]:
    """Report fields that conflict with other fields or with the kubelet's defaults."""
    config, minor = cluster.kubelet.extra_config, cluster.minor
    for name, message, hint in _find_conflicts(config, minor):
        path: FieldPath = ("kubelet", "extraConfig", name)
        depends_on = (*_VERSION_FIELDS, ("kubelet", "extraConfig"))
        yield SpecFinding(
            path,
            f"{message}, so kubelet 1.{minor} would not start",
            hint,
            depends_on=depends_on,
            blocks_only_new_clusters=True,
        )


def _find_conflicts(config: Mapping[str, Any], minor: int) -> Iterator[tuple[str, str, str]]:
    """Yield ``(field name, message, hint)`` for each conflict between fields, skipping values of the wrong type."""
    gates = _mapping_or_empty(config.get("featureGates"))
    for name, (gate, enabled_from) in _REQUIRED_GATES.items():
        if config.get(name) and kubelet_versions.get_field(name, minor) and not gates.get(gate, minor >= enabled_from):
            yield name, f"requires the feature gate {gate}", f"add featureGates: {{{gate}: true}}, or remove this field"
    low, high = (config.get(f"imageGC{side}ThresholdPercent") for side in ("Low", "High"))
    effective_low = 80 if low is None else low
    effective_high = 85 if high is None else high
    if type(effective_low) is type(effective_high) is int and effective_low >= effective_high:
        name = "imageGCHighThresholdPercent" if low is None else "imageGCLowThresholdPercent"
        message = f"the low threshold ({effective_low}) is not below the high threshold ({effective_high})"
        yield name, message, "set both imageGCLowThresholdPercent and imageGCHighThresholdPercent"
    periods = _mapping_or_empty(config.get("evictionSoftGracePeriod"))
    if signals := [signal for signal in _mapping_or_empty(config.get("evictionSoft")) if signal not in periods]:
        hint = f"add evictionSoftGracePeriod: {{{signals[0]}: 1m30s}}"
        yield "evictionSoft", f"{signals[0]} has no grace period", hint
    enforced = config.get("enforceNodeAllocatable")
    for target in enforced if isinstance(enforced, list) else ():
        cgroup_field = _REQUIRED_CGROUP_FIELDS.get(str(target).removesuffix("-compressible"))
        if cgroup_field and not config.get(cgroup_field):
            yield (
                "enforceNodeAllocatable",
                f"{target} requires {cgroup_field}",
                f"add {cgroup_field}, or remove {target}",
            )


def _mapping_or_empty(value: Any) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}


def _check_field(name: str, value: Any, path: FieldPath, minor: int) -> Iterator[SpecFinding]:
    """Validate the field with the dotted name ``name``, and everything nested in it."""
    field = kubelet_versions.get_field(name, minor)
    if field is None:
        yield _unknown_field_finding(name, path, minor)
    elif value is None:
        return  # The kubelet treats null as unset.
    elif field.kind in ("list", "texts", "ints"):
        if isinstance(value, list):
            for index, item in enumerate(value):
                yield from _check_item(field, item, (*path, index), minor)
        else:
            yield _invalid_value_finding(path, value, "a list", minor)
    elif field.kind in ("mapping", "gates") or field.kind.startswith("map-of-"):
        if isinstance(value, dict):
            for key, item in value.items():
                yield from _check_item(field, item, (*path, key), minor)
        else:
            yield _invalid_value_finding(path, value, _MAPPING, minor)
    else:
        yield from _check_scalar(field, field.kind, value, path, minor)


def _check_item(field: KubeletField, item: Any, path: FieldPath, minor: int) -> Iterator[SpecFinding]:
    """Validate one list item or mapping value of ``field``."""
    key = str(path[-1])
    match field.kind:
        case "mapping":
            yield from _check_field(f"{field.name}.{key}", item, path, minor)
        case "gates":
            yield from _check_feature_gate(key, item, path, minor)
        case "list" if isinstance(item, dict):
            for nested_key, value in item.items():
                yield from _check_field(f"{field.name}[].{nested_key}", value, (*path, nested_key), minor)
        case "list":
            yield _invalid_value_finding(path, item, _MAPPING, minor)
        case "texts" | "ints":
            yield from _check_scalar(field, field.kind.removesuffix("s"), item, path, minor)
        case _:
            kind = field.kind.removeprefix("map-of-")
            if (choices := field.allowed_values(minor)) and key not in choices:
                hint = did_you_mean(key, choices, f"valid keys: {', '.join(choices)}")
                yield SpecFinding(path, f"unknown key, so kubelet 1.{minor} would not start", hint)
            elif expected := kubelet_versions.describe_expected_value(kind, item):
                yield _invalid_value_finding(path, item, expected, minor, _suggest_quoting_fix(item, kind))


def _check_scalar(field: KubeletField, kind: str, value: Any, path: FieldPath, minor: int) -> Iterator[SpecFinding]:
    """Validate the type, range and allowed values of a scalar."""
    choices = field.allowed_values(minor)
    if expected := kubelet_versions.describe_expected_value(kind, value, field):
        yield _invalid_value_finding(path, value, expected, minor, _suggest_quoting_fix(value, kind, field))
    elif choices and value not in choices and value != "":
        yield _invalid_value_finding(
            path, value, f"one of {', '.join(choices)}", minor, did_you_mean(value, choices, "")
        )
    elif field.name == "runOnce" and value and minor >= _FIRST_WITHOUT_RUN_ONCE:
        yield SpecFinding(path, f"is no longer supported, so kubelet 1.{minor} would not start", "remove it")


def _suggest_quoting_fix(value: Any, kind: str, field: KubeletField | None = None) -> str:
    """Return a hint if adding or removing quotes would make the value valid, otherwise ""."""
    if isinstance(value, str):
        unquoted = {"true": True, "false": False}.get(value, int(value) if value.isdecimal() else None)
        if not kubelet_versions.describe_expected_value(kind, unquoted, field):
            return f"write {value} without quotes"
    elif type(value) in (int, float) and not kubelet_versions.describe_expected_value(kind, str(value), field):
        return f'quote it: "{value}"'
    return ""


def _invalid_value_finding(path: FieldPath, value: Any, expected: str, minor: int, hint: str = "") -> SpecFinding:
    """Return a finding for a value that the kubelet rejects. The default hint suggests ``expected``."""
    text = quote_for_message(value) if isinstance(value, str) else escape_for_message(str(value).lower(), 40)
    message = f"{text} is not a valid value, so kubelet 1.{minor} would not start"
    return SpecFinding(path, message, hint or f"use {expected}")


def _unknown_field_finding(name: str, path: FieldPath, minor: int) -> SpecFinding:
    """Return a finding for a field that this kubelet version would ignore."""
    consequence = f"kubelet 1.{minor} would ignore it"
    if entries := FIELDS.get(name):
        first, last = entries[0].first_minor, entries[-1].last_minor
        availability = f"was added in 1.{first}" if first > minor else f"was removed after 1.{last}"
        return SpecFinding(
            path,
            f"this field {availability}, so {consequence}",
            "remove it",
            depends_on=_VERSION_FIELDS,
            is_warning=True,
        )
    choices = kubelet_versions.list_sibling_fields(name, minor)
    suggestion = find_closest_match(str(path[-1]), choices)
    hint = (
        f"did you mean {suggestion}?" if suggestion else "remove it; see KubeletConfiguration v1beta1 for valid fields"
    )
    if not suggestion and (dotted_name := kubelet_versions.find_field_by_leaf_name(str(path[-1]), minor)):
        hint = f"did you mean {dotted_name}?"
    return SpecFinding(
        path, f"unknown field, so {consequence}", hint, is_warning=minor >= NEWEST_LISTED_MINOR and not suggestion
    )


def _check_feature_gate(name: str, value: Any, path: FieldPath, minor: int) -> Iterator[SpecFinding]:
    """Report a feature gate that is unknown, is not a boolean, or is locked to the opposite value."""
    gate, consequence = FEATURE_GATES.get(name), f"kubelet 1.{minor} would not start"
    if gate is None:
        suggestion = find_closest_match(name, kubelet_versions.list_feature_gates(minor))
        message = f"unknown feature gate, so {consequence}"
        hint = f"did you mean {suggestion}?" if suggestion else "remove it"
        is_uncertain = minor >= NEWEST_LISTED_MINOR and not suggestion
        if is_uncertain:
            message = f"bundlegen does not know this feature gate, which may be new in kubelet 1.{minor}"
            hint = "check the release notes, because the kubelet exits on an unknown gate"
        yield SpecFinding(path, message, hint, depends_on=_VERSION_FIELDS, is_warning=is_uncertain)
    elif not gate.first_minor <= minor <= gate.last_minor:
        availability = (
            f"was added in 1.{gate.first_minor}"
            if gate.first_minor > minor
            else f"was removed after 1.{gate.last_minor}"
        )
        yield SpecFinding(
            path, f"this feature gate {availability}, so {consequence}", "remove it", depends_on=_VERSION_FIELDS
        )
    elif not isinstance(value, bool):
        yield _invalid_value_finding(path, value, "true or false", minor, _suggest_quoting_fix(value, "bool"))
    elif gate.locked_value(minor) is (not value):
        message = f"is locked to {str(not value).lower()}, so {consequence}"
        yield SpecFinding(path, message, "remove it", depends_on=_VERSION_FIELDS)


RULES: Final[tuple[Rule, ...]] = (check_reserved_fields, check_field_support, check_field_combinations)
