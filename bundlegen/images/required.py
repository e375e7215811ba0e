"""The images that a cluster needs, and how they are fetched where there is a network. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from bundlegen.bundle import kubeadm, member
from bundlegen.images.contents import Image, escape_name, normalize_image_name
from bundlegen.layout import ROLE_CONTROL_PLANE, ROLE_MEMBER, Role

if TYPE_CHECKING:
    from bundlegen.spec.model import Cluster


def needed_images(cluster: Cluster, role: Role = ROLE_MEMBER) -> tuple[str, ...]:
    """The images that a host of this role has to have. A member: etcd's, and the one that holds a Pod's namespaces."""
    if role == ROLE_CONTROL_PLANE:
        return kubeadm.list_control_plane_images(cluster)
    return (member.etcd_image(cluster), member.pause_image(cluster))


def list_required_images(cluster: Cluster) -> tuple[str, ...]:
    """Those of every host, each once."""
    return tuple(dict.fromkeys((*needed_images(cluster), *needed_images(cluster, ROLE_CONTROL_PLANE))))


def select_archives_for_role(cluster: Cluster, role: Role, found: Mapping[str, Sequence[Image]]) -> frozenset[str]:
    """Which archives go to hosts of this role: all but what only the other role needs."""
    others = [needed_images(cluster, other) for other in (ROLE_MEMBER, ROLE_CONTROL_PLANE) if other != role]
    foreign = {normalize_image_name(name) for names in others for name in names} - set(
        map(normalize_image_name, needed_images(cluster, role))
    )

    def is_foreign(images: Sequence[Image]) -> bool:
        names = {name for image in images for name in image.names}
        return bool(names) and names <= foreign

    return frozenset(name for name, images in found.items() if not is_foreign(images))


def describe_missing_images(cluster: Cluster, images: Sequence[Image]) -> list[str]:
    """Sentences: which images the cluster needs and does not have. Control planes may get theirs from elsewhere, and
    are passed over if none of their images is there."""
    names = {name for image in images for name in image.names}
    planes = {normalize_image_name(name) for name in needed_images(cluster, ROLE_CONTROL_PLANE)} - set(
        map(normalize_image_name, needed_images(cluster))
    )
    sentences = []
    for wanted in map(
        normalize_image_name, list_required_images(cluster) if planes & names else needed_images(cluster)
    ):
        if wanted not in names:
            short = wanted.rpartition("/")[2].partition(":")[0]
            similar = sorted(name for name in names if name.rpartition("/")[2].partition(":")[0] == short)
            there = ", ".join(escape_name(name) for name in similar or sorted(names)) or "images without names"
            sentences.append(f"the hosts need {wanted}; carried is {there}")
    return sentences


def archive_file_name(image: str) -> str:
    """A file name for an image."""
    return re.sub(r"[^A-Za-z0-9._-]", "_", image) + ".tar"


def build_fetch_command(image: str, architecture: str) -> tuple[str, ...]:
    """How to save ``image`` for Go's ``architecture`` on a machine with a network, into the folder ``images``."""
    # k8s.gcr.io has been frozen since April 2023; the same images are at its successor, under the name it is given.
    source = re.sub(r"^k8s\.gcr\.io/", "registry.k8s.io/", image)
    return (
        *("skopeo", "copy", "--override-os", "linux", "--override-arch", architecture),
        *(f"docker://{source}", f"docker-archive:images/{archive_file_name(image)}:{image}"),
    )
