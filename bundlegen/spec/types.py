"""The field types of the specification, each with its validator and JSON Schema.

Strings that end up in shell scripts, systemd units, URLs, YAML or bundle.conf are restricted here to characters that
have no special meaning in those formats, so later code does not need to quote them.

Each validator returns the valid, normalized value or raises InvalidValueError.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from datetime import timedelta
from typing import Annotated, Any, Final, NamedTuple

from pydantic import AfterValidator, BeforeValidator, PlainSerializer, PlainValidator, WithJsonSchema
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
from bundlegen.kubernetes import MAX_MINOR, OLDEST_MINOR
from bundlegen.layout import BINARY_FIELDS
from bundlegen.spec import signers, systemd_calendar
from bundlegen.system.prose import mark_command

_PATH: Final = "/[A-Za-z0-9._+@/-]*"
_MACHINE_ID: Final = "[0-9a-f]{32}"
_TAG: Final = "[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"
_IDENTIFIER: Final = "[A-Za-z0-9][A-Za-z0-9._-]{0,127}"
_FLAG: Final = "[a-z][a-z0-9]*(-[a-z0-9]+)*"
_LABEL: Final = "[a-z0-9]([a-z0-9-]*[a-z0-9])?"
_REGISTRY: Final = "[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?(:[0-9]{1,5})?"
_REPOSITORY: Final = rf"{_REGISTRY}(/[a-z0-9]+((\.|_{{1,2}}|-+)[a-z0-9]+)*)*"
_VERSION: Final = r"v?([0-9]{1,3})\.([0-9]{1,3})\.([0-9]{1,3})"
_EXECUTABLE: Final = r"[a-z0-9-]+ (v[0-9]\.[0-9]{1,2}\.[0-9]{1,3})? [a-z0-9_]{1,16} [1-9][0-9]{0,9} [0-9a-f]{64}"
_FINGERPRINT_COMMAND: Final = mark_command("openssl x509 -in ca.crt -noout -fingerprint -sha256")
_EXAMPLE_SOCKET: Final = "unix:///run/containerd/containerd.sock"
_SOCKET_PATH_MAX: Final = 107
NO_HOST: Final = "none"
"""The value of ``pki.caKeyHost`` that keeps the CA key off all hosts."""
_RESERVED_HOST_NAMES: Final = {
    "localhost": "it refers to the local machine on every host",
    NO_HOST: "it has a special meaning in pki.caKeyHost",
}


def _fullmatch(pattern: str, text: str) -> re.Match[str] | None:
    return re.fullmatch(pattern, text, re.ASCII)


def _as_pydantic_validator(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wrap a validator so that its InvalidValueError becomes a pydantic error with the same message and hint."""

    def check(value: Any) -> Any:
        try:
            return function(value)
        except InvalidValueError as error:
            details = {"message": error.message, "hint": error.hint}
            raise PydanticCustomError("rejected", "{message}", details) from error

    return check


def _validate_kubernetes_version(text: str) -> str:
    """Validate a Kubernetes release, which may be newer than bundlegen, and return it in the form ``v1.31.4``."""
    match = _fullmatch(_VERSION, text)
    if match is None or any(part != str(int(part)) for part in match.groups()):
        if without_patch := _fullmatch(r"v?1\.([0-9]{1,3})", text):
            raise invalid_value_error(
                text, "has no patch version", f"use a full version such as v1.{without_patch[1]}.0"
            )
        if release := re.fullmatch(r"(v?[0-9]+\.[0-9]+\.[0-9]+)[-+].*", text, re.ASCII | re.DOTALL):
            raise invalid_value_error(
                text, "is a pre-release or has a build suffix", f"use a plain release version such as {release[1]}"
            )
        raise invalid_value_error(text, "is not a valid Kubernetes version", "example: v1.35.9")
    if match[1] != "1" or not OLDEST_MINOR <= int(match[2]) <= MAX_MINOR:
        raise invalid_value_error(text, "is not supported", f"use Kubernetes 1.{OLDEST_MINOR} or a later 1.x release")
    return f"v{match[1]}.{match[2]}.{match[3]}"


