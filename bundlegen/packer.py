"""Packer templates that bake ``base.run`` into golden images, with one directory for each builder.

The templates support Packer 1.6.6 and later. According to HashiCorp's documentation and sources:

* ``required_plugins`` is an error before 1.7, but from 1.10 every builder except ``null`` needs it. The plugins are
  therefore declared in a separate directory.
* ``env`` and ``cd_content`` are newer than 1.6.6, so the templates use ``environment_vars`` and ``cd_files``.
* Only functions that exist in 1.6.6 are used (``hcl2template/functions.go``).
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from bundlegen import layout
from bundlegen.system.jinja import get_jinja_environment
from bundlegen.system.resources import read_table_rows, read_template

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster

_SCRIPTS: Final = ("bake.sh", "check.sh", "finish.sh", "wait.sh")
RELEASED_TEMPLATES_TABLE: Final = "versions/packer.txt"
"""The result of :func:`checksum_template` and the path of each file that the latest release generates."""


class Builder(NamedTuple):
    """The settings that differ between the templates of Packer's builders.

    Attributes:
        ssh_username: The default SSH user, or an empty string if the user must provide one.
        missing_ssh_key_help: A sentence that explains which SSH key is used if none is configured.
        plugin: The source and version constraint for ``packer init``. Both are empty for a built-in builder.
    """

    name: str
    ssh_username: str
    ssh_timeout: str
    missing_ssh_key_help: str
    plugin: tuple[str, str] = ("", "")
    scripts: tuple[str, ...] = _SCRIPTS


_SSH_AGENT_HELP: Final = "If empty, the keys of the SSH agent are used."

BUILDERS: Final = (
    Builder(
        name="qemu",
        ssh_username="debian",
        ssh_timeout="10m",
        missing_ssh_key_help="If empty, the key in seed_folder is used.",
        plugin=("github.com/hashicorp/qemu", ">= 1.1.0"),
        scripts=(*_SCRIPTS, "seed.sh"),
    ),
    Builder(
        name="vsphere-iso",
        ssh_username="",
        ssh_timeout="30m",
        missing_ssh_key_help=_SSH_AGENT_HELP,
        plugin=("github.com/vmware/vsphere", ">= 1.4.2"),
    ),
    Builder(
        name="amazon-ebs",
        ssh_username="admin",
        ssh_timeout="10m",
        missing_ssh_key_help="If empty, Packer creates a temporary key.",
        plugin=("github.com/hashicorp/amazon", ">= 1.3.0"),
    ),
    Builder(name="null", ssh_username="root", ssh_timeout="5m", missing_ssh_key_help=_SSH_AGENT_HELP),
)


def quote_hcl(text: str) -> str:
    """Quote text as an HCL string literal, escaping everything that Packer would evaluate."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return '"' + escaped.replace("${", "$${").replace("%{", "%%{") + '"'


def render_packer_templates(cluster: Cluster) -> Mapping[str, str]:
    """Render all Packer files, keyed and sorted by their path below ``out/<cluster>/packer/``."""
    return dict(sorted(file for builder in BUILDERS for file in _render_builder(cluster, builder)))


def is_generated_template(path: str, content: bytes, current_text: str, cluster_name: str) -> bool:
    """Return whether this version or the latest release generates ``content`` at ``path``, for any specification.

    Args:
        path: The path below ``out/<cluster>/packer/``.
        content: The content of the existing file.
        current_text: What this version generates there for the current specification.
        cluster_name: The name of the cluster.
    """
    checksums = {checksum for checksum, name in read_table_rows(RELEASED_TEMPLATES_TABLE) if name == path}
    checksums.add(checksum_template(current_text.encode(), cluster_name))
    return checksum_template(content, cluster_name) in checksums


def checksum_template(content: bytes, cluster_name: str) -> str:
    """Return the SHA-256 of a generated file, with placeholders where the templates insert values of the cluster."""
    name, version = re.escape(cluster_name), r"v?\d+\.\d+\.\d+[\w.+-]*"
    inserted_values = (
        rf'(base\.run of the cluster |image of the etcd cluster |bundlegen-cluster += "){name}(?=[ "])',
        rf'(\n(?:  default|# image_name) += "){name}(?=-base")',
        rf'( for Kubernetes |bundlegen-kubernetes += "){version}(?=")',
    )
    for pattern in inserted_values:
        content = re.sub(pattern.encode(), rb"\1{}", content)
    return hashlib.sha256(content).hexdigest()


def _render_builder(cluster: Cluster, builder: Builder) -> Iterator[tuple[str, str]]:
    """Yield the path and content of each file for one builder."""
    environment = get_jinja_environment()
    environment.filters["hcl"] = quote_hcl
    values = {
        "cluster": cluster,
        "builder": builder,
        "image_name": f"{cluster.name}-base",
        "notes": f"Base image of the etcd cluster {cluster.name} for Kubernetes {cluster.kubernetes_version}",
    }
    rendered = {
        "bundlegen.pkr.hcl": "bundlegen.pkr.hcl.j2",
        "source.pkr.hcl": f"source.{builder.name}.pkr.hcl.j2",
        layout.PACKER_EXAMPLE: "example.pkrvars.hcl.j2",
    }
    if any(builder.plugin):
        rendered["plugins/plugins.pkr.hcl"] = "plugins.pkr.hcl.j2"
    for path, name in rendered.items():
        yield f"{builder.name}/{path}", environment.get_template(f"packer/{name}").render(values)
    for script in builder.scripts:
        yield f"{builder.name}/scripts/{script}", read_template(f"packer/scripts/{script}")
