"""Conversion of the parsed command line into typed arguments."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import timedelta
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from bundlegen.addresses import InvalidValueError
from bundlegen.commands.operands import SPEC_SUFFIXES as SPEC_SUFFIXES
from bundlegen.commands.operands import is_spec_path, resolve_operands
from bundlegen.commands.options import OPTIONS, PATH_METAVARS
from bundlegen.durations import parse_duration
from bundlegen.errors import UsageError
from bundlegen.system.files import get_path_variable
from bundlegen.system.invocation import DEFAULT_OUTPUT, DEFAULT_PKI
from bundlegen.system.text import clean_free_text

if TYPE_CHECKING:
    from bundlegen.host_files.receipt_files import ReceiptSearch

_MAX_RECORD_TEXT_LENGTH: Final = 500


class Arguments(NamedTuple):
    """The typed command line, which every command receives.

    The operands come first. Each field from ``output`` on holds the option of the same name. ``pki_given`` is True if
    the command line contains ``--pki``. ``cluster_specs`` are the specifications that were given in place of a
    cluster's name or a change directory. ``receipt_search`` lets several clusters share one reading of ``receipts``.
    """

    command: str
    specs: tuple[Path, ...]
    operation: str
    hosts: tuple[str, ...]
    clusters: tuple[str, ...]
    pki_given: bool
    cluster_specs: tuple[Path, ...] = ()
    host_addresses: tuple[str, ...] = ()
    paths: tuple[Path, ...] = ()
    receipts: tuple[Path, ...] = ()
    receipt_search: ReceiptSearch | None = None
    reports: tuple[Path, ...] = ()
    bundle: Path = Path()
    directory: Path = Path()
    old_path: Path = Path()
    new_path: Path = Path()
    change_dir: Path = Path()
    schema: str = ""
    shell: str = ""

    output: Path = DEFAULT_OUTPUT
    pki: Path = DEFAULT_PKI
    file: Path | None = None
    name: str | None = None
    kubernetes_version: str | None = None
    from_file: Path | None = None
    production: bool = False
    create_signing_key: bool = False
    arch: str = ""
    change: str | None = None
    amend: str | None = None
    previous: Path | None = None
    existing: bool = False
    exit_code: bool = False
    files: bool = False
    lines: bool = False
    effects: bool = False
    task: str = ""
    within: timedelta | None = None
    by: str = ""
    now: bool = False
    stolen: str = ""
    snapshot: str | None = None
    test_on: str = ""
    lost: tuple[str, ...] = ()
    lost_passphrase: bool = False
    accept_loss: bool = False
    jobs: int | None = None
    replace: bool = False
    new: bool = False
    ca_passphrase_file: Path | None = None
    passphrase_file: Path | None = None
    restore: Path | None = None
    check: str = ""
    encrypt_ca_key: bool = False
    sign_key: Path | None = None
    allow_unsigned: bool = False
    require_signer: str = ""
    allowed_signers: Path | None = None
    store_key: Path | None = None
    signer: str = ""
    at: str = ""
    full: bool = False
    seal: bool = False
    base: bool = False
    thin: bool = False
    embed_payload: bool = False
    split: str | None = None
    extension: str = ""
    source_date: bool = False
    metrics: Path | None = None
    ticket: str = ""
    reason: str = ""
    requester: str = ""
    window: str = ""
    json: bool = False
    quiet: bool = False
    verbose: bool = False

    @property
    def spec(self) -> Path:
        """The path of the first specification, which is usually the only one."""
        return self.specs[0]


_OPERAND_FIELDS: Final = {
    "NAME=ADDRESS": ("host_addresses", str),
    "PATH": ("paths", Path),
    "RECEIPT": ("receipts", Path),
    "REPORT": ("reports", Path),
    "BUNDLE": ("bundle", Path),
    "DIR": ("directory", Path),
    "FILE": ("file", Path),
    "OLD": ("old_path", Path),
    "NEW": ("new_path", Path),
    "CHANGE": ("change_dir", Path),
    "NAME": ("schema", str),
    "SHELL": ("shell", str),
}
"""The field name and type of each operand. SPEC, OPERATION, HOST and CLUSTER are handled separately."""


def build_arguments(values: Mapping[str, Any], command: str) -> Arguments:
    """Convert docopt's result for ``command`` into typed arguments.

    Raises:
        UsageError: An option's value or a cluster name is invalid, or the specification is missing.
        SpecError: A specification that stands for a cluster is invalid.
    """
    values = resolve_operands(values, command)
    given = {name: value for name, value in values.items() if value not in (None, False, [])}
    given = {**_read_environment_defaults(values), **given}
    fields = {
        name.removeprefix("--").replace("-", "_"): _parse_option_value(name, given[name])
        for name in OPTIONS
        if name in given
    }
    if "from" in fields:  # A keyword cannot be the name of a field.
        fields["from_file"] = fields.pop("from")
    for name, (field, convert) in _OPERAND_FIELDS.items():
        if name in given:
            value = given[name]
            fields[field] = tuple(map(convert, value)) if isinstance(value, list) else convert(value)
    cluster_words = _to_tuple(given.get("CLUSTER"))
    arguments = Arguments(
        command=command,
        specs=tuple(map(Path, _to_tuple(given.get("SPEC")))),
        operation=given.get("OPERATION", ""),
        hosts=_to_tuple(given.get("HOST")),
        clusters=tuple(map(resolve_cluster_name, cluster_words)),
        cluster_specs=tuple(Path(word) for word in cluster_words if is_spec_path(word)),
        pki_given="--pki" in given,
        **fields,
    )
    if arguments.change_dir.suffix in SPEC_SUFFIXES:
        words = (arguments.change_dir, *arguments.receipts)
        specs = (words[0], *takewhile(lambda word: word.suffix in SPEC_SUFFIXES, words[1:-1]))
        return arguments._replace(specs=specs, cluster_specs=specs, receipts=words[len(specs) :])
    return arguments


def _read_environment_defaults(values: Mapping[str, Any]) -> dict[str, str]:
    """Return the values that the environment supplies for the options in docopt's result."""
    variables = {name: option.variable for name, option in OPTIONS.items() if option.variable and name in values}
    # When enroll is given a PATH, it only imports files, so it needs no signing key.
    if values.get("PATH"):
        variables.pop("--sign-key", None)
    return {name: path for name, variable in variables.items() if (path := get_path_variable(variable))}