def _validate_cluster_name(text: str) -> str:
    """Validate a cluster name, which must be a single DNS label."""
    if "." in text:
        raise invalid_value_error(text, "contains a dot", "use only lowercase letters, digits and '-'")
    validate_dns_name(text, "cluster name", max_length=MAX_NAME_LENGTH)
    return text


def _validate_host_name(text: str) -> str:
    """Validate a host name for use as kubeadm's ``nodeRegistration.name`` and as a certificate's common name."""
    validate_dns_name(text, "host name", max_length=MAX_NAME_LENGTH)
    if text in _RESERVED_HOST_NAMES:
        raise invalid_value_error(
            text, f"cannot be used as a host name: {_RESERVED_HOST_NAMES[text]}", "choose another name"
        )
    return text


@_as_pydantic_validator
def reject_unnamed_host_fields(value: Any) -> None:
    """Raise a pydantic error for a host that is written as ``infra0: 10.0.0.6`` or as a table row."""
    name, address = addresses.parse_name_and_address(str(value)) or ("", "")
    if addresses.parse_ip(address) and name.lower() not in ("name", "address", "ip", "advertiseaddress"):
        raise InvalidValueError(
            "must use the keys 'name' and 'address'", f"use {{name: {escape_for_message(name)}, address: {address}}}"
        )


def _validate_machine_id(text: str) -> str:
    """Validate a machine ID in the format of /etc/machine-id."""
    if text == "0" * 32:
        raise InvalidValueError(
            "is all zeros, which is not a valid machine ID", "on the host, run: " + mark_command("cat /etc/machine-id")
        )
    if _fullmatch(_MACHINE_ID, text):
        return text
    normalized = text.strip().lower().replace("-", "")
    if _fullmatch(_MACHINE_ID, normalized):
        raise invalid_value_error(text, "is not in the format of /etc/machine-id", f"use {normalized}")
    raise invalid_value_error(
        text, "is not a machine ID of 32 hexadecimal digits", "on the host, run: " + mark_command("cat /etc/machine-id")
    )


def _validate_fingerprint(text: str) -> str:
    """Validate a SHA-256 fingerprint, bare or as openssl prints it, and return its 64 lowercase hex digits."""
    bare = re.sub("^.*=|:", "", text).lower()
    if _fullmatch("[0-9a-f]{64}", bare):
        return bare
    if _fullmatch("[0-9a-f]{40}", bare):
        raise invalid_value_error(
            text, "is a SHA-1 fingerprint", f"to get the SHA-256 fingerprint, run: {_FINGERPRINT_COMMAND}"
        )
    raise invalid_value_error(
        text, "is not a SHA-256 fingerprint of 64 hexadecimal digits", f"to get it, run: {_FINGERPRINT_COMMAND}"
    )


def _validate_host_path(text: str) -> str:
    """Validate that a path on the hosts is absolute, normalized and free of unsafe characters."""
    if not text.startswith("/"):
        raise invalid_value_error(text, "is not an absolute path", "use a path that starts with /")
    if not _fullmatch(_PATH, text):
        invalid_character = next(c for c in text if not _fullmatch(_PATH, f"/{c}"))
        hint = "use only letters, digits and . _ - + @ in paths on hosts"
        raise invalid_value_error(
            text, f"contains {'a space' if invalid_character == ' ' else quote_for_message(invalid_character)}", hint
        )
    parts = text[1:].split("/")
    if text != "/" and {"", ".", ".."} & {*parts}:
        raise invalid_value_error(text, "is not a normalized path", "remove '.', '..', '//' and any trailing '/'")
    if len(text) > 1024 or max(map(len, parts)) > 255:
        raise InvalidValueError("is too long for a path", "use at most 1024 characters in total and 255 per component")
    return text


def _validate_host_file(text: str) -> str:
    """Validate the path of a file on the hosts."""
    if _validate_host_path(text) == "/":
        raise InvalidValueError('"/" is a directory, not a file', "specify the full path of the file")
    return text


def _validate_local_path(text: str) -> str:
    """Validate the syntax of a path on the workstation."""
    if not text:
        raise InvalidValueError("is empty", "specify a file path, relative to the specification")
    if "-----BEGIN" in text:
        raise InvalidValueError("contains PEM data instead of a path", "save the data in a file and specify its path")
    if not text.isprintable():
        raise invalid_value_error(text, "contains a control character", "rename the file")
    return text


