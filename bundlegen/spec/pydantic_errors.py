"""Translation of pydantic's validation errors into findings with a message and a hint."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, get_args

from pydantic import BaseModel

from bundlegen.addresses import escape_for_message, quote_for_message
from bundlegen.spec.finding import FieldPath, SpecFinding, find_closest_match, format_field_path
from bundlegen.spec.model import Cluster
from bundlegen.spec.sections import field_names_by_alias

_SYNONYMS: Final = {
    "address": ("ip", "advertiseaddress"),
    "name": ("hostname", "clustername"),
    "extraSANs": ("sans", "certsans", "servercertsans", "peercertsans"),
    "kubernetesVersion": ("version", "k8sversion"),
    "hosts": ("nodes", "members", "machines"),
    "certificate": ("cert", "crt"),
    "binaries": ("downloads", "packages"),
    "encryptionAlgorithm": ("algorithm",),
    "certificateValidityPeriod": ("validity",),
    "containerRuntimeEndpoint": ("crisocket",),
    "initialClusterToken": ("token",),
    "imageTag": ("tag",),
    "imageRepository": ("repository",),
}
"""Names that other tools use for each field, in lowercase and without dashes or underscores."""
_EXAMPLES: Final = {
    "name": "infra0",
    "kubernetesVersion": "v1.35.9",
    "address": "10.0.0.6",
    "certificate": "ca.crt",
    "key": "ca.key",
    "signer": "ops@example.net",
}
_TYPE_NAMES: Final = {
    type(None): "null",
    bool: "a boolean",
    str: "a string",
    int: "a number",
    float: "a number",
    list: "a list",
    tuple: "a list",
}
_HOSTS_HINT: Final = "add one list item per host, like this: - {name: infra0, address: 10.0.0.6}"


def translate_pydantic_error(error: Mapping[str, Any], raw_scalars: Mapping[FieldPath, str]) -> SpecFinding:
    """Convert a pydantic error to a finding.

    Args:
        error: An item of ``ValidationError.errors()``.
        raw_scalars: The source text of each unquoted YAML scalar.
    """
    path: FieldPath = tuple(part for part in error["loc"] if part != "[key]")
    if error["type"] == "extra_forbidden":
        return _diagnose_unknown_field(path)
    message, hint = _describe_error(
        error["type"], path, error["input"], error.get("ctx", {}), raw_scalars.get(path, "")
    )
    return SpecFinding(path, message, hint, is_missing_field=error["type"] == "missing")


def _describe_error(
    error_type: str, path: FieldPath, value: Any, context: Mapping[str, Any], raw_text: str
) -> tuple[str, str]:
    """Return the message and hint for a pydantic error. ``raw_text`` is the value's YAML source, if it is unquoted."""
    field = str(path[-1]) if path else ""
    match error_type:
        case "rejected":
            return str(context["message"]), str(context["hint"])
        case "missing":
            example = "prod-etcd" if path == ("name",) else _EXAMPLES.get(field, "")
            return "is missing", _HOSTS_HINT if path == ("hosts",) else f"add {field}: {example}"
        case "string_type":
            return _describe_string_error(path, value, raw_text)
        case "int_type":
            return _describe_integer_error(value, raw_text)
        case "greater_than_equal" | "less_than_equal" if path[0] == "ports":
            return f"{escape_for_message(str(value), 24)} is not a valid port number", "use a port from 1 to 65535"
        case "greater_than_equal":
            return f"{value} is too small", f"use {context['ge']} or more"
        case "less_than_equal":
            return f"{value} is too large", f"use {context['le']} or less"
        case "duration_type":
            is_number = isinstance(value, int) and not isinstance(value, bool) and 0 <= value < 10**9
            hint = f"add a unit: {value}s, {value}m or {value}h" if is_number else "examples: 8760h, 5m"
            return f"must be a duration, not {_describe_type(value)}", hint
        case "literal_error":
            return _describe_choice_error(path, value, raw_text)
        case "too_short":
            return "is empty", _HOSTS_HINT if path == ("hosts",) else "add an item"
        case "too_long":
            length, limit = context["actual_length"], context["max_length"]
            return f"has {length} items; the limit is {limit}", "shorten the list"
        case "tuple_type":
            return _describe_list_error(path, value, raw_text)
        case "dict_type" | "model_type":
            return _describe_mapping_error(path, value)
        case _:
            return f"is invalid: {error_type.replace('_', ' ')}", "see: bundlegen help fields"


def _describe_type(value: Any) -> str:
    """Return the YAML type of a value for use in a message, such as "a list"."""
    return _TYPE_NAMES.get(type(value), "a mapping")


