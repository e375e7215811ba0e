"""The choice of the makeself stub for a cluster, which must not depend on makeself once the cluster exists.

A distribution update can remove makeself or bring an unknown version at any time, so the store keeps a copy of the
stub. It keeps makeself's unmodified text, which a later bundlegen can adapt differently. A copy is used only if it
results in a known template, so it needs no more trust than makeself's own output.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path
from typing import Final

from bundlegen.bundle.stub import MakeselfStub, make_stub, reuse_stub
from bundlegen.store.private_files import replace_private_file
from bundlegen.store.storage_states import normalize_text
from bundlegen.system.files import open_regular_file

STUB_FILE: Final = "makeself-stub"
_MAX_STUB_BYTES: Final = 256 * 1024


def obtain_stub(store: Path) -> MakeselfStub:
    """Return the stub in ``store``, which need not exist, or else that of the installed makeself.

    Raises:
        ToolError: makeself is missing, fails or is unsupported, and there is no copy of the stub.
    """
    return _read_stub(store / STUB_FILE) or _make_shared_stub()


def save_stub(store: Path, stub: MakeselfStub) -> None:
    """Keep ``stub`` in a locked store, unless the store has a usable one."""
    if _read_stub(store / STUB_FILE) is None:
        replace_private_file(store / STUB_FILE, (stub.original or stub.template).encode())


@cache
def _make_shared_stub() -> MakeselfStub:
    """Run makeself only once for all specifications of a command. The stub does not depend on the cluster."""
    return make_stub()


def _read_stub(path: Path) -> MakeselfStub | None:
    try:
        with open_regular_file(path) as stream:
            return reuse_stub(normalize_text(stream.read(_MAX_STUB_BYTES)))
    except OSError:
        return None
