"""What is compared: bundles that were read, and bundles that were only planned. Pure."""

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
from bundlegen.verify.image_index import ImageIndexEntry
from bundlegen.verify.reader import Bundle, ManifestLine, parse_bundle_conf

EXTRA_ARGS_PREFIX: Final = "ClusterConfiguration.etcd.local.extraArgs."
POD_COMMAND_PREFIX: Final = "Pod.spec.containers.0.command."
_DEEPEST: Final = 32


@dataclass(frozen=True)
class PlannedBundle:
    """A bundle that is not at hand: what its plan says of it, and what was written down when it was made.

    Of images beside it nothing is known. ``made_by``: the version of bundlegen that made it, empty for this one;
    ``files``: the sums that the files had which it placed, the PKI's apart, empty if they are not known. Of a file that
    came out otherwise than it would now, the sum is all that is known.
    """

    plan: BundlePlan
    made_by: str = ""
    files: Mapping[str, str] = field(default_factory=dict)
    images: tuple[ImageIndexEntry, ...] = ()

    @property
    def path(self) -> Path:
        return Path(layout.bundle_name(self.plan.host))

    @property
    def owner(self) -> str:
        return self.plan.host

    @property
    def is_base(self) -> bool:
        return self.plan.kind == layout.KIND_BASE

    @cached_property
    def conf(self) -> Mapping[str, str]:
        found = parse_bundle_conf(self.content(layout.BUNDLE_CONF) or b"")
        return found | ({"BUNDLEGEN_VERSION": self.made_by} if self.made_by else {})

    @cached_property
    def manifest(self) -> tuple[ManifestLine, ...]:
        planned = {each.destination: each for each in self.plan.entries}
        sums = {name: each.sha256 for name, each in planned.items()}
        if self.files:
            placed = self.plan.installed_config_checksums
            sums = {name: digest for name, digest in sums.items() if name not in placed} | dict(self.files)
        modes = {name: planned[name].mode if name in planned else layout.MODE_PLAIN for name in sums}
        return tuple(ManifestLine(modes[name], layout.OWNER, sums[name], name) for name in sorted(sums))

    @cached_property
    def destinations(self) -> frozenset[str]:
        return frozenset(line.destination for line in self.manifest)

    def content(self, destination: str) -> bytes | None:
        found = next((each for each in self.plan.entries if each.destination == destination), None)
        if found is None or self.files.get(destination, found.sha256) != found.sha256:
            return None
        return found.content


DiffInput: TypeAlias = Bundle | PlannedBundle


def has_only_checksum(side: DiffInput, destination: str) -> bool:
    """Whether there is such a file, and nothing but its sum is known."""
    return destination in side.destinations and side.content(destination) is None


def read_yaml_values(side: DiffInput, destination: str) -> Mapping[str, str]:
    """The values of a YAML file by their paths, etcd's flags by their names; empty if there is no such file.

    Raises VerificationError if it cannot be read.
    """
    content = side.content(destination)
    try:
        return {} if content is None else yaml_values(content)
    except ValueError as error:
        raise VerificationError(f"{side.path}: {destination} is {error}") from error


@lru_cache(maxsize=64)
def yaml_values(text: bytes) -> Mapping[str, str]:
    """Every value by its path, such as ``ClusterConfiguration.etcd.local.extraArgs.name``, as the text that it is.

    The first part is the document's ``kind``. A list's items are numbered from 0, unless they are a ``name`` and a
    ``value``, where the name is used, or etcd's flags. Raises ValueError if the text is not plain YAML: with aliases, a
    small file describes a huge one.
    """
    found: dict[str, str] = {}
    try:
        _check_plain(text)
        for document in yaml.load_all(text, Loader=yaml.CBaseLoader):
            kind = document.get("kind") if isinstance(document, dict) else None
            found |= _leaves(document, (kind,) if isinstance(kind, str) else ())
    except (yaml.YAMLError, UnicodeDecodeError) as error:
        raise ValueError("not YAML that can be read") from error
    return found


def _check_plain(text: bytes) -> None:
    """Raises ValueError if it is nested without end or has an alias."""
    depth = 0
    for event in yaml.parse(text.decode("utf-8"), Loader=yaml.CSafeLoader):
        depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
        if depth > _DEEPEST or isinstance(event, yaml.AliasEvent):
            raise ValueError("not YAML that can be read")


def _leaves(value: Any, path: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    if isinstance(value, dict) and value:
        for key, each in value.items():
            yield from _leaves(each, (*path, key))
    elif isinstance(value, list) and value:
        for number, each in enumerate(value):
            if isinstance(each, dict) and each.keys() == {"name", "value"} and each["name"]:
                yield from _leaves(each["value"], (*path, str(each["name"])))
            else:
                yield from _leaves(each, (*path, str(number)))
    else:
        name = ".".join(path)
        text = value if isinstance(value, str) else "[]" if isinstance(value, list) else "{}"
        if name.startswith(POD_COMMAND_PREFIX) and text.startswith("--"):
            flag, _, text = text.partition("=")
            name = f"{POD_COMMAND_PREFIX}{flag}"
        yield name, text
