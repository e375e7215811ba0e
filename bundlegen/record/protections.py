"""The wording for the protections that a cluster had or requires, and that a change lacks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from bundlegen.store.entries import Protection

_DESCRIPTIONS: Final[Mapping[Protection, str]] = {
    "sealing": "The private keys in the bundles are NOT SEALED, although those of an earlier build were.",
    "signature": "The change was built WITHOUT A SIGNATURE, although an earlier build had one.",
    "image-signer": "The golden images require NO SIGNATURE, although those of an earlier build did.",
    "ca-key-encryption": "The CA key was NOT ENCRYPTED at build time, although an earlier one was, or the "
    "specification requires it.",
}


def summarize_lapsed_protections(protections: Iterable[Protection]) -> str:
    """Describe the protections that a change lacks. Return an empty string if there are none."""
    return " ".join(_DESCRIPTIONS[protection] for protection in protections)
