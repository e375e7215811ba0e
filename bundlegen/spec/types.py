"""The kinds of value a specification is made of: each checks one field on its own and knows its JSON Schema.

Every text that later reaches a shell, a systemd unit, a URL, YAML or bundle.conf is limited here to
characters that mean nothing special there, so that nothing further on has to quote.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from datetime import timedelta
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BeforeValidator, PlainSerializer, WithJsonSchema
from pydantic_core import PydanticCustomError

from bundlegen import addresses, durations
from bundlegen.addresses import (
    MAX_DNS_NAME_LENGTH,
    MAX_NAME_LENGTH,
    InvalidValueError,
    escape_for_message,
    invalid_value_error,
    quote_for_message,
    validate_dns_name,
)
from bundlegen.kubernetes import RELEASES_BY_MINOR, SUPPORTED_VERSION_RANGE
from bundlegen.spec import signers, systemd_calendar

_PATH: Final = "/[A-Za-z0-9._+@/-]*"
_MACHINE_ID: Final = "[0-9a-f]{32}"
_TAG: Final = "[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"
_CLUSTER_ID: Final = "[A-Za-z0-9][A-Za-z0-9._-]{0,127}"
_FLAG: Final = "[a-z][a-z0-9]*(-[a-z0-9]+)*"
_LABEL: Final = "[a-z0-9]([a-z0-9-]*[a-z0-9])?"
_REGISTRY: Final = "[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?(:[0-9]{1,5})?"
_REPOSITORY: Final = rf"{_REGISTRY}(/[a-z0-9]+((\.|_{{1,2}}|-+)[a-z0-9]+)*)*"
_VERSION: Final = r"v?([0-9]{1,3})\.([0-9]{1,3})\.([0-9]{1,3})"
_FINGERPRINT_COMMAND: Final = "openssl x509 -in ca.crt -noout -fingerprint -sha256"
_SOCKET: Final = "unix:///run/containerd/containerd.sock"
_SOCKET_PATH_MAX: Final = 107
NO_HOST: Final = "none"
"""``pki.caKeyHost: none`` keeps the CA's key off every host."""
_RESERVED_HOST_NAMES: Final = {"localhost": "it stands for every host", NO_HOST: "caKeyHost uses it to mean no host"}


def _is(pattern: str, text: str) -> re.Match[str] | None:
    return re.fullmatch(pattern, text, re.ASCII)


