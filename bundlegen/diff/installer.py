"""Comparison of the scripts that run as root, function by function."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal, NamedTuple, TypeAlias

from bundlegen import __version__, layout, releases
from bundlegen.bundle import install_script
from bundlegen.bundle.effect_gate import TABLE_PART
from bundlegen.bundle.entry import sha256
from bundlegen.diff.shell_script import PartKind, ScriptPart, split_script
from bundlegen.errors import UsageError
from bundlegen.reader import known_scripts
from bundlegen.reader.bundle_file import Bundle
from bundlegen.system.files import read_small_file

PartStatus: TypeAlias = Literal["added", "changed", "removed", "moved", "comments"]

EFFECTS_LAYER: Final = "effects"
READ_ONLY_LAYERS: Final = ("health", "checks", "facts", "bundle", "core")
_TOP_LAYER: Final = "main"
_HOST_CHANGING_LAYERS: Final = (
    TABLE_PART,
    EFFECTS_LAYER,
    "steps",
    "operations",
    "verbs",
    _TOP_LAYER,
    "golden",
    "scratch",
)
_INSTALLER_SCRIPTS: Final = (layout.INSTALLER, layout.IMAGE_SCRIPT)
_INSTALLER_START: Final = re.compile(rb"#!/bin/bash[^\n]*\n#[^\n]*bundlegen[^\n]*installer")
_CONTROL_PLANE_MARK: Final = b"control plane"
_MAX_INSTALLER_BYTES: Final = 16 << 20
_MAX_MATCHED_LINES: Final = 1000
"""A longer part is shown as replaced, because the time for matching lines grows faster than their number."""


class InstallerPair(NamedTuple):
    """The scripts of two releases for one kind of host, by destination.

    An unrecognized version is empty. A side has no scripts if it has no bundle for that kind of host.
    """

    role: str
    old_version: str
    new_version: str
    old_scripts: Mapping[str, bytes]
    new_scripts: Mapping[str, bytes]

    @property
    def scripts_only_in_old(self) -> list[str]:
        """The scripts that only the old bundle has. Other bundles of the new release may still have them."""
        return [name for name in self.old_scripts if name not in self.new_scripts]

    @property
    def scripts_only_in_new(self) -> list[str]:
        """The scripts that only the new bundle has. Other bundles of the old release may have had them."""
        return [name for name in self.new_scripts if name not in self.old_scripts]


class PartChange(NamedTuple):
    """A part of an installer that differs.

    Attributes:
        layer: Its layer in the new installer, unless it was removed. For another script, the path of that script.
        status: ``moved`` means that only the layer differs, and ``comments`` that only the preceding comments do.
        lines: The hunks of a unified diff.
    """

    layer: str
    name: str
    kind: PartKind
    status: PartStatus
    lines: tuple[str, ...]

    @property
    def can_change_host(self) -> bool:
        """Whether the layer may change a host, or call code that does. That is assumed of any unknown layer."""
        return self.layer not in READ_ONLY_LAYERS

    def count_lines(self, sign: Literal["+", "-"]) -> int:
        """Return the number of added or removed lines."""
        return sum(line.startswith(sign) for line in self.lines)


def pair_installers(old_bundles: Sequence[Bundle], new_bundles: Sequence[Bundle]) -> tuple[InstallerPair, ...]:
    """Return each distinct pair of differing installers. A new host is compared with another host of its kind.

    If the releases differ, a kind of host that only one side has gets a pair too, so that it is not overlooked.
    """
    by_kind = {bundle.is_control_plane: bundle for bundle in old_bundles}
    by_owner = {(bundle.owner, bundle.is_control_plane): bundle for bundle in old_bundles}
    candidates: list[tuple[Bundle | None, Bundle | None]] = [
        (by_owner.get((new.owner, new.is_control_plane)) or by_kind.get(new.is_control_plane), new)
        for new in new_bundles
    ]
    new_kinds = {bundle.is_control_plane for bundle in new_bundles}
    candidates += [(old, None) for kind, old in by_kind.items() if kind not in new_kinds]
    releases_differ = len({bundle.conf["BUNDLEGEN_VERSION"] for bundle in (*old_bundles, *new_bundles)}) > 1
    pairs = {}
    for old, new in candidates:
        checksums = _list_checksums(old), _list_checksums(new)
        differs = any(one and other and one != other for one, other in zip(*checksums, strict=True))
        if checksums not in pairs and (differs if old and new else releases_differ):
            is_control_plane = any(bundle and bundle.is_control_plane for bundle in (old, new))
            pairs[checksums] = InstallerPair(
                "control planes" if is_control_plane else "members",
                known_scripts.detect_installer_version(old) if old else "",
                known_scripts.detect_installer_version(new) if new else "",
                _list_scripts(old) if old else {},
                _list_scripts(new) if new else {},
            )
    return tuple(pairs.values())


def _list_checksums(bundle: Bundle | None) -> tuple[str, ...]:
    return tuple(known_scripts.get_manifest_checksum(bundle, name) if bundle else "" for name in _INSTALLER_SCRIPTS)


def _list_scripts(bundle: Bundle) -> dict[str, bytes]:
    contents = {name: bundle.content(name) or b"" for name in sorted(bundle.destinations)}
    return {name: text for name, text in contents.items() if name in _INSTALLER_SCRIPTS or text.startswith(b"#!")}


def pair_extracted_installers(old: Path, new: Path) -> InstallerPair | None:
    """Return the pair of two ``install.sh`` files, or None unless both paths are such files.

    Raises:
        UsageError: They are for different kinds of host.
    """
    with suppress(OSError):
        old_script, new_script = (read_small_file(path, _MAX_INSTALLER_BYTES) for path in (old, new))
        if _INSTALLER_START.match(old_script) and _INSTALLER_START.match(new_script):
            if len({_CONTROL_PLANE_MARK in script.split(b"\n", 2)[1] for script in (old_script, new_script)}) > 1:
                raise UsageError(
                    f"one of {old} and {new} is the installer of a member, and the other that of a control plane",
                    hint="extract both from bundles of the same kind of host",
                )
            versions = _detect_version(old_script), _detect_version(new_script)
            return InstallerPair("", *versions, {layout.INSTALLER: old_script}, {layout.INSTALLER: new_script})
    return None


def _detect_version(script: bytes) -> str:
    checksum = sha256(script)
    if checksum in map(known_scripts.current_installer_sha256, (layout.KIND_HOST, layout.ROLE_CONTROL_PLANE)):
        return __version__
    return next(iter(releases.list_installer_releases(checksum)), "")


def compare_installers(pair: InstallerPair) -> list[PartChange]:
    """Return the parts that differ in the scripts that both sides have. The table of allowed effects comes first."""
    shared = pair.old_scripts.keys() & pair.new_scripts.keys()
    keys = {
        key
        for scripts in (pair.old_scripts, pair.new_scripts)
        for key in _index_parts({name: scripts[name] for name in shared})
    }
    old_parts = _index_parts(_add_image_script(pair.old_scripts))
    new_parts = _index_parts(_add_image_script(pair.new_scripts))
    changes = (_compare_parts(old_parts.get(key), new_parts.get(key)) for key in keys)
    return sorted(filter(None, changes), key=lambda change: (_rank_layer(change.layer), change))


def _add_image_script(scripts: Mapping[str, bytes]) -> Mapping[str, bytes]:
    """Complete this release's installer for members, so that what has moved into image.sh does not look removed."""
    if scripts.get(layout.INSTALLER) == install_script.build_install_script():
        return {layout.IMAGE_SCRIPT: install_script.build_image_script(), **scripts}
    return scripts


