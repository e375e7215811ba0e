"""Parsing of the index files in OCI and Docker image archives.

Sources: the OCI image layout, index and manifest specifications; Docker's ``image/spec/v1.2``; and containerd's
``core/images/archive``, which shows that an ``oci-layout`` file selects the format and where image names come from.
"""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from bundlegen.system.text import pluralize

MAX_JSON_BYTES: Final = 4 << 20
UNAME_MACHINE_BY_GOARCH: Final = {
    "amd64": "x86_64",
    "arm64": "aarch64",
    "arm": "armv7l",
    "386": "i686",
    "ppc64le": "ppc64le",
    "s390x": "s390x",
    "riscv64": "riscv64",
}
"""The output of ``uname -m`` for each Go architecture name that images use."""

_MAX_NESTING: Final = 4
_NAME_ANNOTATIONS: Final = ("io.containerd.image.name", "org.opencontainers.image.ref.name")
_DOCKER_REGISTRY: Final = "docker.io"
_DIGEST: Final = re.compile(r"sha256:([0-9a-f]{64})")
_COMPRESSION_MAGIC: Final = (b"\x1f\x8b", b"\x28\xb5\x2f\xfd")
_LISTABLE_NAME: Final = re.compile(r"(?=.*[/:@])[A-Za-z0-9][A-Za-z0-9._:/@-]{0,511}")
"""Excludes the bare tags that OCI layouts may use as names, because containerd prefixes them with the date."""
_SAVE_AGAIN_HINT: Final = "save the image again, or copy the archive again from its source"


class ImageError(ValueError):
    """An image archive is unusable. ``message`` continues a sentence that starts with the archive's path."""

    def __init__(self, message: str, hint: str = _SAVE_AGAIN_HINT) -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint


class ArchiveEntry(NamedTuple):
    """A file in an image archive. ``content`` is kept only if the file could be a JSON index file."""

    size: int
    sha256: str
    magic_bytes: bytes
    content: bytes | None = None


class Image(NamedTuple):
    """An image for one architecture, named as by ``uname -m``. ``config_digest`` is the image ID."""

    names: tuple[str, ...]
    config_digest: str
    architecture: str


def require_image_index(names: Container[str]) -> None:
    """Raise ImageError unless an archive with the files ``names`` has one that lists images."""
    if "manifest.json" not in names and not ("oci-layout" in names and "index.json" in names):
        raise ImageError("has neither manifest.json nor an OCI layout", "use an archive saved by skopeo or docker")


def parse_images(entries: Mapping[str, ArchiveEntry], links: Mapping[str, str]) -> tuple[Image, ...]:
    """Return the images described by an archive's files and links.

    Raises:
        ImageError: The archive is incomplete, damaged or contains no Linux image.
    """
    require_image_index(entries)
    if "oci-layout" in entries and "index.json" in entries:
        images = _add_repo_tags(tuple(image for image, _ in _parse_oci_layout(entries)), entries)
    else:
        images = tuple(_parse_docker_images(entries, links))
    if not images:
        raise ImageError("contains no image")
    return images


def is_multi_image_layout(entries: Mapping[str, ArchiveEntry]) -> bool:
    """Return whether a valid archive is an OCI layout with several images and no manifest.json."""
    if "manifest.json" in entries:
        return False
    return len(_require_list(_load_json_object(entries, "index.json").get("manifests"))) > 1


def render_docker_manifest(entries: Mapping[str, ArchiveEntry]) -> bytes | None:
    """Render the manifest.json that makes a valid OCI layout a Docker archive too, as ``docker save`` writes it.

    Returns:
        None if manifest.json cannot represent the names: it has no digests, and each tag must belong to one image.
    """
    items = []
    seen_names: set[str] = set()
    for image, layers in _parse_oci_layout(entries):
        # A name without a slash is a bare tag, which does not identify a repository.
        names = {normalize_image_name(name) for name in image.names if "/" in name}
        if not names or names & seen_names or any("@" in name for name in names):
            return None
        seen_names |= names
        items.append(
            {"Config": _blob_name({"digest": image.config_digest}), "RepoTags": sorted(names), "Layers": layers}
        )
    return json.dumps(items).encode()


