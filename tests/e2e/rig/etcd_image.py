"""The choice of the etcd image: the archive that BUNDLEGEN_E2E_ETCD_ARCHIVE names, or one built from Debian's etcd."""

from __future__ import annotations

import io
import json
import os
import sys
import tarfile
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

from bundlegen.images.archive import read_archive, read_tar_blocks
from bundlegen.images.contents import ImageError
from bundlegen.kubernetes import parse_etcd_version
from bundlegen.upstream import get_default_version
from tests.e2e.rig import cache, images
from tests.older import PREVIOUS_ETCD_TAG

VARIABLE = "BUNDLEGEN_E2E_ETCD_ARCHIVE"
TOOLS = ("etcd", "etcdctl", "etcdutl")


class ChosenImage(NamedTuple):
    """The archive that the variable names, its checksum, and the tag of its image."""

    path: Path
    sha256: str
    tag: str


def find_chosen_image() -> ChosenImage | None:
    """Return the image that the variable names, if it is set. Exit if that is unusable."""
    value = os.environ.get(VARIABLE)
    return _read_image(value) if value else None


@lru_cache
def _read_image(value: str) -> ChosenImage:
    source = Path(value).resolve()
    try:
        content = read_archive(source)
    except ImageError as error:
        sys.exit(f"{VARIABLE}={value}: the archive {error.message} ({error.hint})")
    except OSError as error:
        sys.exit(f"{VARIABLE}={value}: {error.strerror}")
    if len({image.architecture for image in content.images}) != len(content.images):
        sys.exit(f"{VARIABLE}={value}: the archive contains several images (save only the etcd image)")
    tags = [name.rpartition(":")[2] for image in content.images for name in image.names]
    tag = next(filter(parse_etcd_version, tags), None)
    if tag is None:
        sys.exit(f"{VARIABLE}={value}: the image has no tag with a version (save it as registry.k8s.io/etcd:TAG)")
    return ChosenImage(source, content.sha256, tag)


def add_image_tag(spec: dict[str, Any]) -> dict[str, Any]:
    """Return a specification with the chosen image's tag, unless it has a tag already or no image was chosen."""
    image = find_chosen_image()
    return spec | {"etcd": {"imageTag": image.tag} | spec.get("etcd", {})} if image else spec


def programs() -> Path:
    """Return a directory whose usr/bin has etcd and its tools from the image under test, or else from Debian."""
    image = find_chosen_image()
    if image is None:
        return images.etcd_programs()
    recipe = [image.sha256, str(images.etcd_programs()), Path(__file__).read_text()]
    return cache.made_once("etcd-archive-programs", recipe, lambda target: _extract_tools(image.path, target))


def _extract_tools(source: Path, target: Path) -> None:
    files = dict(_read_layer_files(source))
    (target / "usr/bin").mkdir(parents=True)
    for name in TOOLS:
        tool = target / "usr/bin" / name
        if content := files.get(f"usr/local/bin/{name}") or files.get(f"usr/bin/{name}"):
            tool.write_bytes(content)
            tool.chmod(0o755)
        elif name == "etcd":
            sys.exit(f"{VARIABLE}={source}: the image has no etcd in /usr/local/bin or /usr/bin")
        else:
            tool.symlink_to(images.etcd_programs() / "usr/bin" / name)


def _read_layer_files(source: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the path and the content of each file in the image that has the name of a tool."""
    with _open_archive(source) as outer:
        for entry in filter(tarfile.TarInfo.isfile, outer):
            # The files that are not layers are JSON.
            with suppress(tarfile.ReadError), tarfile.open(fileobj=outer.extractfile(entry)) as layer:
                for member in layer:
                    if Path(member.name).name in TOOLS and (stream := layer.extractfile(member)):
                        yield member.name.lstrip("./"), stream.read()


def _open_archive(source: Path) -> tarfile.TarFile:
    return tarfile.open(fileobj=io.BytesIO(b"".join(read_tar_blocks(source))))


def name_default_image(name: str) -> str:
    """Return the image in the repository of ``name`` that bundlegen chooses for a new cluster."""
    return f"{name.rpartition(':')[0]}:{get_default_version('etcd')}"


def archive(name: str, suite: str = images.ETCD_SUITE) -> Path:
    """Return an archive of the etcd image under test.

    It also has the tags that a new cluster gets from this release and from the previous one. A chosen image keeps its
    own tag instead, for ``add_image_tag``.

    Args:
        name: The image name that the hosts expect.
        suite: The Debian suite that provides etcd if the variable is not set.
    """
    image = find_chosen_image()
    if image is None:
        return images.etcd_archive(
            name, suite, name_default_image(name), f"{name.rpartition(':')[0]}:{PREVIOUS_ETCD_TAG}"
        )
    names = sorted({name, f"{name.rpartition(':')[0]}:{image.tag}"})
    recipe = [image.sha256, names, Path(__file__).read_text()]
    directory = cache.made_once("etcd-archive", recipe, lambda target: _rename(image.path, names, target / "image.tar"))
    return directory / "image.tar"


def _rename(source: Path, names: Sequence[str], target: Path) -> None:
    """Copy a Docker archive or an OCI layout, with ``names`` as the only names of its image."""
    with _open_archive(source) as original, tarfile.open(target, "w") as copy:
        for member in original:
            stream = original.extractfile(member) if member.isfile() else None
            if stream and member.name.removeprefix("./") in ("manifest.json", "index.json"):
                index = _rename_in_index(stream.read(), names)
                member.size, stream = len(index), io.BytesIO(index)
            copy.addfile(member, stream)


def _rename_in_index(text: bytes, names: Sequence[str]) -> bytes:
    index = json.loads(text)
    if isinstance(index, list):
        for image in index:
            image["RepoTags"] = list(names)
    else:
        keys = ("io.containerd.image.name", "org.opencontainers.image.ref.name")
        index["manifests"] = [
            descriptor | {"annotations": dict.fromkeys(keys, name)}
            for descriptor in index["manifests"]
            for name in names
        ]
    return json.dumps(index).encode()
