"""Text helpers for the change record."""

from __future__ import annotations

from collections.abc import Sequence

from bundlegen.record.blocks import VerbatimText
from bundlegen.system.text import clean_free_text


def join_with_and(names: Sequence[str]) -> str:
    """Join names into an English list, such as ``infra0, infra1 and infra2``."""
    return " and ".join([", ".join(names[:-1]), names[-1]] if len(names) > 1 else names)


def quorum_size(members: int) -> int:
    """Return the number of members that form a majority in a cluster of the given size."""
    return members // 2 + 1


def make_verbatim(text: str) -> VerbatimText:
    """Turn untrusted text into one line that the record shows as it is.

    The result must be an entire cell, list item or paragraph, because concatenation turns it into an ordinary string.
    """
    return VerbatimText(clean_free_text(text))


def format_ca_round(ca_round: str) -> str:
    """Return a suffix that names the round of a CA rotation, such as ``, round 1 of 2``, or "" for other changes."""
    suffixes = {"": "", "now": ", in a single round", "renewal": ", renewing the CA certificate in a single round"}
    return suffixes.get(ca_round, f", round {ca_round} of 2")