class Executable(NamedTuple):
    """The identity of a binary that bundles install.

    Attributes:
        name: The file name on the host, such as ``kubelet``.
        version: The version, such as ``v1.34.3``, or "" if the file does not reveal it.
        architecture: The architecture, as ``uname -m`` prints it.
        size: The size in bytes.
        sha256: The checksum of the content.
    """

    name: str
    version: str
    architecture: str
    size: int
    sha256: str

    @property
    def label(self) -> str:
        """The version and the start of the checksum, for messages."""
        return f"{self.version or 'unknown version'} (SHA-256 {self.sha256[:12]})"


def _parse_executables(value: Any) -> tuple[Executable, ...]:
    """Parse the list of binaries in a canonical specification. It is sorted by name and has one architecture."""
    error = InvalidValueError("is not a valid list of binaries", "remove this field; bundlegen fills it in")
    try:
        files = tuple(Executable(**item) for item in value)
    except TypeError:
        raise error from None
    for file in files:
        has_valid_types = tuple(map(type, file)) == (str, str, str, int, str)
        if not has_valid_types or not _fullmatch(_EXECUTABLE, " ".join(map(str, file))):
            raise error
    names = [file.name for file in files]
    if names != sorted(BINARY_FIELDS.keys() & names) or len({file.architecture for file in files}) > 1:
        raise error
    return files


def _dump_executables(files: tuple[Executable, ...]) -> list[dict[str, Any]]:
    return [file._asdict() for file in files]


_RELEASE_VERSION: Final = r"[0-9]{1,3}\.[0-9]{1,3}\.[0-9]{1,3}(-[0-9A-Za-z.]{1,20})?"


def _validate_release_version(text: str) -> str:
    """Return the version of a release of containerd or runc, without a leading ``v``."""
    if not _fullmatch(f"v?{_RELEASE_VERSION}", text):
        raise invalid_value_error(text, "is not the version of a release", "use three numbers, such as 2.2.1")
    return text.removeprefix("v")


def _validate_runtime_endpoint(text: str) -> str:
    """Validate the ``unix://`` URL of a container runtime's socket."""
    path = text.removeprefix("unix://")
    if path == text and text.startswith("/"):
        raise invalid_value_error(text, "has no scheme", f"use unix://{text}")
    if path == text:
        raise invalid_value_error(text, "is not a Unix socket URL", f"example: {_EXAMPLE_SOCKET}")
    if not path.startswith("/"):
        raise invalid_value_error(text, "is not an absolute path", f"use three slashes, as in {_EXAMPLE_SOCKET}")
    _validate_host_file(path)
    if len(path) > _SOCKET_PATH_MAX:
        raise InvalidValueError(
            f"the socket path is {len(path)} characters long", f"Linux allows at most {_SOCKET_PATH_MAX}"
        )
    return text


def validate_image_repository(text: str) -> str:
    """Return ``text`` if it is an image repository without a tag or digest. Otherwise raise InvalidValueError."""
    if "://" in text:
        raise invalid_value_error(text, "is a URL", f"omit the scheme and use {text.partition('://')[2]}")
    if "@" in text:
        raise invalid_value_error(
            text, "contains a digest", "specify only the repository, and set the version in imageTag"
        )
    if ":" in text.rpartition("/")[2] and "/" in text:
        raise invalid_value_error(text, "contains a tag", "specify only the repository, and set the tag in imageTag")
    if text.endswith("/") and _fullmatch(_REPOSITORY, text.rstrip("/")):
        raise invalid_value_error(text, "ends with a slash", f"use {text.rstrip('/')}")
    if len(text) > 255 or not _fullmatch(_REPOSITORY, text):
        raise invalid_value_error(text, "is not a valid image repository", "example: registry.example.net:5000/mirror")
    return text


def validate_image_tag(text: str) -> str:
    """Return ``text`` if it is a valid image tag. Otherwise raise InvalidValueError."""
    if "@" in text or text.startswith("sha256:"):
        raise invalid_value_error(text, "contains a digest", "kubeadm accepts only a tag, such as 3.5.15-0")
    if ":" in text:
        hint = f"use {quote_for_message(text.rpartition(':')[2])}, and set the repository in imageRepository"
        raise invalid_value_error(text, "includes an image name", hint)
    if not _fullmatch(_TAG, text):
        raise invalid_value_error(text, "is not a valid image tag", "example: 3.5.15-0")
    return text