def _parse_docker_images(entries: Mapping[str, ArchiveEntry], links: Mapping[str, str]) -> Iterator[Image]:
    """Yield the images of a Docker archive, verifying the checksums of uncompressed layers."""
    for manifest in _require_list(_load_json(entries, "manifest.json")):
        if not isinstance(manifest, dict):
            raise ImageError("has a malformed manifest.json")
        config_name, layers = str(manifest.get("Config", "")), _require_list(manifest.get("Layers"))
        config = _load_json_object(entries, config_name)
        rootfs = config.get("rootfs")
        diff_ids = _require_list(rootfs.get("diff_ids")) if isinstance(rootfs, dict) else []
        if len(diff_ids) != len(layers):
            raise ImageError(f"has {pluralize(len(layers), 'layer')}, but its configuration lists {len(diff_ids)}")
        for name, diff_id in zip(layers, diff_ids, strict=True):
            layer = _require_entry(entries, _resolve_link(str(name), links))
            if f"sha256:{layer.sha256}" != diff_id and not layer.magic_bytes.startswith(_COMPRESSION_MAGIC):
                raise ImageError(f"is damaged: the layer {escape_name(name)} has the wrong checksum")
        names = tuple(sorted(normalize_image_name(str(tag)) for tag in _require_list(manifest.get("RepoTags") or [])))
        yield Image(names, f"sha256:{entries[config_name].sha256}", _read_architecture(config))


def _parse_oci_layout(entries: Mapping[str, ArchiveEntry]) -> Iterator[tuple[Image, list[str]]]:
    """Yield each image of an OCI layout with the paths of its layers."""
    return _parse_oci_index(entries, _load_json_object(entries, "index.json"), (), _MAX_NESTING)


def _parse_oci_index(
    entries: Mapping[str, ArchiveEntry], index: Mapping[str, Any], names: tuple[str, ...], depth: int
) -> Iterator[tuple[Image, list[str]]]:
    """Yield the images of an OCI index and their layers, following nested indexes up to ``depth`` levels."""
    if depth == 0:
        raise ImageError("has too many levels of nested indexes")
    present_count = 0
    missing = ""
    for descriptor in _require_list(index.get("manifests")):
        if not isinstance(descriptor, dict):
            raise ImageError("has a malformed index")
        if _is_attestation(descriptor):
            continue
        image_names = names or _annotated_names(descriptor)
        blob = _blob_name(descriptor)
        if blob not in entries:
            # If only one platform was saved, the index still lists the others.
            missing = missing or blob
            continue
        present_count += 1
        document = _load_blob_object(entries, descriptor)
        if "manifests" in document:
            yield from _parse_oci_index(entries, document, image_names, depth - 1)
        else:
            yield _parse_oci_manifest(entries, document, image_names)
    if missing and not present_count:
        raise ImageError(f"is incomplete: {missing} is missing")


def _parse_oci_manifest(
    entries: Mapping[str, ArchiveEntry], manifest: Mapping[str, Any], names: tuple[str, ...]
) -> tuple[Image, list[str]]:
    """Return the image of an OCI manifest and the paths of its layers, verifying the configuration and the layers."""
    descriptor = manifest.get("config")
    if not isinstance(descriptor, dict):
        raise ImageError("has a manifest without a configuration")
    config = _load_blob_object(entries, descriptor)
    layers = []
    for layer in _require_list(manifest.get("layers")):
        if not isinstance(layer, dict):
            raise ImageError("has a malformed manifest")
        layers.append(_verify_blob(entries, layer))
    return Image(names, str(descriptor["digest"]), _read_architecture(config)), layers


def _add_repo_tags(images: tuple[Image, ...], entries: Mapping[str, ArchiveEntry]) -> tuple[Image, ...]:
    """Add the names from manifest.json, because some Docker versions omit full names from the OCI index."""
    if "manifest.json" not in entries:
        return images
    tags: dict[str, set[str]] = {}
    for item in _require_list(_load_json(entries, "manifest.json")):
        if isinstance(item, dict):
            digest = f"sha256:{str(item.get('Config', '')).rpartition('/')[2].removesuffix('.json')}"
            tags.setdefault(digest, set()).update(
                normalize_image_name(str(tag)) for tag in _require_list(item.get("RepoTags") or [])
            )
    merged = []
    for image in images:
        names = {name for name in image.names if "/" in name} | tags.get(image.config_digest, set())
        merged.append(image._replace(names=tuple(sorted(names)) or image.names))
    return tuple(merged)


def normalize_image_name(name: str) -> str:
    """Return the fully qualified name under which container runtimes store an image.

    This follows ``ParseDockerRef`` in ``distribution/reference``, which containerd, skopeo and podman use.
    """
    registry, slash, rest = name.partition("/")
    if not slash or not (registry == "localhost" or "." in registry or ":" in registry):
        registry, rest = _DOCKER_REGISTRY, name
    if registry == _DOCKER_REGISTRY and "/" not in rest:
        rest = f"library/{rest}"
    tagged = "@" in rest or ":" in rest.rpartition("/")[2]
    return f"{registry}/{rest}" if tagged else f"{registry}/{rest}:latest"


