"""The format of ``HostDifference.what``, which identifies the subject of a difference.

``what`` is published in ``change.json`` and by ``diff --json``, where programs use it as an identifier, so its values
do not change between releases. Only this module knows their syntax. Other code works with ``DifferenceSubject``.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from bundlegen.record.comparison import HostDifference

PRESENT: Final = "there"
"""The value of ``old`` or ``new`` for a file or certificate that exists on that side only."""


class SubjectKind(StrEnum):
    """The type of object that differs."""

    CERTIFICATE = "certificate"
    FILE = "file"
    MEMBER = "member"
    SETTING = "setting"


class CertificateField(StrEnum):
    """The part of a certificate that differs."""

    SUBJECT = "subject"
    NAMES = "names"
    USAGES = "usages"
    KEY_ALGORITHM = "key algorithm"
    ISSUER = "issuer"
    CROSS_CERTIFICATE = "cross certificate"
    VALID_FROM = "valid from"
    EXPIRY = "expiry"
    KEY = "key"


_NAMED_KINDS: Final = {kind.value: kind for kind in SubjectKind if kind is not SubjectKind.SETTING}
_CERTIFICATE_FIELDS: Final = {field.value: field for field in CertificateField}

# Identifiers that would be unclear in a report, and the label to display instead.
_DISPLAY_LABELS: Final = {
    "bundlegen": "bundlegen version",
    "client port answers on": "client listen addresses",
    "data folder": "data directory",
    "kind": "bundle kind",
    "Kubernetes": "Kubernetes version",
    "manifest": "manifest mode",
    "metrics port answers on": "metrics listen addresses",
    "snapshots in": "snapshot directory",
    "snapshots kept": "snapshots to keep",
    "snapshots taken": "snapshot schedule",
}


class DifferenceSubject(NamedTuple):
    """The subject of a difference.

    Attributes:
        kind: The type of object.
        name: The name of the certificate, image archive, member or setting, or the destination of the file.
        certificate_field: The part of the certificate that differs. None for the certificate as a whole, and for
            every other kind.
    """

    kind: SubjectKind
    name: str
    certificate_field: CertificateField | None = None

    def to_identifier(self) -> str:
        """Return the value of ``HostDifference.what`` for this subject."""
        if self.kind is SubjectKind.SETTING:
            return self.name
        if self.certificate_field is not None:
            return f"{self.kind} {self.name}, {self.certificate_field}"
        return f"{self.kind} {self.name}"


def parse_subject(difference: HostDifference) -> DifferenceSubject:
    """Return the subject of a difference. This is the inverse of ``DifferenceSubject.to_identifier``."""
    prefix, _, name = difference.what.partition(" ")
    kind = _NAMED_KINDS.get(prefix)
    if kind is None:
        return DifferenceSubject(SubjectKind.SETTING, difference.what)
    if kind is SubjectKind.CERTIFICATE:
        name, _, field = name.partition(", ")
        return DifferenceSubject(kind, name, _CERTIFICATE_FIELDS.get(field))
    return DifferenceSubject(kind, name)


def describe_difference(difference: HostDifference) -> tuple[str, str, str]:
    """Return the label, old value and new value to display for a difference. An absent value is an empty string."""
    old, new = difference.old, difference.new
    if parse_subject(difference).kind in (SubjectKind.CERTIFICATE, SubjectKind.FILE):
        old, new = ("present" if value == PRESENT else value for value in (old, new))
    return _DISPLAY_LABELS.get(difference.what, difference.what), old, new
