"""The script that downloads a cluster's binaries and images from the internet or from mirrors. No I/O."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Sequence
from pathlib import PurePath
from typing import TYPE_CHECKING, Final, get_args

from bundlegen import layout, upstream
from bundlegen.images import required
from bundlegen.spec.sections import Architecture, Binaries
from bundlegen.spec.types import Executable
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.jinja import get_jinja_environment

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

ARCHITECTURES: Final[tuple[str, ...]] = get_args(Architecture)
_VERSION_IN_FILE_NAME: Final = re.compile(r"(?:containerd(?:-static)?|runc)-v?([0-9]{1,3}\.[0-9]{1,3}\.[0-9]{1,3})\b")


def format_download_remedy() -> str:
    """Return the remedy for a missing image archive."""
    return f"to download it, run the script from: {Command('downloads', SPEC)}"


def select_version(name: str, cluster: Cluster, installed: Sequence[Executable]) -> str:
    """Return the version of containerd or runc to download: the specified one, or else the next to install."""
    binaries = cluster.binaries or Binaries()
    if version := getattr(binaries, f"{name}_version"):
        return str(version)
    match = _VERSION_IN_FILE_NAME.match(PurePath(getattr(binaries, name) or "").name)
    versions = [*(file.version for file in installed if file.name == name), match[1] if match else ""]
    return upstream.select_next_version(name, cluster.minor, max(versions, key=upstream.parse_version))


def render_download_script(cluster: Cluster, architecture: str, installed: Sequence[Executable] = ()) -> str:
    """Render the script for one of ``ARCHITECTURES``, given the binaries that the hosts have.

    The script ends by printing the ``binaries`` section. That has paths only if the specification has them.
    """
    binaries = cluster.binaries or Binaries()
    has_paths = binaries.directory is None and bool(binaries.select_paths(layout.BINARY_FIELDS))
    containerd_version, runc_version = (select_version(name, cluster, installed) for name in ("containerd", "runc"))
    images = [
        {
            "name": shlex.quote(image),
            "source": shlex.quote(required.get_download_source(cluster, image)),
            "file": required.archive_file_name(image),
        }
        for image in required.list_required_images(cluster)
    ]
    template = get_jinja_environment().get_template("binaries/download.sh.j2")
    return template.render(
        cluster=cluster,
        architecture=architecture,
        kubernetes_binaries=[name for name in layout.KUBERNETES_BINARIES if name in cluster.binary_names],
        containerd_version=containerd_version,
        runc_version=runc_version,
        directory=shlex.quote(binaries.directory or "downloads"),
        directory_value=shlex.quote(json.dumps(binaries.directory)) if binaries.directory else "downloads",
        has_paths=has_paths,
        is_specified=binaries.directory is not None and binaries.architecture == architecture,
        images=images,
    )
