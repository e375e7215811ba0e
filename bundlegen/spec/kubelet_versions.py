"""The configuration fields and feature gates of each kubelet version.

The data and its sources are in ``templates/versions/kubelet-*.txt``.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from itertools import chain
from typing import Any, Final, NamedTuple

from bundlegen.kubernetes import MAX_MINOR
from bundlegen.spec import etcd_flags
from bundlegen.system import resources

_MAX_INT32: Final = 2**31 - 1
_RANGE: Final = re.compile(r"(-?\d+)\.\.(\d*)")
_QUANTITY: Final = re.compile(r"\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?", re.ASCII)
_PERCENT: Final = re.compile(r"(100(\.0*)?|[0-9]{1,2}(\.[0-9]*)?)%", re.ASCII)


class KubeletField(NamedTuple):
    """A KubeletConfiguration field in a range of Kubernetes versions.

    Attributes:
        name: The dotted path of the field.
        kind: The type of its value.
        first_minor: The first minor version that this entry applies to.
        last_minor: The last minor version that this entry applies to.
        values: The unparsed ``values`` column of ``kubelet-fields.txt``.
    """

    name: str
    kind: str
    first_minor: int
    last_minor: int
    values: tuple[str, ...]

    @property
    def limits(self) -> re.Match[str] | None:
        """A match whose two groups are the minimum and the optional maximum, or None if the field has no range."""
        return _RANGE.fullmatch("".join(self.values))

    def allowed_values(self, minor: int) -> list[str]:
        """Return the values, or mapping keys, that this minor version allows. An empty list allows any."""
        allowed = []
        for entry in self.values if self.limits is None else ():
            value, _, bound = entry.partition(":")
            if not bound or (minor <= -int(bound) if bound.startswith("-") else minor >= int(bound)):
                allowed.append(value)
        return allowed


class Gate(NamedTuple):
    """A kubelet feature gate.

    Attributes:
        first_minor: The first minor version that has the gate.
        last_minor: The last minor version that has the gate.
        locked_to: The value that the gate is eventually locked to, or None if it is never locked.
        locked_from: The first minor version in which it is locked.
    """

    first_minor: int
    last_minor: int
    locked_to: bool | None = None
    locked_from: int = 0

    def locked_value(self, minor: int) -> bool | None:
        """Return the value that the gate is locked to in this minor version, or None if it is not locked."""
        return self.locked_to if self.locked_from <= minor else None


def _parse_last_minor(text: str) -> int:
    """Parse the ``last`` column of a table, where ``-`` means that no removal is known."""
    return MAX_MINOR if text == "-" else int(text)


def _load_fields() -> dict[str, tuple[KubeletField, ...]]:
    """Load the field table, indexed by dotted field name."""
    fields: dict[str, tuple[KubeletField, ...]] = {}
    for name, kind, first, last, *values in resources.read_table_rows("versions/kubelet-fields.txt"):
        same_as = values[0].removeprefix("=") if values else ""
        resolved_values = fields[same_as][0].values if same_as in fields else tuple(values)
        fields[name] = (
            *fields.get(name, ()),
            KubeletField(name, kind, int(first), _parse_last_minor(last), resolved_values),
        )
    return fields


def _load_gates() -> dict[str, Gate]:
    """Load the current and the removed feature gates, indexed by name."""
    gates = {}
    rows = chain.from_iterable(
        map(resources.read_table_rows, ("versions/kubelet-gates.txt", "versions/kubelet-gates-ended.txt"))
    )
    for name, first, last, *lock in rows:
        locked = (lock[0] == "true", int(lock[1])) if lock else ()
        gates[name] = Gate(int(first), _parse_last_minor(last), *locked)
    return gates


FIELDS: Final = _load_fields()
"""The fields by dotted name. A field has several entries if its accepted values changed between versions."""
FEATURE_GATES: Final = _load_gates()
NEWEST_LISTED_MINOR: Final = max(
    *(field.first_minor for field in chain.from_iterable(FIELDS.values())),
    *(gate.first_minor for gate in FEATURE_GATES.values()),
)
"""The newest minor version that adds a field or gate. The tables may be incomplete for it and for later versions."""


def get_field(name: str, minor: int) -> KubeletField | None:
    """Return the field ``name`` of kubelet 1.``minor``, or None if that version does not have it."""
    return next((field for field in FIELDS.get(name, ()) if field.first_minor <= minor <= field.last_minor), None)


def list_feature_gates(minor: int) -> list[str]:
    """Return the names of the feature gates of kubelet 1.``minor``."""
    return [name for name, gate in FEATURE_GATES.items() if gate.first_minor <= minor <= gate.last_minor]


def list_sibling_fields(name: str, minor: int) -> dict[str, str]:
    """Return the fields of kubelet 1.``minor`` that have the same parent as ``name``, as leaf name -> dotted name."""
    parent = name.rpartition(".")[0]
    siblings = (dotted for dotted in FIELDS if dotted.rpartition(".")[0] == parent)
    return {dotted.rpartition(".")[2]: dotted for dotted in siblings if get_field(dotted, minor)}


def find_field_by_leaf_name(leaf_name: str, minor: int) -> str:
    """Return the dotted name of the first field whose last component is ``leaf_name``, or "" if there is none."""
    return next((name for name in FIELDS if name.rpartition(".")[2] == leaf_name and get_field(name, minor)), "")


def describe_expected_value(kind: str, value: Any, field: KubeletField | None = None) -> str:
    """Describe the scalar that the kubelet expects, or return "" if ``value`` is valid.

    Args:
        kind: The expected type.
        value: The value to check.
        field: The field whose numeric range applies, if any.
    """
    is_valid, description = _KINDS[kind]
    if field is None or field.limits is None:
        return "" if is_valid(value) else description
    low, high = field.limits.groups()
    if is_valid(value) and int(low) <= value <= int(high or _MAX_INT32):
        return ""
    return f"an integer from {low} to {high}" if high else f"an integer of at least {low}"


def _is_duration(value: Any) -> bool:
    return isinstance(value, str) and not etcd_flags.describe_expected_format("duration", value)


def _is_quantity(value: Any) -> bool:
    return type(value) is int or (isinstance(value, str) and _QUANTITY.fullmatch(value) is not None)


def _is_quantity_or_percentage(value: Any) -> bool:
    return isinstance(value, str) and bool(_QUANTITY.fullmatch(value) or _PERCENT.fullmatch(value))


_KINDS: Final[dict[str, tuple[Callable[[Any], bool], str]]] = {
    "bool": (lambda value: isinstance(value, bool), "true or false, without quotes"),
    "int": (lambda value: type(value) is int, "an integer, without quotes"),
    "float": (lambda value: type(value) in (int, float) and 0 < value <= 1, "a number greater than 0 and at most 1"),
    "text": (lambda value: isinstance(value, str), "a quoted string"),
    "duration": (_is_duration, "a duration with a unit, such as 5m or 0s"),
    "duration-or-int": (
        lambda value: type(value) is int or _is_duration(value),
        "a duration with a unit, such as 5s",
    ),
    "amount": (
        lambda value: isinstance(value, str) and _is_quantity(value),
        'a quantity as a string, such as "1" or 10Mi',
    ),
    "quantity": (_is_quantity, "a quantity such as 10Mi or 1Gi"),
    "share": (_is_quantity_or_percentage, "a quantity or percentage as a string, such as 100Mi or 10%"),
}
