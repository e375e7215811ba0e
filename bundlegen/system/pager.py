"""Display of long text in the user's pager."""

from __future__ import annotations

import os
import shlex
import shutil
import sys

from bundlegen.system import process
from bundlegen.system.console import Console


def show_text(text: str, console: Console) -> None:
    """Show ``text`` in a pager if it does not fit on the terminal, and print it otherwise.

    The pager is ``$PAGER``, less or more. An empty ``PAGER`` turns it off.
    """
    encoding = getattr(sys.stdout, "encoding", None) or "utf-8"
    encoded = text.encode(encoding, "replace")
    is_terminal = sys.stdout is not None and sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
    needs_pager = is_terminal and text.count("\n") + 1 >= shutil.get_terminal_size().lines
    if not (needs_pager and any(process.run_on_terminal(argv, encoded + b"\n") for argv in _list_pagers())):
        console.print_result(encoded.decode(encoding))


def _list_pagers() -> list[list[str]]:
    """Return the commands to try, in order."""
    defaults = [["less"], ["more"]]
    if "PAGER" not in os.environ:
        return defaults
    try:
        argv = shlex.split(os.environ["PAGER"])
    except ValueError:
        return defaults
    return [argv, *defaults] if argv else []
