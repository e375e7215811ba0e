"""The option ``--from`` of the ``init`` command."""

from __future__ import annotations

import textwrap
from pathlib import Path
from typing import Final

import yaml

from bundlegen.bundle.kubeadm_import import ImportedSpec, import_spec
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import Problem, SpecError
from bundlegen.kubernetes import KUBEADM_API_GROUP
from bundlegen.spec.kubeadm_source import read_source
from bundlegen.spec.load import load_kubeadm_documents
from bundlegen.spec.starter import render_starter_spec
from bundlegen.system.jinja import format_yaml_block
from bundlegen.system.text import sanitize_line

_PLACEHOLDER_HOST: Final = "placeholder=10.0.0.1"
_PRECONDITIONS_HEADING: Final = (
    "before an adoption, change this in /etc/kubernetes/manifests/etcd.yaml on every member, with its own name and "
    "address.\nThat restarts etcd, so take a snapshot, change one member at a time, and wait until all are healthy:"
)


def render_imported_spec(path: Path, arguments: Arguments) -> tuple[str, list[str], ImportedSpec]:
    """Return the text of the specification for a kubeadm file, the warnings about how the two differ, and the import.

    Raises:
        SpecError: The file is unreadable, or describes no etcd.
        UsageError: An argument is invalid, or the hosts are unknown.
    """
    source = read_source(load_kubeadm_documents(path))
    if source is None:
        message = f"has neither a ClusterConfiguration of {KUBEADM_API_GROUP} nor a Pod whose command is etcd"
        hint = "use a member's kubeadmcfg.yaml or /etc/kubernetes/manifests/etcd.yaml"
        raise SpecError([Problem(str(path), "", message, hint)])
    # The usual specification validates the arguments, and has the settings of --production.
    hosts, version = arguments.host_addresses, arguments.kubernetes_version
    starter = yaml.safe_load(
        render_starter_spec(hosts or [_PLACEHOLDER_HOST], arguments.name, version, production=arguments.production)
    )
    imported = import_spec(source, starter["hosts"] if hosts else [], starter["kubernetesVersion"] if version else None)
    data = starter | imported.data
    data |= {
        "name": starter["name"],
        "etcd": imported.data.get("etcd"),
        "pki": starter.get("pki", {}) | imported.data.get("pki", {}),
    }
    warnings = _list_warnings(imported)
    header = f"Imported from {sanitize_line(path.name)}. `bundlegen help fields` describes all fields."
    blocks = [
        textwrap.indent("".join(f"{text}\n" for text in (header, *warnings)), "# "),
        *(format_yaml_block({name: value}) for name, value in data.items() if value),
        *(textwrap.indent(format_yaml_block({name: value}), "#") for name, value in imported.pending.items()),
    ]
    return "\n".join(blocks), warnings, imported


def _list_warnings(imported: ImportedSpec) -> list[str]:
    return [
        "\n".join([heading, *(f"* {sanitize_line(line)}" for line in lines)])
        for heading, lines in (
            ("not carried over:", imported.dropped),
            ("assumed:", imported.assumed),
            (_PRECONDITIONS_HEADING, imported.preconditions),
        )
        if lines
    ]
