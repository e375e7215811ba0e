"""Edits to the contents of a bundle, for use with ``repack_bundle``."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

from bundlegen import layout
from tests.support.bundle_verification import Entries, put_entry

BundleEdit = Callable[[Entries], None]


def replace_in_file(destination: str, old: bytes, new: bytes, *, mode: int | None = None) -> BundleEdit:
    def apply(entries: Entries) -> None:
        content = entries[destination].content or b""
        assert old in content, (destination, old)
        put_entry(entries, destination, content.replace(old, new, 1), mode or entries[destination].mode)

    return apply


def set_conf_values(**values: str) -> BundleEdit:
    def apply(entries: Entries) -> None:
        text = (entries[layout.BUNDLE_CONF].content or b"").decode()
        for key, value in values.items():
            text, count = re.subn(rf"^{key}='[^']*'$", f"{key}='{value}'", text, flags=re.MULTILINE)
            assert count == 1
        put_entry(entries, layout.BUNDLE_CONF, text.encode(), layout.MODE_SECRET)

    return apply


def set_spec_fields(**fields: Any) -> BundleEdit:
    """Return an edit that sets fields of cluster.json. In a keyword, ``__`` separates the path components."""

    def apply(entries: Entries) -> None:
        spec = json.loads(entries[layout.SPEC_FILE].content or b"")
        for path, value in fields.items():
            *parents, last = path.split("__")
            node = spec
            for key in parents:
                node = node[int(key)] if isinstance(node, list) else node[key]
            node[last] = value
        text = json.dumps(spec, indent=2) + "\n"
        put_entry(entries, layout.SPEC_FILE, text.encode(), layout.MODE_SECRET)

    return apply


def combine_edits(*edits: BundleEdit) -> BundleEdit:
    def apply(entries: Entries) -> None:
        for edit in edits:
            edit(entries)

    return apply


def plant_file(destination: str, content: bytes = b"x\n", mode: int = 0o644) -> BundleEdit:
    return lambda entries: put_entry(entries, destination, content, mode)


def delete_file(destination: str) -> BundleEdit:
    def apply(entries: Entries) -> None:
        del entries[destination]

    return apply


def move_file(old: str, new: str) -> BundleEdit:
    def apply(entries: Entries) -> None:
        put_entry(entries, new, entries.pop(old).content or b"", 0o644)

    return apply
