"""The script that downloads a cluster's binaries and images on a machine with internet access. No I/O."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final

from bundlegen import layout, upstream
from bundlegen.images import required
from bundlegen.system.jinja import get_jinja_environment

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

ARCHITECTURES: Final = ("amd64", "arm64", "ppc64le", "s390x")
"""The architectures for which Kubernetes, containerd and runc all publish releases, by their names in Go."""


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
        containerd_version=upstream.get_default_version("containerd", cluster.minor),
        runc_version=upstream.get_default_version("runc", cluster.minor),
        images=images,
    )
