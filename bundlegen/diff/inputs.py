"""Inputs of a comparison: bundles read from disk, and bundles that exist only as a plan. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any, Final, TypeAlias

import yaml

from bundlegen import layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.errors import VerificationError
from bundlegen.reader.bundle_file import Bundle, ManifestLine, parse_bundle_conf
from bundlegen.reader.image_index import ImageIndexEntry

EXTRA_ARGS_PREFIX: Final = "ClusterConfiguration.etcd.local.extraArgs."
POD_COMMAND_PREFIX: Final = "Pod.spec.containers.0.command."
_MAX_YAML_DEPTH: Final = 32


@dataclass(frozen=True)
class PlannedBundle:
    """A bundle plan that offers the same interface as a ``Bundle`` read from disk.

    Attributes:
        plan: The bundle as this version of bundlegen would build it.
        made_by: The version of bundlegen that built the actual bundle. Empty means this version.
        files: The checksums that the history recorded for the installed files, excluding PKI files. Empty if unknown.
            If a recorded checksum differs from the plan, only the checksum of that file is known, not its content.
        images: Empty, because a plan does not know the compressed image archives.
    """

    plan: BundlePlan
    made_by: str = ""
    files: Mapping[str, str] = field(default_factory=dict)
    images: tuple[ImageIndexEntry, ...] = ()

    @property
    def path(self) -> Path:
        """The file name that the bundle has once it is built."""
        return Path(layout.bundle_name(self.plan.host))

    @property
    def owner(self) -> str:
        """The name of the host that the bundle is for."""
        return self.plan.host

    @property
    def is_base(self) -> bool:
        """Whether this is a base bundle."""
        return self.plan.kind == layout.KIND_BASE

    @cached_property
    def conf(self) -> Mapping[str, str]:
        """The values of bundle.conf, with the version taken from ``made_by``."""
        values = parse_bundle_conf(self.content(layout.BUNDLE_CONF) or b"")
        if self.made_by:
            values["BUNDLEGEN_VERSION"] = self.made_by
        return values

    @cached_property
    def manifest(self) -> tuple[ManifestLine, ...]:
        """The lines of MANIFEST. Recorded checksums take precedence over planned ones."""
        checksums = {entry.destination: entry.sha256 for entry in self.plan.entries}
        if self.files:
            for destination in self.plan.installed_config_checksums:
                checksums.pop(destination, None)
            checksums.update(self.files)
        modes = {entry.destination: entry.mode for entry in self.plan.entries}
        return tuple(
            ManifestLine(modes.get(destination, layout.MODE_PLAIN), layout.OWNER, checksum, destination)
            for destination, checksum in sorted(checksums.items())
        )

    @cached_property
    def destinations(self) -> frozenset[str]:
        """The destinations that MANIFEST lists."""
        return frozenset(line.destination for line in self.manifest)

    def content(self, destination: str) -> bytes | None:
        """Return the content of a file, or None if the file is absent or only its checksum is known."""
        entry = next((entry for entry in self.plan.entries if entry.destination == destination), None)
        if entry is None or self.files.get(destination, entry.sha256) != entry.sha256:
            return None
        return entry.content


DiffInput: TypeAlias = Bundle | PlannedBundle


def has_only_checksum(bundle: DiffInput, destination: str) -> bool:
    """Return whether the bundle lists the file but its content is unavailable."""
    return destination in bundle.destinations and bundle.content(destination) is None


def read_yaml_values(bundle: DiffInput, destination: str) -> Mapping[str, str]:
    """Return the flattened values of a YAML file in the bundle, or an empty mapping if the file is absent.

    Raises:
        VerificationError: The file cannot be parsed.
    """
    content = bundle.content(destination)
    try:
        return {} if content is None else flatten_yaml(content)
    except ValueError as error:
        raise VerificationError(f"{bundle.path}: {destination} is {error}") from error


@lru_cache(maxsize=64)
def flatten_yaml(content: bytes) -> Mapping[str, str]:
    """Map the dotted path of every value in a YAML stream to that value, as a string.

    A path starts with the ``kind`` of its document, as in ``ClusterConfiguration.etcd.local.extraArgs.name``. List
    items are numbered from 0. There are two exceptions: name/value pairs are keyed by name, and the flags in the
    command of a Pod are keyed by flag.

    Raises:
        ValueError: The YAML is invalid, is nested too deeply, or contains an alias.
    """
    values: dict[str, str] = {}
    try:
        _require_bounded_yaml(content)
        for document in yaml.load_all(content, Loader=yaml.CBaseLoader):
            kind = document.get("kind") if isinstance(document, dict) else None
            values.update(_walk_leaves(document, (kind,) if isinstance(kind, str) else ()))
    except (yaml.YAMLError, UnicodeDecodeError) as error:
        raise ValueError("not valid YAML") from error
    return values


def _require_bounded_yaml(content: bytes) -> None:
    """Raise ValueError for deep nesting or an alias, either of which lets a small file exhaust memory."""
    depth = 0
    for event in yaml.parse(content.decode("utf-8"), Loader=yaml.CSafeLoader):
        if isinstance(event, yaml.CollectionStartEvent):
            depth += 1
        elif isinstance(event, yaml.CollectionEndEvent):
            depth -= 1
        if depth > _MAX_YAML_DEPTH or isinstance(event, yaml.AliasEvent):
            raise ValueError("a YAML file that contains an alias or is nested too deeply")


def _walk_leaves(node: Any, path: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    """Yield the dotted path and text of every scalar and empty collection in a YAML node."""
    if isinstance(node, dict) and node:
        for key, child in node.items():
            yield from _walk_leaves(child, (*path, key))
    elif isinstance(node, list) and node:
        for index, item in enumerate(node):
            if isinstance(item, dict) and item.keys() == {"name", "value"} and item["name"]:
                yield from _walk_leaves(item["value"], (*path, str(item["name"])))
            else:
                yield from _walk_leaves(item, (*path, str(index)))
    else:
        name, text = ".".join(path), str(node)
        if name.startswith(POD_COMMAND_PREFIX) and text.startswith("--"):
            flag, _, text = text.partition("=")
            name = f"{POD_COMMAND_PREFIX}{flag}"
        yield name, text
