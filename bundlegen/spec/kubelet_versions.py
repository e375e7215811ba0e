"""What the kubelet of each minor version knows: its fields, what they take, and its feature gates. Pure.

The tables, and their sources, are ``kubelet-*.txt`` in ``templates/versions``.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from itertools import chain
from typing import Any, Final, NamedTuple

from bundlegen.kubernetes import NEWEST_MINOR
from bundlegen.spec import etcd_flags
from bundlegen.system import resources

_LARGEST_INT: Final = 2**31 - 1
_RANGE: Final = re.compile(r"(-?\d+)\.\.(\d*)")
_QUANTITY: Final = re.compile(r"\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?", re.ASCII)
_PERCENT: Final = re.compile(r"(100(\.0*)?|[0-9]{1,2}(\.[0-9]*)?)%", re.ASCII)


class KubeletField(NamedTuple):
    """One field: what it takes, and the first and last minor that has it so; ``values``: as the table has them."""

    name: str
    kind: str
    first_minor: int
    last_minor: int
    values: tuple[str, ...]

    @property
    def limits(self) -> re.Match[str] | None:
        """The least and the largest number that it takes; None if it has none of its own."""
        return _RANGE.fullmatch("".join(self.values))

    def allowed_values(self, minor: int) -> list[str]:
        """The words that it takes, or the keys that the mapping may have; none if any will do."""
        found = []
        for each in self.values if self.limits is None else ():
            word, _, bound = each.partition(":")
            if not bound or (minor <= -int(bound) if bound.startswith("-") else minor >= int(bound)):
                found.append(word)
        return found


class Gate(NamedTuple):
    """One feature gate: the first and last minor that knows it, and from which one on it is ``locked_to`` a value."""

    first_minor: int
    last_minor: int
    locked_to: bool | None = None
    locked_from: int = 0

    def locked_value(self, minor: int) -> bool | None:
        """The only value that this minor takes; None if it takes both."""
        return self.locked_to if self.locked_from <= minor else None


def _last(text: str) -> int:
    return NEWEST_MINOR if text == "-" else int(text)


def _read_fields() -> dict[str, tuple[KubeletField, ...]]:
    fields: dict[str, tuple[KubeletField, ...]] = {}
    for name, kind, first, last, *values in resources.read_table_rows("versions/kubelet-fields.txt"):
        same_as = values[0].removeprefix("=") if values else ""
        known = fields[same_as][0].values if same_as in fields else tuple(values)
        fields[name] = (*fields.get(name, ()), KubeletField(name, kind, int(first), _last(last), known))
    return fields


def _read_gates() -> dict[str, Gate]:
    gates = {}
    rows = chain.from_iterable(
        map(resources.read_table_rows, ("versions/kubelet-gates.txt", "versions/kubelet-gates-ended.txt"))
    )
    for name, first, last, *lock in rows:
        locked = (lock[0] == "true", int(lock[1])) if lock else ()
        gates[name] = Gate(int(first), _last(last), *locked)
    return gates


FIELDS: Final = _read_fields()
"""A field has several entries where it took something else in earlier versions."""
FEATURE_GATES: Final = _read_gates()
NEWEST_LISTED_MINOR: Final = max(
    *(each.first_minor for each in chain.from_iterable(FIELDS.values())),
    *(gate.first_minor for gate in FEATURE_GATES.values()),
)
"""The newest minor that the tables have something new of. It, and those after it, may know more than they say."""


def get_field(name: str, minor: int) -> KubeletField | None:
    """The field ``name`` of kubelet 1.``minor``, if it has it."""
    return next((each for each in FIELDS.get(name, ()) if each.first_minor <= minor <= each.last_minor), None)


def list_feature_gates(minor: int) -> list[str]:
    """The feature gates that kubelet 1.``minor`` knows."""
    return [name for name, gate in FEATURE_GATES.items() if gate.first_minor <= minor <= gate.last_minor]


def list_sibling_fields(name: str, minor: int) -> dict[str, str]:
    """The fields of this minor in the mapping that holds ``name``: by their own names, their whole ones."""
    start = name.rpartition(".")[0]
    found = {each.rpartition(".")[2]: each for each in FIELDS if each.rpartition(".")[0] == start}
    return {own: whole for own, whole in found.items() if get_field(whole, minor)}


def find_field_by_leaf_name(own: str, minor: int) -> str:
    """The whole name of a field that is called ``own`` and stands in another mapping; empty if there is none."""
    return next((name for name in FIELDS if name.rpartition(".")[2] == own and get_field(name, minor)), "")


def describe_expected_value(kind: str, value: Any, of: KubeletField | None = None) -> str:
    """What the kubelet wants in place of the single ``value``; empty if that will do. ``of``: whose limits count."""
    fits, what = _KINDS[kind]
    if of is None or of.limits is None:
        return "" if fits(value) else what
    low, high = of.limits.groups()
    is_within = fits(value) and int(low) <= value <= int(high or _LARGEST_INT)
    return "" if is_within else f"a whole number from {low}{f' to {high}' if high else ' on'}"


def _is_duration(value: Any) -> bool:
    return isinstance(value, str) and not etcd_flags.describe_expected_format("duration", value)


def _is_quantity(value: Any) -> bool:
    return type(value) is int or (isinstance(value, str) and _QUANTITY.fullmatch(value) is not None)


def _is_share(value: Any) -> bool:
    return isinstance(value, str) and bool(_QUANTITY.fullmatch(value) or _PERCENT.fullmatch(value))


_KINDS: Final[dict[str, tuple[Callable[[Any], bool], str]]] = {
    "bool": (lambda value: isinstance(value, bool), "true or false, without quotes"),
    "int": (lambda value: type(value) is int, "a whole number, without quotes"),
    "float": (lambda value: type(value) in (int, float) and 0 < value <= 1, "a number above 0 and up to 1"),
    "text": (lambda value: isinstance(value, str), "text, in quotes"),
    "duration": (_is_duration, "a duration with its unit, such as 5m or 0s"),
    "duration-or-int": (
        lambda value: type(value) is int or _is_duration(value),
        "a duration with its unit, such as 5s",
    ),
    "amount": (lambda value: isinstance(value, str) and _is_quantity(value), 'an amount as text, such as "1" or 10Mi'),
    "quantity": (_is_quantity, "an amount such as 10Mi or 1Gi"),
    "share": (_is_share, "an amount or a share as text, such as 100Mi or 10%"),
}
