"""Ways to change what is in a bundle, for somebody who knows the format."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

from bundlegen import layout
from tests.support.bundle_verification import Entries, put_entry

BundleEdit = Callable[[Entries], None]


def replace_in_file(destination: str, old: bytes, new: bytes, *, mode: int | None = None) -> BundleEdit:
    def how(entries: Entries) -> None:
        content = entries[destination].content or b""
        assert old in content, (destination, old)
        put_entry(entries, destination, content.replace(old, new, 1), mode or entries[destination].mode)

    return how


def set_conf_values(**values: str) -> BundleEdit:
    def how(entries: Entries) -> None:
        text = (entries[layout.BUNDLE_CONF].content or b"").decode()
        for key, value in values.items():
            text, changed = re.subn(rf"^{key}='[^']*'$", f"{key}='{value}'", text, flags=re.MULTILINE)
            assert changed == 1
        put_entry(entries, layout.BUNDLE_CONF, text.encode(), layout.MODE_SECRET)

    return how


def set_spec_fields(**fields: Any) -> BundleEdit:
    """A field of cluster.json, by its path with ``__`` between the parts."""

    def how(entries: Entries) -> None:
        found = json.loads(entries[layout.SPEC_FILE].content or b"")
        for path, value in fields.items():
            *parents, last = path.split("__")
            place = found
            for each in parents:
                place = place[int(each)] if isinstance(place, list) else place[each]
            place[last] = value
        text = json.dumps(found, indent=2) + "\n"
        put_entry(entries, layout.SPEC_FILE, text.encode(), layout.MODE_SECRET)

    return how


def combine_edits(*several: BundleEdit) -> BundleEdit:
    def how(entries: Entries) -> None:
        for each in several:
            each(entries)

    return how


def plant_file(destination: str, content: bytes = b"x\n", mode: int = 0o644) -> BundleEdit:
    return lambda entries: put_entry(entries, destination, content, mode)


def delete_file(destination: str) -> BundleEdit:
    def how(entries: Entries) -> None:
        del entries[destination]

    return how


def move_file(old: str, new: str) -> BundleEdit:
    def how(entries: Entries) -> None:
        put_entry(entries, new, entries.pop(old).content or b"", 0o644)

    return how
