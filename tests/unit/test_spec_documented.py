"""Consistency of docs/specification.md with the code."""

from __future__ import annotations

import json
import re
from typing import Any

from bundlegen.spec.schema import build_json_schema
from bundlegen.spec.validate import validate_spec
from tests.support.specs import ROOT, minimal_spec_data


def documented_default_cells() -> dict[str, str]:
    """Return the Default column of the field tables, by field name."""
    text = (ROOT / "docs" / "specification.md").read_text("utf-8")
    return dict(re.findall(r"^\| `([^`]+)` \| ([^|]+) \| .+ \|$", text, re.MULTILINE))


def documented_defaults() -> dict[str, str]:
    """Return each field's documented default. A default that is described in words counts as "unset"."""
    return {
        field: cell.strip("`") if cell.startswith("`") or cell == "required" else "unset"
        for field, cell in documented_default_cells().items()
    }


def schema_defaults() -> dict[str, str]:
    schema = build_json_schema()
    defaults: dict[str, str] = {}

    def walk(section: dict[str, Any], prefix: str) -> None:
        for name, field in section["properties"].items():
            target = field.get("$ref") or field.get("items", {}).get("$ref")
            path = f"{prefix}{name}"
            if not target or name in ("hosts", "ca"):
                default = json.dumps(field["default"]).strip('"') if "default" in field else "unset"
                if field.get("type") == "object" and "default" not in field:
                    default = "{}"
                defaults[path] = "required" if name in section.get("required", ()) else default
            if target:
                walk(schema["$defs"][target.rpartition("/")[2]], f"{path}[]." if name == "hosts" else f"{path}.")

    walk(schema, "")
    return defaults


def test_every_field_is_documented_with_its_default() -> None:
    assert documented_defaults() == schema_defaults()


def test_ca_key_host_default_is_not_confused_with_the_value_none() -> None:
    assert documented_default_cells()["pki.caKeyHost"] == "the first host"


def test_reserved_kubelet_fields_are_documented() -> None:
    text = (ROOT / "docs" / "specification.md").read_text("utf-8")
    for name in ("staticPodPath", "staticPodURL", "address", "authentication", "authorization", "apiVersion", "kind"):
        result = validate_spec(minimal_spec_data(kubelet={"extraConfig": {name: "x"}}))
        assert [finding.field for finding in result.problems] == [f"kubelet.extraConfig.{name}"]
        assert f"`{name}`" in text
