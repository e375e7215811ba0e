"""Minimal specification data for validation tests."""

from __future__ import annotations

from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
HOSTS = [{"name": f"infra{i}", "address": f"10.0.0.{6 + i}"} for i in range(3)]


def minimal_spec_data(**fields: Any) -> dict[str, Any]:
    return {"name": "prod-etcd", "kubernetesVersion": "v1.31.4", "hosts": HOSTS} | fields
