"""The choice of the etcd image: the archive that BUNDLEGEN_E2E_ETCD_ARCHIVE names, or one built from Debian's etcd."""

from __future__ import annotations

import io
import json
import os
import sys
import tarfile
from pathlib import Path

from bundlegen.images.archive import read_archive, read_tar_blocks
from bundlegen.images.contents import ImageError
from tests.e2e.rig import cache, images

VARIABLE = "BUNDLEGEN_E2E_ETCD_ARCHIVE"


def archive(name: str, suite: str = images.ETCD_SUITE) -> Path:
    """Return an archive of the etcd image under test, which is called ``name`` in it.

    Args:
        name: The image name that the hosts expect.
        suite: The Debian suite that provides etcd if the variable is not set.
    """
    if not (value := os.environ.get(VARIABLE)):
        return images.etcd_archive(name, suite)
    source = Path(value).resolve()
    try:
        content = read_archive(source)
    except ImageError as error:
        sys.exit(f"{VARIABLE}={value}: the archive {error.message} ({error.hint})")
    except OSError as error:
        sys.exit(f"{VARIABLE}={value}: {error.strerror}")
    if len({image.architecture for image in content.images}) != len(content.images):
        sys.exit(f"{VARIABLE}={value}: the archive contains several images (save only the etcd image)")
    recipe = [content.sha256, name, Path(__file__).read_text()]
    directory = cache.made_once("etcd-archive", recipe, lambda target: _rename(source, name, target / "image.tar"))
    return directory / "image.tar"


def _rename(source: Path, name: str, target: Path) -> None:
    """Copy a Docker archive or an OCI layout, with ``name`` as the only name of its image."""
    unpacked = io.BytesIO(b"".join(read_tar_blocks(source)))
    with tarfile.open(fileobj=unpacked) as original, tarfile.open(target, "w") as copy:
        for member in original:
            stream = original.extractfile(member) if member.isfile() else None
            if stream and member.name.removeprefix("./") in ("manifest.json", "index.json"):
                index = _rename_in_index(stream.read(), name)
                member.size, stream = len(index), io.BytesIO(index)
            copy.addfile(member, stream)


def _rename_in_index(text: bytes, name: str) -> bytes:
    index = json.loads(text)
    if isinstance(index, list):
        for image in index:
            image["RepoTags"] = [name]
    else:
        for descriptor in index["manifests"]:
            descriptor["annotations"] = {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name}
    return json.dumps(index).encode()
