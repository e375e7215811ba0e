"""pydantic's errors in the words of the specification: what is wrong, and what to write instead."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, get_args

from pydantic import BaseModel

from bundlegen.addresses import escape_for_message, quote_for_message
from bundlegen.spec.confusables import diagnose_yaml_typo
from bundlegen.spec.finding import FieldPath, SpecFinding, find_closest_match, format_field_path
from bundlegen.spec.model import Cluster
from bundlegen.spec.sections import field_names_by_alias

_ALSO_CALLED: Final = {
    "address": ("ip", "advertiseaddress"),
    "name": ("hostname", "clustername"),
    "extraSANs": ("sans", "certsans", "servercertsans", "peercertsans"),
    "kubernetesVersion": ("version", "k8sversion"),
    "hosts": ("nodes", "members", "machines"),
    "certificate": ("cert", "crt"),
    "encryptionAlgorithm": ("algorithm",),
    "certificateValidityPeriod": ("validity",),
    "containerRuntimeEndpoint": ("crisocket",),
    "initialClusterToken": ("token",),
    "imageTag": ("tag",),
    "imageRepository": ("repository",),
}
"""What people call a field who know it from elsewhere, without capitals and dashes."""
_EXAMPLES: Final = {
    "name": "infra0",
    "kubernetesVersion": "v1.31.4",
    "address": "10.0.0.6",
    "certificate": "ca.crt",
    "key": "ca.key",
    "signer": "ops@example.net",
}
_KINDS: Final = {
    type(None): "nothing",
    bool: "a truth value",
    str: "text",
    int: "a number",
    float: "a number",
    list: "a list",
    tuple: "a list",
}
_HOSTS_HINT: Final = "a list item per host: - {name: infra0, address: 10.0.0.6}"


def translate_pydantic_error(error: Mapping[str, Any], written: Mapping[FieldPath, str]) -> SpecFinding:
    """The finding that one of ``ValidationError.errors()`` amounts to; ``written`` holds scalars as in the file."""
    path: FieldPath = tuple(part for part in error["loc"] if part != "[key]")
    message, hint = _words(error["type"], path, error["input"], error.get("ctx", {}), written.get(path, ""))
    return SpecFinding(path, message, hint)


def _words(kind: str, path: FieldPath, value: Any, context: Mapping[str, Any], written: str) -> tuple[str, str]:
    field = str(path[-1]) if path else ""
    match kind:
        case "rejected":
            return str(context["message"]), str(context["hint"])
        case "missing":
            example = "prod-etcd" if path == ("name",) else _EXAMPLES.get(field, "")
            return "is missing", _HOSTS_HINT if path == ("hosts",) else f"add {field}: {example}"
        case "extra_forbidden":
            return "unknown field", _where_it_belongs(path)
        case "string_type":
            return _not_text(path, value, written)
        case "int_type":
            return _not_a_whole_number(value, written)
        case "greater_than_equal" | "less_than_equal" if path[0] == "ports":
            return f"{escape_for_message(str(value), 24)} is not a port number", "ports are 1 to 65535"
        case "greater_than_equal":
            return f"{value} is too small", f"write {context['ge']} or more"
        case "less_than_equal":
            return f"{value} is too large", f"write {context['le']} or less"
        case "duration_type":
            is_number = isinstance(value, int) and not isinstance(value, bool) and 0 <= value < 10**9
            hint = f"write {value}s, {value}m or {value}h" if is_number else "write it like 8760h or 5m"
            return f"must be a duration, not {_kind(value)}", hint
        case "literal_error":
            return _not_a_choice(path, value, written)
        case "too_short":
            return "is empty", _HOSTS_HINT if path == ("hosts",) else "add an item"
        case "too_long":
            length, most = context["actual_length"], context["max_length"]
            return f"has {length} items, at most {most} are possible", "shorten the list"
        case "tuple_type":
            return _not_a_list(path, value, written)
        case "dict_type" | "model_type":
            return _not_a_mapping(path, value)
        case _:
            return f"is not usable: {kind.replace('_', ' ')}", "see docs/specification.md"


def _kind(value: Any) -> str:
    """What ``value`` is, in the user's words."""
    return _KINDS.get(type(value), "a mapping")


