"""The page about the specification, whose table of fields is generated from the JSON Schema."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from bundlegen.manual.markdown import escape_text, render_table
from bundlegen.spec.differences import KINDS
from bundlegen.spec.schema import build_json_schema
from bundlegen.system.jinja import get_jinja_environment


def render_fields_page() -> str:
    """Return the page as Markdown."""
    schema = build_json_schema()
    rows = _list_rows(schema, schema["$defs"], ())
    table = render_table(("Field", "Description"), rows)
    return get_jinja_environment().get_template("manual/fields.md.j2").render(table=table)


def _list_rows(
    section: Mapping[str, Any], definitions: Mapping[str, Any], parents: tuple[str, ...]
) -> Iterator[tuple[str, str]]:
    """Yield a row for each field of a section, followed by the rows of the fields within it."""
    for name, field in section["properties"].items():
        reference = field.get("$ref") or field.get("items", {}).get("$ref")
        nested = definitions[reference.rpartition("/")[2]] if reference else None
        path = (*parents, name)
        sentences = [field.get("description") or (nested or {})["description"]]
        if name in section.get("required", ()):
            sentences.append("Required.")
        values = [_format_value(value) for value in field.get("enum", ())]
        if not all(value in sentences[0] for value in values):
            sentences.append(f"Values: {', '.join(values)}.")
        if field.get("default", []) != []:
            sentences.append(f"Default: {_format_value(field['default'])}.")
        if any(kind == "fixed" and path[: len(prefix)] == prefix for prefix, kind in KINDS):
            sentences.append("Cannot be changed after the cluster is created.")
        yield f"`{'.'.join(path)}`", escape_text(" ".join(sentences))
        if nested:
            yield from _list_rows(nested, definitions, (*parents, f"{name}[]" if "items" in field else name))


def _format_value(value: Any) -> str:
    return f"`{value if isinstance(value, str) else json.dumps(value)}`"
