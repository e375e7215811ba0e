"""The files that a desktop operating system adds to a directory."""

from __future__ import annotations

import re
from typing import Final

_SYSTEM_FILES: Final = {
    "macOS": r"\._.*|\.(DS_Store|Spotlight-V100|Trashes|fseventsd|TemporaryItems|DocumentRevisions-V100)|__MACOSX",
    "Windows": r"(eh)?thumbs\.db|desktop\.ini|System Volume Information|\$RECYCLE\.BIN|.*Zone\.Identifier",
}


def explain_system_file(name: str) -> str:
    """Return the origin and the remedy for a file that is named like one of them, or an empty string."""
    for system, pattern in _SYSTEM_FILES.items():
        if re.fullmatch(pattern, name.rpartition("/")[2], re.IGNORECASE):
            return f"{system} leaves such files on a drive or in a ZIP archive, so delete it and verify again"
    return ""
