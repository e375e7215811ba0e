"""Minimal specification data for validation tests."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from bundlegen.errors import Problem, SpecError
from bundlegen.spec.model import Cluster
from bundlegen.spec.validate import validate_spec

ROOT = Path(__file__).parents[2]
HOSTS = [{"name": f"infra{i}", "address": f"10.0.0.{6 + i}"} for i in range(3)]


def minimal_spec_data(**fields: Any) -> dict[str, Any]:
    return {"name": "prod-etcd", "kubernetesVersion": "v1.31.4", "hosts": HOSTS} | fields


def parse_spec(data: dict[str, Any]) -> Cluster:
    """Return the Cluster for specification data, skipping the rules that apply only to new clusters.

    Raises:
        SpecError: The data is invalid. The error lists every problem.
    """
    result = validate_spec(data)
    if result.problems:
        raise SpecError(Problem("", finding.field, finding.message, finding.hint) for finding in result.problems)
    return result.cluster