def _annotated_names(descriptor: Mapping[str, Any]) -> tuple[str, ...]:
    annotations = descriptor.get("annotations")
    if not isinstance(annotations, dict):
        return ()
    return next(((str(annotations[key]),) for key in _NAME_ANNOTATIONS if annotations.get(key)), ())


def _is_attestation(descriptor: Mapping[str, Any]) -> bool:
    annotations, platform = descriptor.get("annotations"), descriptor.get("platform")
    is_marked = isinstance(annotations, dict) and annotations.get("vnd.docker.reference.type") == "attestation-manifest"
    return is_marked or (isinstance(platform, dict) and platform.get("os") == "unknown")


def _blob_name(descriptor: Mapping[str, Any]) -> str:
    match = _DIGEST.fullmatch(str(descriptor.get("digest", "")))
    if match is None:
        raise ImageError("refers to a blob by a digest other than SHA-256")
    return f"blobs/sha256/{match[1]}"


def _verify_blob(entries: Mapping[str, ArchiveEntry], descriptor: Mapping[str, Any]) -> str:
    """Check the checksum and size of the blob that a descriptor refers to, and return its path."""
    name = _blob_name(descriptor)
    entry = _require_entry(entries, name)
    if entry.sha256 != name.rpartition("/")[2] or entry.size != descriptor.get("size"):
        raise ImageError(f"is damaged: {name} has the wrong checksum or size")
    return name


def _load_blob_object(entries: Mapping[str, ArchiveEntry], descriptor: Mapping[str, Any]) -> Mapping[str, Any]:
    return _load_json_object(entries, _verify_blob(entries, descriptor))


def _read_architecture(config: Mapping[str, Any]) -> str:
    """Return the ``uname -m`` name of an image's architecture, rejecting images that are not for Linux."""
    system, architecture = str(config.get("os", "")), str(config.get("architecture", ""))
    if system != "linux":
        raise ImageError(
            f"is an image for {escape_name(system or 'an unknown OS')}, not for Linux", "download the Linux image"
        )
    if architecture not in UNAME_MACHINE_BY_GOARCH:
        known = ", ".join(sorted(UNAME_MACHINE_BY_GOARCH))
        raise ImageError(
            f"has the unsupported architecture {escape_name(architecture)}", f"download an image for one of: {known}"
        )
    return UNAME_MACHINE_BY_GOARCH[architecture]


def _resolve_link(name: str, links: Mapping[str, str]) -> str:
    """Follow the links that older Docker archives use for duplicate layers."""
    for _ in range(_MAX_NESTING):
        if name not in links:
            break
        name = links[name]
    return posixpath.normpath(name)


def _require_entry(entries: Mapping[str, ArchiveEntry], name: str) -> ArchiveEntry:
    if name not in entries:
        raise ImageError(f"is incomplete: {escape_name(name)} is missing")
    return entries[name]


def _load_json_object(entries: Mapping[str, ArchiveEntry], name: str) -> Mapping[str, Any]:
    value = _load_json(entries, name)
    if not isinstance(value, dict):
        raise ImageError(f"is damaged: {escape_name(name)} is not an object")
    return value


def _load_json(entries: Mapping[str, ArchiveEntry], name: str) -> Any:
    content = _require_entry(entries, name).content
    if content is None:
        raise ImageError(f"has an index file of more than {MAX_JSON_BYTES >> 20} MiB: {escape_name(name)}")
    try:
        return json.loads(content)
    except (ValueError, RecursionError) as error:
        raise ImageError(f"is damaged: {escape_name(name)} is not JSON") from error


def _require_list(value: Any) -> list[Any]:
    if not isinstance(value, list):
        raise ImageError("has a malformed index")
    return value


def escape_name(name: object) -> str:
    """Truncate an untrusted name and escape its non-ASCII and control characters for use in a message."""
    return ascii(str(name)[:120])[1:-1]


def list_image_references(images: Sequence[Image]) -> tuple[tuple[str, str], ...]:
    """Return the sorted pairs of image ID and name by which a runtime can be asked for ``images``."""
    pairs = {(image.config_digest, name) for image in images for name in image.names if _LISTABLE_NAME.fullmatch(name)}
    return tuple(sorted(pairs))


def find_common_architecture(images_by_archive: Mapping[str, Sequence[Image]]) -> str:
    """Return the architecture that all archives share, or an empty string if they share several.

    Raises:
        ValueError: The archives have no architecture in common.
    """
    common: set[str] = set()
    first = ""
    for name, images in images_by_archive.items():
        machines = {image.architecture for image in images}
        if first and not common & machines:
            common_names, other_names = ", ".join(sorted(common)), ", ".join(sorted(machines))
            raise ValueError(f"{first} is for {common_names}, but {name} is for {other_names}")
        common = common & machines if first else machines
        first = first or name
    return common.pop() if len(common) == 1 else ""