def _not_text(path: FieldPath, value: Any, written: str) -> tuple[str, str]:
    if isinstance(value, dict | list):
        return f"must be text, not {_kind(value)}", "write one value"
    if value is None:
        may_be_empty = path[:2] == ("etcd", "extraArgs")
        return (
            "has no value",
            'write the text, or "" for an empty one' if may_be_empty else "write one, or remove the line",
        )
    shown = written or str(value).lower()
    if path[-1] == "address":
        return f"{shown} is {_kind(value)}, an IP address is wanted", "write it like 10.0.0.6 or fd00::6"
    if path == ("kubernetesVersion",):
        number = shown.lstrip("v")
        whole = f"v{number}.0" if number.count(".") == 1 else "v1.31.4"
        return f"{shown} is a number to YAML, a version has three", f"write all three, such as {whole}"
    return f"must be text, but to YAML {shown} is {_kind(value)}", f'quote it: "{shown}"'


def _not_a_whole_number(value: Any, written: str) -> tuple[str, str]:
    if isinstance(value, str) and value.isascii() and value.isdigit():
        return "must be a number, not text", f"write {value[:24]} without quotes"
    return f"must be a whole number, not {written or _kind(value)}", "write digits alone"


def _not_a_choice(path: FieldPath, value: Any, written: str) -> tuple[str, str]:
    model = _model_at(path[:-1])
    info = model.model_fields[field_names_by_alias(model)[str(path[-1])]]
    choices = [str(choice) for choice in get_args(info.annotation)]
    near = find_closest_match(value, choices) if isinstance(value, str) else ""
    shown = quote_for_message(value) if isinstance(value, str) else written or _kind(value)
    hint = f"did you mean {near}?" if near else f"default: {info.default}"
    return f"{shown} is not one of {', '.join(choices)}", hint


def _not_a_list(path: FieldPath, value: Any, written: str) -> tuple[str, str]:
    if path == ("hosts",):
        return f"must be a list of hosts, not {_kind(value)}", _HOSTS_HINT
    if isinstance(value, str):
        shown = written or value
        return "must be a list, not text", f"write [{shown if shown.isprintable() else ascii(shown)}]"[:100]
    return f"must be a list, not {_kind(value)}", "write each item on a line of its own, after '- '"


def _not_a_mapping(path: FieldPath, value: Any) -> tuple[str, str]:
    if isinstance(value, str) and (found := diagnose_yaml_typo(value, 1)):
        return found[0].message, found[0].hint
    if path[:1] == ("hosts",):
        return f"must have a name and an address, but is {_kind(value)}", _HOSTS_HINT
    if path == ("etcd", "extraArgs"):
        hint = 'write flags as a mapping, without dashes: snapshot-count: "20000"'
    elif path == ("kubelet", "extraConfig"):
        hint = "write fields of KubeletConfiguration, such as maxPods: 20"
    else:
        hint = f"its fields are {', '.join(field_names_by_alias(_model_at(path)))}"
    return f"must be a mapping, not {_kind(value)}", hint


def _sections(model: type[BaseModel], path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], type[BaseModel]]]:
    """The section at ``path``, of which ``model`` is, and all that are in it."""
    yield path, model
    for name, field in field_names_by_alias(model).items():
        annotation = model.model_fields[field].annotation
        for kind in (annotation, *get_args(annotation)):
            if isinstance(kind, type) and issubclass(kind, BaseModel):
                yield from _sections(kind, (*path, name))


_SECTIONS: Final = dict(_sections(Cluster))


def _model_at(path: FieldPath) -> type[BaseModel]:
    return _SECTIONS[tuple(part for part in path if isinstance(part, str))]


def _where_it_belongs(path: FieldPath) -> str:
    """A hint for the unknown field at ``path``: a misspelling, a synonym, or a field of another section."""
    word = str(path[-1])
    here = field_names_by_alias(_model_at(path[:-1]))
    plain = word.lower().replace("_", "").replace("-", "")
    near = find_closest_match(word, here) or next(
        (name for name, others in _ALSO_CALLED.items() if plain in others), ""
    )
    if near in here:
        return f"did you mean {near}?"
    found = near or word
    for section, model in _SECTIONS.items():
        if found in field_names_by_alias(model):
            place = "in each host" if section == ("hosts",) else f"under {format_field_path(section)}"
            return f"{found} belongs {place if section else 'at the top level'}"
    return f"known here: {', '.join(here)}"