def _describe_string_error(path: FieldPath, value: Any, raw_text: str) -> tuple[str, str]:
    """Return the message and hint for a value that must be a string."""
    if isinstance(value, dict | list):
        return f"must be a string, not {_describe_type(value)}", "specify a single value"
    if value is None:
        if path[:2] == ("etcd", "extraArgs"):
            return "has no value", 'add a value, or "" for an empty string'
        return "has no value", "add a value or remove the line"
    text = raw_text or str(value).lower()
    if path[-1] == "address":
        return f"{text} is {_describe_type(value)}, not an IP address", "examples: 10.0.0.6, fd00::6"
    if path == ("kubernetesVersion",):
        number = text.lstrip("v")
        example = f"v{number}.0" if number.count(".") == 1 else "v1.35.9"
        return f"YAML reads {text} as a number, not as a version", f"use a full version such as {example}"
    return f"must be a string, but YAML reads {text} as {_describe_type(value)}", f'quote it: "{text}"'


def _describe_integer_error(value: Any, raw_text: str) -> tuple[str, str]:
    """Return the message and hint for a value that must be an integer."""
    return f"must be an integer, not {raw_text or _describe_type(value)}", "use only digits, without leading zeros"


def _describe_choice_error(path: FieldPath, value: Any, raw_text: str) -> tuple[str, str]:
    """Return the message and hint for a value that is not one of the field's choices."""
    model = _get_section_model(path[:-1])
    info = model.model_fields[field_names_by_alias(model)[str(path[-1])]]
    # An optional field is a union of a Literal and None.
    arguments = [argument for argument in get_args(info.annotation) if argument is not type(None)]
    choices = [str(choice) for argument in arguments for choice in get_args(argument) or (argument,)]
    suggestion = find_closest_match(value, choices) if isinstance(value, str) else ""
    text = quote_for_message(value) if isinstance(value, str) else raw_text or _describe_type(value)
    fallback = "correct it, or remove the line" if info.default is None else f"default: {info.default}"
    hint = f"did you mean {suggestion}?" if suggestion else fallback
    return f"{text} is not one of {', '.join(choices)}", hint


def _describe_list_error(path: FieldPath, value: Any, raw_text: str) -> tuple[str, str]:
    """Return the message and hint for a value that must be a list."""
    if path == ("hosts",):
        return f"must be a list of hosts, not {_describe_type(value)}", _HOSTS_HINT
    if isinstance(value, str):
        text = raw_text or value
        return "must be a list, not a string", f"use [{text if text.isprintable() else ascii(text)}]"[:100]
    return f"must be a list, not {_describe_type(value)}", "put each item on its own line, starting with '- '"


def _describe_mapping_error(path: FieldPath, value: Any) -> tuple[str, str]:
    """Return the message and hint for a value that must be a mapping."""
    if path[:1] == ("hosts",):
        return f"must be a mapping with a name and an address, not {_describe_type(value)}", _HOSTS_HINT
    if path == ("etcd", "extraArgs"):
        hint = 'write flags without leading dashes, as in snapshot-count: "20000"'
    elif path == ("kubelet", "extraConfig"):
        hint = "specify KubeletConfiguration fields, such as maxPods: 20"
    else:
        hint = f"valid fields: {', '.join(field_names_by_alias(_get_section_model(path)))}"
    return f"must be a mapping, not {_describe_type(value)}", hint


def _walk_sections(
    model: type[BaseModel], path: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], type[BaseModel]]]:
    """Yield ``(path, model)`` for ``model`` and for every section nested in it."""
    yield path, model
    for name, field in field_names_by_alias(model).items():
        annotation = model.model_fields[field].annotation
        for candidate in (annotation, *get_args(annotation)):
            if isinstance(candidate, type) and issubclass(candidate, BaseModel):
                yield from _walk_sections(candidate, (*path, name))


_SECTIONS: Final = dict(_walk_sections(Cluster))


def _get_section_model(path: FieldPath) -> type[BaseModel]:
    """Return the model of the section at ``path``, ignoring list indexes."""
    return _SECTIONS[tuple(part for part in path if isinstance(part, str))]


def _diagnose_unknown_field(path: FieldPath) -> SpecFinding:
    """Report an unknown field, with a hint if it is a misspelling, a synonym, or a field of another section."""
    name = str(path[-1])
    valid_names = field_names_by_alias(_get_section_model(path[:-1]))
    normalized = name.lower().replace("_", "").replace("-", "")
    synonym_of = next((field for field, synonyms in _SYNONYMS.items() if normalized in synonyms), "")
    suggestion = find_closest_match(name, valid_names) or synonym_of
    if suggestion in valid_names:
        return SpecFinding(path, "unknown field", f"did you mean {suggestion}?", intended_field=suggestion)
    name = suggestion or name
    for section, model in _SECTIONS.items():
        if name in field_names_by_alias(model):
            location = "in each host" if section == ("hosts",) else f"under {format_field_path(section)}"
            return SpecFinding(path, "unknown field", f"{name} belongs {location if section else 'at the top level'}")
    return SpecFinding(path, "unknown field", f"valid fields: {', '.join(valid_names)}")