def _validate_cluster_token(text: str) -> str:
    if not _fullmatch(_IDENTIFIER, text):
        hint = "use 1 to 128 letters, digits, '.', '_' and '-', starting with a letter or digit"
        raise invalid_value_error(text, "is not a valid cluster token", hint)
    return text


def _validate_flag_name(text: str) -> str:
    """Validate the syntax of an etcd flag name, which must not have leading dashes."""
    if _fullmatch(_FLAG, text) and len(text) <= 100:
        return text
    bare = text.strip().lstrip("-")
    name, equals, value = bare.partition("=")
    if equals and _fullmatch(_FLAG, name):
        hint = f'use {name}: "{value}"' if value.isalnum() else f"use {name}: VALUE"
        raise invalid_value_error(text, "includes a value in the flag name", hint)
    if bare != text and _fullmatch(_FLAG, bare):
        raise invalid_value_error(text, "has leading dashes", f"use {bare}")
    hint = "use lowercase words joined by '-', such as quota-backend-bytes"
    raise invalid_value_error(text, "is not a valid etcd flag name", hint)


def _validate_flag_value(text: str) -> str:
    """Validate that a flag value can be passed literally as one argument in a Pod manifest."""
    if not text.isprintable():
        raise invalid_value_error(text, "contains a control character", "write the value on one line")
    if "$(" in text:
        raise invalid_value_error(text, "contains $(, which the kubelet would expand", "use a literal value")
    if len(text) > 4096:
        raise InvalidValueError(f"is {len(text)} characters long", "use at most 4096 characters")
    return text


def _validate_json_tree(value: Any, depth: int = 0) -> Any:
    """Validate recursively that a value is JSON data with string keys, finite numbers and printable strings."""
    if depth > 20:
        raise InvalidValueError("is nested more than 20 levels deep", "reduce the nesting")
    if isinstance(value, dict):
        for key in value:
            if not isinstance(key, str):
                raise InvalidValueError(f"has the key {key!r}, which is not a string", "put it in quotes")
        return {_validate_json_tree(key, depth): _validate_json_tree(item, depth + 1) for key, item in value.items()}
    if isinstance(value, list):
        return [_validate_json_tree(item, depth + 1) for item in value]
    if isinstance(value, str) and any(not c.isprintable() and c not in "\n\t" for c in value):
        raise invalid_value_error(value, "contains a control character", "remove it")
    if isinstance(value, float) and not math.isfinite(value):
        raise InvalidValueError(f"{value} cannot be represented in JSON", "use a finite number")
    if isinstance(value, int) and not -(2**63) <= value < 2**63:
        raise InvalidValueError(f"{quote_for_message(str(value), 24)} does not fit in 64 bits", "use a smaller number")
    if value is None or isinstance(value, str | int | float | bool):
        return value
    raise InvalidValueError(
        f"contains a value of type {type(value).__name__}", "use only strings, numbers, booleans, lists and mappings"
    )


def _validate_duration(value: Any) -> Any:
    """Convert a Go duration string to a timedelta. Raise a pydantic error if it is invalid."""
    if not isinstance(value, str | timedelta):
        raise PydanticCustomError("duration_type", "must be a duration", {})
    return _as_pydantic_validator(durations.parse_duration)(value) if isinstance(value, str) else value


def _string_annotations(
    validate: Callable[[str], str], pattern: str = "", *examples: str, **schema: Any
) -> tuple[Any, Any]:
    """Return the ``Annotated`` metadata for a string type: its validator and its JSON Schema.

    ``pattern`` (matched against the whole string), ``examples`` and ``schema`` are only published for editors.
    ``validate`` alone decides which values are accepted.
    """
    if pattern:
        schema["pattern"] = f"^{pattern}$"
    if examples:
        schema["examples"] = list(examples)
    return AfterValidator(_as_pydantic_validator(validate)), WithJsonSchema({"type": "string", **schema})


def _unquote_integer(value: Any) -> Any:
    """Read a quoted decimal number as that number, because templates and converters quote every value."""
    return int(value) if isinstance(value, str) and re.fullmatch("0|[1-9][0-9]{0,18}", value) else value


