"""The published names of the types in the JSON Schemas.

pydantic names a schema's ``title`` and ``$defs`` after Python classes. Other programs may refer to those names, so they
must stay the same when a class is renamed.
"""

from __future__ import annotations

import re
from typing import Any, Final

_REFERENCE_PREFIX: Final = "#/$defs/"

PUBLISHED_NAMES: Final = {
    # The specification
    "HealthSpec": "Health",
    "HostSpec": "Host",
    # The change record and receipts
    "ChangedFile": "Changed",
    "ChangeRecord": "Change",
    "HostDifference": "Difference",
    "HostOutcome": "Outcome",
    "HostReceipt": "Receipt",
    "RecordBundle": "Bundle",
    "RecordCertificate": "Certificate",
    "RecordComparison": "Compared",
    "RecordFile": "File",
    "RecordHost": "Host",
    "RecordHostAddress": "Place",
    "RecordInstaller": "Installer",
    "RecordMember": "Member",
    "RecordPart": "Part",
    "RecordPorts": "Ports",
    "RejectedReceipt": "Refused",
    "ReplacedFile": "Replaced",
    "SpecEdit": "Edit",
    # The history
    "BundleChecksums": "MadeBundle",
    "HistoryEntry": "Change",
    "HistoryHeader": "Beginning",
    "NamedAddress": "Place",
    "ReceiptEntry": "Receipt",
    "StoredMember": "Member",
    "WithdrawalEntry": "Withdrawal",
    # The output of hosts
    "HealthOutput": "Health",
    "HostCheckOutput": "Check",
    "HygieneOutput": "Checks",
    "PreflightOutput": "Preflight",
    # The output of commands
    "AuditOutput": "Answer",
    "BuildOutput": "Made",
    "ClusterStatusOutput": "_Cluster",
    "DiffOutput": "Answer",
    "ErrorOutput": "Error",
    "FailureOutput": "Failure",
    "FindingOutput": "_Finding",
    "HostStatusOutput": "_Host",
    "ImageDownload": "_Image",
    "ImagesOutput": "Answer",
    "InspectOutput": "Answer",
    "InspectedCertificate": "Shown",
    "MultiSpecOutput": "Sites",
    "NothingDueOutput": "NothingDue",
    "PackerOutput": "Answer",
    "PathVerification": "_Result",
    "PlanBundleOutput": "_Bundle",
    "PlanFileOutput": "_File",
    "PlanHostOutput": "_Host",
    "PlanOutput": "Planned",
    "ReconcileOutput": "Answer",
    "SpecResult": "Site",
    "StatusOutput": "Answer",
    "VerifyOutput": "Answer",
    "WithdrawOutput": "Answer",
}
"""The published name of each class that is not published under its own name."""


def apply_published_names(schema: dict[str, Any]) -> dict[str, Any]:
    """Return a copy of ``schema`` in which titles, definitions and references use the published names."""
    result: dict[str, Any] = _rename_title(_rename_references(schema))
    if "$defs" in result:
        definitions = {_rename(name): _rename_title(definition) for name, definition in result["$defs"].items()}
        result["$defs"] = dict(sorted(definitions.items()))
    return result


def _rename(name: str) -> str:
    """Return the published form of a type name. In a generic name such as ``A_Union_B__C__``, each part is mapped."""
    return PUBLISHED_NAMES.get(name) or re.sub(r"[^_]+", lambda part: PUBLISHED_NAMES.get(part[0], part[0]), name)


def _rename_title(definition: dict[str, Any]) -> dict[str, Any]:
    """Return ``definition`` with its own title, if it has one, replaced by the published name."""
    return {**definition, "title": _rename(definition["title"])} if "title" in definition else definition


def _rename_references(node: Any) -> Any:
    """Return a deep copy of ``node`` in which every reference to a definition uses the published name."""
    if isinstance(node, dict):
        return {key: _rename_references(value) for key, value in node.items()}
    if isinstance(node, list):
        return [_rename_references(item) for item in node]
    if isinstance(node, str) and node.startswith(_REFERENCE_PREFIX):
        return _REFERENCE_PREFIX + _rename(node.removeprefix(_REFERENCE_PREFIX))
    return node
