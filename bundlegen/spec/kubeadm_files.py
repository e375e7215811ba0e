"""Recognition and parsing of the files that describe an etcd that kubeadm set up. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from bundlegen.kubernetes import KUBEADM_API_GROUP
from bundlegen.spec.finding import SpecFinding
from bundlegen.spec.yaml_tree import YamlParseError, parse_yaml

_KIND: Final = re.compile(r"""^(?:kind|[ {]*"kind"): *["']?(Pod|ConfigMap|(?:Cluster|Init)Configuration)\b""", re.M)
_API_VERSION: Final = re.compile(r"""^(?:apiVersion|[ {]*"apiVersion"): *["']?([\w./-]+)""", re.M)
_SEPARATOR: Final = re.compile(r"^---(?=\s|$)", re.MULTILINE)
_MAX_DOCUMENTS: Final = 20
_KUBEADM_KINDS: Final = ("ClusterConfiguration", "InitConfiguration")


def describe_kubeadm_file(text: str) -> str:
    """Return what kind of file ``init --from`` would take ``text`` for, or an empty string."""
    match = _KIND.search(text)
    # A specification with a stray `kind` gets the usual error about that field.
    if match is None or re.search(r"^hosts:", text, re.MULTILINE):
        return ""
    if match[1] == "Pod":
        return "a Pod manifest"
    has_other_group = _API_VERSION.search(text) and KUBEADM_API_GROUP not in text
    return "a kubeadm configuration" if "Configuration" in text and not has_other_group else ""


def parse_documents(text: str) -> dict[str, dict[str, Any]]:
    """Return the documents of a file by kind. The ConfigMap kubeadm-config stands for its ClusterConfiguration.

    Other tools have a ClusterConfiguration too. The kind of such a document is qualified with its API group.

    Raises:
        YamlParseError: The YAML is invalid or ambiguous, a document has no kind, or two have the same.
    """
    documents: dict[str, dict[str, Any]] = {}
    for line, document in _split_documents(text, 1):
        kind = document.pop("kind", None) if isinstance(document, dict) else None
        if not isinstance(kind, str):
            hint = "use a kubeadm configuration or an etcd Pod manifest"
            raise YamlParseError(SpecFinding((), "this document has no kind", hint, position=(line, 1)))
        group = str(document.get("apiVersion", KUBEADM_API_GROUP)).partition("/")[0]
        if kind in _KUBEADM_KINDS and group != KUBEADM_API_GROUP:
            kind = f"{kind}.{group}"
        if kind in documents:
            hint = "use the file of one host"
            raise YamlParseError(SpecFinding((), "this is the second document of its kind", hint, position=(line, 1)))
        documents[kind] = document
    return documents


def _split_documents(text: str, line: int, *, is_embedded: bool = False) -> Iterator[tuple[int, Any]]:
    """Yield the first line and the data of each document in ``text``, which starts at ``line`` of its file."""
    for part in _SEPARATOR.split(text, _MAX_DOCUMENTS):
        # The padding keeps the line numbers of errors.
        tree = parse_yaml("\n" * (line - 1) + part)
        if tree.findings:
            raise YamlParseError(
                *(item._replace(position=item.position or tree.get_position(item.path)) for item in tree.findings)
            )
        match tree.data:
            case {"kind": "ConfigMap", "data": {"ClusterConfiguration": str(embedded)}} if not is_embedded:
                start, _ = tree.get_position(("data", "ClusterConfiguration"))
                yield from _split_documents(embedded, start + 1, is_embedded=True)
            case document if document is not None:
                yield line, document
        line += part.count("\n")