Integer = Annotated[int, BeforeValidator(_unquote_integer)]
_MINORS: Final = "|".join((*map(str, range(OLDEST_MINOR, 30)), "[3-9][0-9]", "[1-9][0-9]{2}"))
KubernetesVersion = Annotated[
    str, *_string_annotations(_validate_kubernetes_version, rf"v?1\.({_MINORS})\.[0-9]+", "v1.35.9")
]
ClusterName = Annotated[
    str, *_string_annotations(_validate_cluster_name, _LABEL, "prod-etcd", maxLength=MAX_NAME_LENGTH)
]
HostName = Annotated[
    str,
    *_string_annotations(
        _validate_host_name, rf"{_LABEL}(\.{_LABEL})*", "infra0", "infra0.example.net", maxLength=MAX_NAME_LENGTH
    ),
]
CaKeyHost = Annotated[str, WithJsonSchema({"type": "string", "examples": ["infra0", NO_HOST]})]
MemberAddress = Annotated[
    str, *_string_annotations(addresses.canonical_member_address, "[0-9A-Fa-f:.]+", "10.0.0.6", "fd00:0:0:1::6")
]
SubjectAltName = Annotated[
    str,
    *_string_annotations(
        addresses.canonical_san,
        r"(\*\.)?[0-9A-Za-z:.-]+",
        "etcd0.example.net",
        "192.168.1.6",
        maxLength=MAX_DNS_NAME_LENGTH,
    ),
]
ApiEndpoint = Annotated[str, *_string_annotations(addresses.canonical_endpoint, "", "k8s.example.com:6443")]
MachineID = Annotated[str, *_string_annotations(_validate_machine_id, _MACHINE_ID, "0f4e1a5c9be64b0e8a3d3c1f7a2b4c6d")]
HostPath = Annotated[str, *_string_annotations(_validate_host_path, _PATH)]
HostFile = Annotated[str, *_string_annotations(_validate_host_file, _PATH.replace("*", "+"))]
Executables = Annotated[
    tuple[Executable, ...],
    PlainValidator(_as_pydantic_validator(_parse_executables)),
    PlainSerializer(_dump_executables),
]
LocalPath = Annotated[str, *_string_annotations(_validate_local_path, minLength=1)]
ReleaseVersion = Annotated[str, *_string_annotations(_validate_release_version, f"v?{_RELEASE_VERSION}", "2.2.1")]
RuntimeEndpoint = Annotated[str, *_string_annotations(_validate_runtime_endpoint, f"unix://{_PATH.replace('*', '+')}")]
ImageRepository = Annotated[
    str, *_string_annotations(validate_image_repository, "", "registry.example.net:5000/mirror")
]
ImageTag = Annotated[str, *_string_annotations(validate_image_tag, _TAG, "3.5.15-0")]
ClusterToken = Annotated[str, *_string_annotations(_validate_cluster_token, _IDENTIFIER, "prod-etcd-2026")]
Fingerprint = Annotated[
    str,
    *_string_annotations(_validate_fingerprint, "(.*=)?([0-9A-Fa-f]{2}:?){31}[0-9A-Fa-f]{2}", ":".join(["5C"] * 32)),
]
CalendarExpression = Annotated[
    str, *_string_annotations(systemd_calendar.validate_calendar_characters, systemd_calendar.PATTERN, "*-*-* 02:00")
]
SignerName = Annotated[
    str, *_string_annotations(signers.validate_signer_name, signers.SIGNER_PATTERN, "ops@example.net")
]
SignerLine = Annotated[
    str, *_string_annotations(signers.validate_signer_line, "", "ops@example.net ssh-ed25519 AAAA...")
]
FlagName = Annotated[str, *_string_annotations(_validate_flag_name, _FLAG)]
FlagValue = Annotated[str, *_string_annotations(_validate_flag_value)]
JsonTree = Annotated[dict[str, Any], AfterValidator(_as_pydantic_validator(_validate_json_tree))]
Duration = Annotated[
    timedelta,
    BeforeValidator(_validate_duration),
    PlainSerializer(durations.format_duration, return_type=str),
    WithJsonSchema({"type": "string", "pattern": durations.PATTERN, "examples": ["8760h", "1h30m", "5m"]}),
]
