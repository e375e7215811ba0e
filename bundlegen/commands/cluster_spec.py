"""The specification in the hints of commands that name only a cluster. The store does not record where it is."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace

from bundlegen.spec.spec_file import read_cluster_name
from bundlegen.system.invocation import SPEC, Command, get_invocation, use_invocation


def use_cluster_spec(cluster: str) -> AbstractContextManager[None]:
    """Complete the block's commands with the cluster's specification, as given or found beside the PKI directory."""
    invocation = get_invocation()
    nearby = (invocation.pki.parent / name for name in ("cluster.yaml", f"{cluster}.yaml"))
    candidates = (*invocation.cluster_specs, *nearby)
    spec = next((path for path in candidates if path.is_file() and read_cluster_name(path) == cluster), None)
    return use_invocation(replace(invocation, spec=spec))


def format_run_hint(cluster: str, command: str, *words: str) -> str:
    """Return the advice to run a command on the cluster's specification, explaining the placeholder if one is left."""
    with use_cluster_spec(cluster):
        explanation = "" if get_invocation().spec else f" this, where {SPEC} is the cluster's specification"
        return f"run{explanation}: {Command(command, SPEC, *words)}"
