"""Recognition of files that a ticket system, a mail client or FTP has treated as text."""

from __future__ import annotations

import re
from typing import Final

CONVERTED_LINE_ENDS: Final = "its line ends were converted; transfer it in binary mode or in a ZIP archive"
HEAD_BYTES: Final = 1 << 20
_MAX_LOST_FRACTION: Final = 1 / 4096


def has_converted_line_ends(head: bytes) -> bool:
    """Return whether the first ``HEAD_BYTES`` of a file that bundlegen wrote show a conversion of its line ends."""
    if re.match(rb"[ -~]{8,}\r", head):
        return True
    declared = re.search(rb'\n  MS_whole="(\d{1,12})"\n', head)
    if declared is None or b"\r\n" in head:
        return False
    # A conversion to LF changes only the compressed part of a bundle, which has a CRLF about every 64 KiB.
    lost_bytes = int(declared[1]) - len(head)
    return len(head) >= HEAD_BYTES or 0 < lost_bytes < len(head) * _MAX_LOST_FRACTION
