"""Recognition of the stores of bundlegen 0.1, which have certificates but no history.

Their history loads as an empty one. :mod:`bundlegen.change.legacy_store` reconstructs it for the next build.
"""

from __future__ import annotations

import os
from pathlib import Path

from bundlegen.errors import StoreError
from bundlegen.store import key_pairs
from bundlegen.store.history_file import HISTORY_FILE
from bundlegen.system.invocation import SPEC, Command


def is_legacy_store(store: Path) -> bool:
    """Return whether bundlegen 0.1 wrote the store. Load the history first, which reports one that was lost."""
    return not os.path.lexists(store / HISTORY_FILE) and key_pairs.has_leaf_certificates(store)


def require_history(store: Path) -> None:
    """Raise StoreError for a store of bundlegen 0.1, in a command that would mistake it for one without changes."""
    if is_legacy_store(store):
        raise StoreError(
            f"{store} was created by bundlegen 0.1, which kept no history",
            hint="to add the history without changing any bundle, build once with the specification that created the "
            f"cluster: {Command('build', SPEC)}",
        )
