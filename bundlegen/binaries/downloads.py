"""The script that downloads a cluster's binaries and images on a machine with internet access. No I/O."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final

from bundlegen import layout
from bundlegen.images import required
from bundlegen.system.jinja import get_jinja_environment

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

ARCHITECTURES: Final = ("amd64", "arm64", "ppc64le", "s390x")
"""The architectures for which Kubernetes, containerd and runc all publish releases, by their names in Go."""

RUNC_VERSION: Final = "1.3.4"
_CONTAINERD_VERSIONS: Final = ((36, "2.3.5"), (35, "2.2.1"), (32, "2.1.5"), (0, "1.7.28"))
"""The containerd release for each Kubernetes minor version and later ones (its RELEASES.md, "Kubernetes Support")."""


def select_containerd_version(cluster: Cluster) -> str:
    """Return the version of containerd that the script downloads by default."""
    return next(version for minor, version in _CONTAINERD_VERSIONS if cluster.minor >= minor)


def render_download_script(cluster: Cluster, architecture: str) -> str:
    """Render the script for one of ``ARCHITECTURES``. It ends by printing the lines to add to the specification."""
    images = [
        {
            "name": shlex.quote(image),
            "source": shlex.quote(required.get_download_source(image)),
            "file": required.archive_file_name(image),
        }
        for image in required.list_required_images(cluster)
    ]
    template = get_jinja_environment().get_template("binaries/download.sh.j2")
    return template.render(
        cluster=cluster,
        architecture=architecture,
        kubernetes_binaries=[name for name in layout.KUBERNETES_BINARIES if name in cluster.binary_names],
        containerd_version=select_containerd_version(cluster),
        runc_version=RUNC_VERSION,
        images=images,
    )
