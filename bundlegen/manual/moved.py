"""The former names of topics, which records, scripts and the messages of installed bundles still use."""

from __future__ import annotations

from typing import Final

MOVED_PAGES: Final = {
    "specification": "fields",
}
"""The topic that replaces each former page. The sections of the page have moved with it."""

MOVED_SECTIONS: Final = {
    "bake-an-image-manually": "golden-images/with-your-own-packer-template",
    "bake-an-image-with-packer": "golden-images/with-the-generated-templates",
    "if-the-first-boot-fails": "golden-images/the-first-boot",
    "the-specification": "fields",
}
"""The topic that replaces each former anchor."""


def list_current_names(name: str) -> list[str]:
    """Return the topics that may have replaced ``name``, which is a page, an anchor or ``PAGE/ANCHOR``."""
    page, _, anchor = name.partition("/")
    candidates = []
    if page in MOVED_PAGES:
        successor = MOVED_PAGES[page]
        candidates.append(f"{successor.partition('/')[0]}/{anchor}" if anchor else successor)
    if section := MOVED_SECTIONS.get(anchor or page):
        candidates.append(section)
    return candidates