def _to_tuple(value: Any) -> tuple[str, ...]:
    """Convert docopt's value for an operand, which is None, a string or a list, to a tuple."""
    return (value,) if isinstance(value, str) else tuple(value or ())


def resolve_cluster_name(word: str) -> str:
    """Return the name of the cluster that ``word`` stands for. Raise UsageError if it cannot name a store."""
    if word in ("", ".", "..") or ("/" in word and not (word.endswith(SPEC_SUFFIXES) or Path(word).is_file())):
        raise UsageError(
            f"{word!r} is not a cluster name", hint="give the specification, or the value of its name field"
        )
    return _read_cluster_name(Path(word)) if is_spec_path(word) else word


def _read_cluster_name(spec: Path) -> str:
    from bundlegen.spec.load import load_existing_spec  # Imported here to keep --help instant.

    return load_existing_spec(spec).cluster.name


def _parse_option_value(option: str, value: Any) -> Any:
    """Convert docopt's value for ``option`` to the type of its field in :class:`Arguments`."""
    if value is True:
        return True
    default_parser = Path if OPTIONS[option].metavar in PATH_METAVARS else str
    return _VALUE_PARSERS.get(option, default_parser)(value)


def _parse_record_text(option: str, text: str) -> str:
    """Reduce free text for the change record to one line. Raise UsageError if it is too long."""
    line = clean_free_text(text)
    if len(line) > _MAX_RECORD_TEXT_LENGTH:
        raise UsageError(
            f"{option} has {len(line)} characters, but the change record allows at most {_MAX_RECORD_TEXT_LENGTH}",
            hint="shorten it, and put the details in the ticket",
        )
    return line


def _parse_within(text: str) -> timedelta:
    """Parse the value of ``--within``: a number of days such as ``60d``, or a duration such as ``12h``."""
    days = re.fullmatch(r"([0-9]{1,5})d", text, re.ASCII)
    try:
        return timedelta(days=int(days[1])) if days else parse_duration(text)
    except InvalidValueError as error:
        raise UsageError(
            f"--within: {error.message}", hint="use a number of days or hours, such as 60d or 12h"
        ) from error


def _parse_jobs(text: str) -> int:
    """Parse the value of ``--jobs``, an integer from 1 to 1024."""
    if not (text.isascii() and text.isdigit() and 1 <= int(text) <= 1024):
        raise UsageError(f"--jobs {text}: not a number from 1 to 1024", hint="omit --jobs to use all CPUs")
    return int(text)


_VALUE_PARSERS: Final[dict[str, Callable[[str], Any]]] = {
    "--jobs": _parse_jobs,
    "--lost": tuple,
    "--within": _parse_within,
    "--snapshot": str,  # The value can be a checksum instead of a path.
    **{name: partial(_parse_record_text, name) for name in ("--ticket", "--reason", "--requester", "--window")},
}