def _checked(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """``function``, whose errors pydantic collects; :mod:`bundlegen.spec.pydantic_errors` reads message and hint back."""

    def check(value: Any) -> Any:
        try:
            return function(value)
        except InvalidValueError as error:
            details = {"message": error.message, "hint": error.hint}
            raise PydanticCustomError("rejected", "{message}", details) from error

    return check


def kubernetes_version(text: str) -> str:
    """``text`` as ``v1.31.4``. Raises RejectedError for anything but a release that is known."""
    match = _is(_VERSION, text)
    if match is None or any(part != str(int(part)) for part in match.groups()):
        if short := _is(r"v?1\.([0-9]{1,3})", text):
            raise invalid_value_error(text, "has no patch version", f"write all three numbers, such as v1.{short[1]}.0")
        if release := re.fullmatch(r"(v?[0-9]+\.[0-9]+\.[0-9]+)[-+].*", text, re.ASCII | re.DOTALL):
            raise invalid_value_error(
                text, "is not a release", f"pre-releases and builds are not supported: {release[1]}?"
            )
        raise invalid_value_error(text, "is not a Kubernetes version", "write it like v1.31.4")
    if match[1] != "1" or int(match[2]) not in RELEASES_BY_MINOR:
        raise invalid_value_error(text, "is not supported", f"bundlegen knows Kubernetes {SUPPORTED_VERSION_RANGE}")
    return f"v{match[1]}.{match[2]}.{match[3]}"


def cluster_name(text: str) -> str:
    """``text`` if it can name a cluster. Raises RejectedError."""
    if "." in text:
        raise invalid_value_error(text, "has a dot", "a cluster name is one label: lower-case letters, digits and '-'")
    validate_dns_name(text, "cluster name", longest=MAX_NAME_LENGTH)
    return text


def host_name(text: str) -> str:
    """``text`` if kubeadm takes it as ``nodeRegistration.name`` and it can be a common name. Raises RejectedError."""
    validate_dns_name(text, "host name", longest=MAX_NAME_LENGTH)
    if text in _RESERVED_HOST_NAMES:
        raise invalid_value_error(text, f"cannot name a host: {_RESERVED_HOST_NAMES[text]}", "choose another name")
    return text


@_checked
def reject_unnamed_host_fields(value: Any) -> None:
    """Refuses ``infra0: 10.0.0.6``, and a row of a table: pydantic then collects an error."""
    name, address = addresses.parse_name_and_address(str(value)) or ("", "")
    if addresses.parse_ip(address) and name.lower() not in ("name", "address", "ip", "advertiseaddress"):
        raise InvalidValueError(
            "lacks the names of its fields", f"write {{name: {escape_for_message(name)}, address: {address}}}"
        )


def _machine_id(text: str) -> str:
    if text == "0" * 32:
        raise InvalidValueError("is all zeros, which no machine has", "take it from the host: cat /etc/machine-id")
    if _is(_MACHINE_ID, text):
        return text
    plain = text.strip().lower().replace("-", "")
    if _is(_MACHINE_ID, plain):
        raise invalid_value_error(text, "is not written as in /etc/machine-id", f"write {plain}")
    raise invalid_value_error(text, "is not a machine-id", "32 digits 0-9 a-f, from the host: cat /etc/machine-id")


def _fingerprint(text: str) -> str:
    """64 hexadecimal digits; openssl writes ``sha256 Fingerprint=``, capitals, and a colon between each two."""
    bare = re.sub("^.*=|:", "", text).lower()
    if _is("[0-9a-f]{64}", bare):
        return bare
    if _is("[0-9a-f]{40}", bare):
        raise invalid_value_error(text, "is a SHA-1 fingerprint", f"SHA-256 is wanted: {_FINGERPRINT_COMMAND}")
    raise invalid_value_error(text, "is not a SHA-256 fingerprint", f"64 digits 0-9 a-f: {_FINGERPRINT_COMMAND}")


def host_path(text: str) -> str:
    """``text`` if it is an absolute, clean path of safe characters. Raises RejectedError."""
    if not text.startswith("/"):
        raise invalid_value_error(text, "is not an absolute path", "start it with /")
    if not _is(_PATH, text):
        bad = next(c for c in text if not _is(_PATH, f"/{c}"))
        hint = "paths on hosts hold only letters, digits and . _ - + @, so that no tool misreads them"
        raise invalid_value_error(text, f"contains {'a space' if bad == ' ' else quote_for_message(bad)}", hint)
    parts = text[1:].split("/")
    if text != "/" and {"", ".", ".."} & {*parts}:
        raise invalid_value_error(text, "is not a clean path", "leave out '.', '..', '//' and a '/' at the end")
    if len(text) > 1024 or max(map(len, parts)) > 255:
        raise InvalidValueError("is too long for a path", "at most 1024 characters, and 255 between two slashes")
    return text


def _file_on_host(text: str) -> str:
    if host_path(text) == "/":
        raise InvalidValueError('"/" is a directory, a file is wanted', "write the whole path of the file")
    return text


def _local_path(text: str) -> str:
    if not text:
        raise InvalidValueError("is empty", "write the path of a file, relative to this specification")
    if "-----BEGIN" in text:
        raise InvalidValueError("holds what is in the file", "write the path of that file")
    if not text.isprintable():
        raise invalid_value_error(text, "contains a control character", "rename the file")
    return text


def _endpoint(text: str) -> str:
    path = text.removeprefix("unix://")
    if path == text and text.startswith("/"):
        raise invalid_value_error(text, "has no scheme", f"write unix://{text}")
    if path == text:
        raise invalid_value_error(text, "is not a unix socket", f"write it like {_SOCKET}")
    if not path.startswith("/"):
        raise invalid_value_error(text, "is not an absolute path", f"three slashes: {_SOCKET}")
    _file_on_host(path)
    if len(path) > _SOCKET_PATH_MAX:
        raise InvalidValueError(f"the socket's path is {len(path)} characters long", f"Linux allows {_SOCKET_PATH_MAX}")
    return text


def validate_image_repository(text: str) -> str:
    """``text`` if images can be in a repository of this name. Raises RejectedError."""
    if "://" in text:
        raise invalid_value_error(text, "is a URL", f"leave out the scheme: {text.partition('://')[2]}")
    if "@" in text:
        raise invalid_value_error(text, "contains a digest", "write the repository alone; the version goes to imageTag")
    if ":" in text.rpartition("/")[2] and "/" in text:
        raise invalid_value_error(text, "contains a tag", "write the repository alone; the tag goes to imageTag")
    if text.endswith("/") and _is(_REPOSITORY, text.rstrip("/")):
        raise invalid_value_error(text, "ends with a slash", f"write {text.rstrip('/')}")
    if len(text) > 255 or not _is(_REPOSITORY, text):
        raise invalid_value_error(text, "is not an image repository", "write it like registry.example.net:5000/mirror")
    return text


def validate_image_tag(text: str) -> str:
    """``text`` if it can be the tag of an image. Raises RejectedError."""
    if "@" in text or text.startswith("sha256:"):
        raise invalid_value_error(text, "contains a digest", "kubeadm takes a tag only, such as 3.5.15-0")
    if ":" in text:
        hint = f"write {quote_for_message(text.rpartition(':')[2])}; the rest goes to imageRepository"
        raise invalid_value_error(text, "is more than a tag", hint)
    if not _is(_TAG, text):
        raise invalid_value_error(text, "is not an image tag", "write it like 3.5.15-0")
    return text


def _token(text: str) -> str:
    if not _is(_CLUSTER_ID, text):
        hint = "1 to 128 letters, digits, '.', '_' and '-', the first a letter or digit"
        raise invalid_value_error(text, "cannot be used as a token", hint)
    return text


def flag_name(text: str) -> str:
    """``text`` if it is shaped like an etcd flag without its dashes. Raises RejectedError."""
    if _is(_FLAG, text) and len(text) <= 100:
        return text
    bare = text.strip().lstrip("-")
    name, equals, value = bare.partition("=")
    if equals and _is(_FLAG, name):
        hint = f'write {name}: "{value}"' if value.isalnum() else f"write {name}: and its value"
        raise invalid_value_error(text, "has a value in its name", hint)
    if bare != text and _is(_FLAG, bare):
        raise invalid_value_error(text, "is written with dashes", f"write {bare}")
    hint = "lower-case words joined by '-', such as quota-backend-bytes"
    raise invalid_value_error(text, "is not the name of an etcd flag", hint)


def flag_value(text: str) -> str:
    """``text`` if it can stand in a manifest as one argument. Raises RejectedError."""
    if not text.isprintable():
        raise invalid_value_error(text, "contains a control character", "write it on one line")
    if "$(" in text:
        raise invalid_value_error(text, "contains $(, which the kubelet would expand", "write the value itself")
    if len(text) > 4096:
        raise InvalidValueError(f"is {len(text)} characters long", "at most 4096 are possible")
    return text


def json_tree(value: Any, depth: int = 0) -> Any:
    """``value`` if JSON can hold it: no dates, no infinities, text keys, printable text. Raises RejectedError."""
    if depth > 20:
        raise InvalidValueError("is nested more than 20 levels deep", "no configuration of Kubernetes is")
    if isinstance(value, dict):
        for key in value:
            if not isinstance(key, str):
                raise InvalidValueError(f"has the key {key!r}, which is not text", "put it in quotes")
        return {json_tree(key, depth): json_tree(item, depth + 1) for key, item in value.items()}
    if isinstance(value, list):
        return [json_tree(item, depth + 1) for item in value]
    if isinstance(value, str) and any(not c.isprintable() and c not in "\n\t" for c in value):
        raise invalid_value_error(value, "contains a control character", "remove it")
    if isinstance(value, float) and not math.isfinite(value):
        raise InvalidValueError(f"{value} is not a number JSON can hold", "write a finite number")
    if isinstance(value, int) and not -(2**63) <= value < 2**63:
        raise InvalidValueError(
            f"{quote_for_message(str(value), 24)} does not fit into 64 bits", "write a smaller number"
        )
    if value is None or isinstance(value, str | int | float | bool):
        return value
    raise InvalidValueError(f"holds a {type(value).__name__}", "only text, numbers, true, false, lists and mappings")


def _duration(value: Any) -> Any:
    if not isinstance(value, str | timedelta):
        raise PydanticCustomError("duration_type", "must be a duration", {})
    return _checked(durations.parse_duration)(value) if isinstance(value, str) else value


def _text(check: Callable[[str], str], pattern: str = "", *examples: str, **schema: Any) -> tuple[Any, Any]:
    """``pattern``, of the whole text, and ``examples`` are for editors; ``check`` decides."""
    if pattern:
        schema["pattern"] = f"^{pattern}$"
    if examples:
        schema["examples"] = list(examples)
    return AfterValidator(_checked(check)), WithJsonSchema({"type": "string", **schema})


_MINORS: Final = "|".join(map(str, RELEASES_BY_MINOR))
KubernetesVersion = Annotated[str, *_text(kubernetes_version, rf"v?1\.({_MINORS})\.[0-9]+", "v1.31.4")]
ClusterName = Annotated[str, *_text(cluster_name, _LABEL, "prod-etcd", maxLength=MAX_NAME_LENGTH)]
HostName = Annotated[
    str, *_text(host_name, rf"{_LABEL}(\.{_LABEL})*", "infra0", "infra0.example.net", maxLength=MAX_NAME_LENGTH)
]
CaKeyHost = Annotated[str, WithJsonSchema({"type": "string", "examples": ["infra0", NO_HOST]})]
MemberAddress = Annotated[
    str, *_text(addresses.canonical_member_address, "[0-9A-Fa-f:.]+", "10.0.0.6", "fd00:0:0:1::6")
]
SubjectAltName = Annotated[
    str,
    *_text(
        addresses.canonical_san,
        r"(\*\.)?[0-9A-Za-z:.-]+",
        "etcd0.example.net",
        "192.168.1.6",
        maxLength=MAX_DNS_NAME_LENGTH,
    ),
]
ApiEndpoint = Annotated[str, *_text(addresses.canonical_endpoint, "", "k8s.example.com:6443")]
MachineID = Annotated[str, *_text(_machine_id, _MACHINE_ID, "0f4e1a5c9be64b0e8a3d3c1f7a2b4c6d")]
HostPath = Annotated[str, *_text(host_path, _PATH)]
HostFile = Annotated[str, *_text(_file_on_host, _PATH.replace("*", "+"))]
LocalPath = Annotated[str, *_text(_local_path, minLength=1)]
RuntimeEndpoint = Annotated[str, *_text(_endpoint, f"unix://{_PATH.replace('*', '+')}")]
ImageRepository = Annotated[str, *_text(validate_image_repository, "", "registry.example.net:5000/mirror")]
ImageTag = Annotated[str, *_text(validate_image_tag, _TAG, "3.5.15-0")]
ClusterToken = Annotated[str, *_text(_token, _CLUSTER_ID, "prod-etcd-2026")]
Fingerprint = Annotated[str, *_text(_fingerprint, "(.*=)?([0-9A-Fa-f]{2}:?){31}[0-9A-Fa-f]{2}", ":".join(["5C"] * 32))]
CalendarExpression = Annotated[
    str, *_text(systemd_calendar.validate_calendar_characters, systemd_calendar.PATTERN, "*-*-* 02:00")
]
SignerName = Annotated[str, *_text(signers.validate_signer_name, signers.SIGNER_PATTERN, "ops@example.net")]
SignerLine = Annotated[str, *_text(signers.validate_signer_line, "", "ops@example.net ssh-ed25519 AAAA...")]
FlagName = Annotated[str, *_text(flag_name, _FLAG)]
FlagValue = Annotated[str, *_text(flag_value)]
JsonTree = Annotated[dict[str, Any], AfterValidator(_checked(json_tree))]
Duration = Annotated[
    timedelta,
    BeforeValidator(_duration),
    PlainSerializer(durations.format_duration, return_type=str),
    WithJsonSchema({"type": "string", "pattern": durations.PATTERN, "examples": ["8760h", "1h30m", "5m"]}),
]
