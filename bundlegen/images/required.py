"""The container images that a cluster needs, and the commands that download them."""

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
    """Return the images that a host with this role needs. A member needs the etcd and pause images."""
    if role == ROLE_CONTROL_PLANE:
        return kubeadm.list_control_plane_images(cluster)
    return (member.etcd_image(cluster), member.pause_image(cluster))


def list_required_images(cluster: Cluster) -> tuple[str, ...]:
    """Return the images that members and control planes need, without duplicates."""
    return tuple(dict.fromkeys((*needed_images(cluster), *needed_images(cluster, ROLE_CONTROL_PLANE))))


def select_archives_for_role(
    cluster: Cluster, role: Role, images_by_archive: Mapping[str, Sequence[Image]]
) -> frozenset[str]:
    """Return the names of the archives for a role, leaving out those that only the other role needs."""
    others = [needed_images(cluster, other) for other in (ROLE_MEMBER, ROLE_CONTROL_PLANE) if other != role]
    foreign = {normalize_image_name(name) for names in others for name in names} - set(
        map(normalize_image_name, needed_images(cluster, role))
    )

    def is_foreign(images: Sequence[Image]) -> bool:
        names = {name for image in images for name in image.names}
        return bool(names) and names <= foreign

    return frozenset(name for name, images in images_by_archive.items() if not is_foreign(images))


def list_expected_images(cluster: Cluster, images: Sequence[Image]) -> tuple[str, ...]:
    """Return the images that should be among ``images``.

    If no control plane image is present at all, control planes are assumed to get their images from another source.
    """
    names = {name for image in images for name in image.names}
    control_plane_images = {normalize_image_name(name) for name in needed_images(cluster, ROLE_CONTROL_PLANE)} - set(
        map(normalize_image_name, needed_images(cluster))
    )
    return list_required_images(cluster) if control_plane_images & names else needed_images(cluster)


def describe_missing_images(expected: Sequence[str], images: Sequence[Image]) -> list[str]:
    """Return a message for each of the ``expected`` names that is not among ``images``."""
    names = {name for image in images for name in image.names}
    messages = []
    for required in map(normalize_image_name, expected):
        if required not in names:
            base_name = required.rpartition("/")[2].partition(":")[0]
            similar = sorted(name for name in names if name.rpartition("/")[2].partition(":")[0] == base_name)
            available = ", ".join(escape_name(name) for name in similar or sorted(names)) or "no named image"
            messages.append(f"the hosts need {required}, but the archives contain {available}")
    return messages


def archive_file_name(image: str) -> str:
    """Return a safe archive file name for an image."""
    return re.sub(r"[^A-Za-z0-9._-]", "_", image) + ".tar"


def get_download_source(image: str) -> str:
    """Return the name under which an image can be downloaded."""
    # k8s.gcr.io has been frozen since April 2023. Its successor serves the same images.
    return re.sub(r"^k8s\.gcr\.io/", "registry.k8s.io/", image)


def build_fetch_command(image: str, architecture: str) -> tuple[str, ...]:
    """Return the skopeo command that saves an image for a Go architecture into ``images/``."""
    source = get_download_source(image)
    return (
        *("skopeo", "copy", "--override-os", "linux", "--override-arch", architecture),
        *(f"docker://{source}", f"docker-archive:images/{archive_file_name(image)}:{image}"),
    )