def split_installer(scripts: Mapping[str, bytes]) -> list[ScriptPart]:
    """Return the parts of install.sh and image.sh, as far as they are among ``scripts``."""
    texts = (scripts.get(name, b"").decode("utf-8", "backslashreplace") for name in _INSTALLER_SCRIPTS)
    return [part for text in texts for part in split_script(text, _TOP_LAYER)]


def _index_parts(scripts: Mapping[str, bytes]) -> dict[tuple[str, PartKind, str], ScriptPart]:
    """Return the parts by their scope, kind and name. Parts that share these are joined."""
    parts: dict[tuple[str, PartKind, str], ScriptPart] = {}
    for destination, script in scripts.items():
        # install.sh sources image.sh, so they share their names.
        scope = _TOP_LAYER if destination in _INSTALLER_SCRIPTS else destination
        for part in split_script(script.decode("utf-8", "backslashreplace"), scope):
            if scope != _TOP_LAYER:
                part.layer = scope
            first = parts.setdefault((scope, part.kind, part.name), part)
            if first is not part:
                first.comments += part.comments
                first.code += part.code
                first.layer = min(first.layer, part.layer, key=_rank_layer)
    return parts


def _compare_parts(old: ScriptPart | None, new: ScriptPart | None) -> PartChange | None:
    part = new or old
    if part is None or old == new:
        return None
    old_code, new_code = (side.code if side else [] for side in (old, new))
    status: PartStatus
    if old_code != new_code:
        status = "changed" if old_code and new_code else "added" if new_code else "removed"
    else:
        status = "moved" if old and new and old.layer != new.layer else "comments"
    old_lines, new_lines = ([*side.comments, *side.code] if side else [] for side in (old, new))
    if old_lines == new_lines and status == "comments":
        return None
    return PartChange(part.layer, part.name, part.kind, status, tuple(_diff_lines(old_lines, new_lines)))


def _diff_lines(old: list[str], new: list[str]) -> Iterator[str]:
    if old != new and max(len(old), len(new)) > _MAX_MATCHED_LINES:
        yield from ("@@", *(f"-{line}" for line in old), *(f"+{line}" for line in new))
        return
    # The first two lines name the files. Line numbers would be relative to the part, and so of no use.
    for line in [*difflib.unified_diff(old, new, lineterm="")][2:]:
        yield "@@" if line.startswith("@@") else line


def _rank_layer(layer: str) -> int:
    order = (*_HOST_CHANGING_LAYERS, "", *READ_ONLY_LAYERS)
    return order.index(layer if layer in order else "")
