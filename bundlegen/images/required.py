"""The container images that a cluster needs, and the commands that download them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import combinations
from typing import TYPE_CHECKING

from bundlegen.bundle import kubeadm, member
from bundlegen.images.contents import Image, escape_name, normalize_image_name
from bundlegen.kubernetes import DEFAULT_REPOSITORIES, is_mirror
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
            similar = sorted(name for name in names if _get_base_name(name) == _get_base_name(required))
            available = ", ".join(escape_name(name) for name in similar or sorted(names)) or "no named image"
            messages.append(f"the hosts need {required}, but the archives contain {available}")
    return messages


def describe_mislabeled_images(cluster: Cluster, images_by_archive: Mapping[str, Sequence[Image]]) -> list[str]:
    """Return a message for each required name that is on another component's image, or on two images."""
    required = {*map(normalize_image_name, list_required_images(cluster))}
    components = {*map(_get_base_name, required)}
    labels = sorted(
        (name, archive, image)
        for archive, images in images_by_archive.items()
        for image in images
        for name in image.names
        if _get_base_name(name) in components
    )
    messages: dict[str, str] = {}
    for (name, archive, image), (other_name, other_archive, other) in combinations(labels, 2):
        if required.isdisjoint((name, other_name)):
            continue
        files = " and ".join(map(escape_name, dict.fromkeys((archive, other_archive))))
        is_same_image = image.config_digest == other.config_digest
        if is_same_image and _get_base_name(name) != _get_base_name(other_name):
            message = f"{escape_name(name)} and {escape_name(other_name)} are the same image in {files}"
        elif not is_same_image and (name, image.architecture) == (other_name, other.architecture):
            message = f"{name} is the name of two different images in {files}"
        else:
            continue
        messages.setdefault(files, message)
    return list(messages.values())


def _get_base_name(image: str) -> str:
    """Return the name of an image without its repository, tag and digest, such as ``etcd``."""
    return re.split("[:@]", image.rpartition("/")[2])[0]


def archive_file_name(image: str) -> str:
    """Return a safe archive file name for an image."""
    return re.sub(r"[^A-Za-z0-9._-]", "_", image) + ".tar"


def find_mirror(cluster: Cluster) -> str:
    """Return the repository that serves the images with kubeadm's default names, or an empty string."""
    configuration = cluster.control_plane.cluster_configuration if cluster.control_plane else {}
    # A specification names another repository for the pause image if that of etcd has no other images.
    members = cluster.kubelet.pause_image_repository or cluster.etcd.image_repository
    return next((str(name) for name in (configuration.get("imageRepository"), members) if is_mirror(name)), "")


def get_download_source(cluster: Cluster, image: str) -> str:
    """Return the name under which an image can be downloaded. A mirror has no subdirectories, as with kubeadm."""
    if image.partition("/")[0] in DEFAULT_REPOSITORIES and (mirror := find_mirror(cluster)):
        return f"{mirror}/{image.rpartition('/')[2]}"
    # k8s.gcr.io has been frozen since April 2023. Its successor serves the same images.
    return re.sub(r"^k8s\.gcr\.io/", "registry.k8s.io/", image)


def build_fetch_command(cluster: Cluster, image: str, architecture: str) -> tuple[str, ...]:
    """Return the skopeo command that saves an image for a Go architecture into ``images/``."""
    source = get_download_source(cluster, image)
    return (
        *("skopeo", "copy", "--override-os", "linux", "--override-arch", architecture),
        *(f"docker://{source}", f"docker-archive:images/{archive_file_name(image)}:{image}"),
    )
