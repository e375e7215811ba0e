"""Ways to change what is in a bundle, for somebody who knows the format."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

from bundlegen import layout
from tests.support.bundle_verification import Entries, put

How = Callable[[Entries], None]


def edit(destination: str, old: bytes, new: bytes, *, mode: int | None = None) -> How:
    def how(entries: Entries) -> None:
        content = entries[destination].content or b""
        assert old in content, (destination, old)
        put(entries, destination, content.replace(old, new, 1), mode or entries[destination].mode)

    return how


def conf(**values: str) -> How:
    def how(entries: Entries) -> None:
        text = (entries[layout.CONF].content or b"").decode()
        for key, value in values.items():
            text, changed = re.subn(rf"^{key}='[^']*'$", f"{key}='{value}'", text, flags=re.MULTILINE)
            assert changed == 1
        put(entries, layout.CONF, text.encode(), layout.MODE_SECRET)

    return how


def specification(**fields: Any) -> How:
    """A field of cluster.json, by its path with ``__`` between the parts."""

    def how(entries: Entries) -> None:
        found = json.loads(entries[layout.SPECIFICATION].content or b"")
        for path, value in fields.items():
            *parents, last = path.split("__")
            place = found
            for each in parents:
                place = place[int(each)] if isinstance(place, list) else place[each]
            place[last] = value
        text = json.dumps(found, indent=2) + "\n"
        put(entries, layout.SPECIFICATION, text.encode(), layout.MODE_SECRET)

    return how


def both(*several: How) -> How:
    def how(entries: Entries) -> None:
        for each in several:
            each(entries)

    return how


def plant(destination: str, content: bytes = b"x\n", mode: int = 0o644) -> How:
    return lambda entries: put(entries, destination, content, mode)


def gone(destination: str) -> How:
    def how(entries: Entries) -> None:
        del entries[destination]

    return how


def moved(old: str, new: str) -> How:
    def how(entries: Entries) -> None:
        put(entries, new, entries.pop(old).content or b"", 0o644)

    return how
