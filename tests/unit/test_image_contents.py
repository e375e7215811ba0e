"""Parsing of image archive contents, without file I/O."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

import pytest

from bundlegen.images.contents import (
    MAX_JSON_BYTES,
    UNAME_MACHINE_BY_GOARCH,
    ArchiveEntry,
    Image,
    ImageError,
    normalize_image_name,
    parse_images,
)
from tests.support import image_archives

Files = dict[str, bytes]


def make_entries(files: Mapping[str, bytes]) -> dict[str, ArchiveEntry]:
    return {
        name: ArchiveEntry(
            len(content),
            image_archives.sha256_hex(content),
            content[:8],
            content if len(content) <= MAX_JSON_BYTES else None,
        )
        for name, content in files.items()
    }


def parse(files: Mapping[str, bytes], **links: str) -> tuple[Image, ...]:
    return parse_images(make_entries(files), links)


def get_error_message(files: Mapping[str, bytes]) -> str:
    with pytest.raises(ImageError) as caught:
        parse(files)
    assert caught.value.hint
    return caught.value.message


@pytest.mark.parametrize(
    "files",
    [
        image_archives.make_docker_archive_files(),
        image_archives.make_oci_layout_files(),
        image_archives.make_oci_layout_files(nested=True),
        image_archives.make_docker_archive_files() | image_archives.make_oci_layout_files(),
    ],
)
def test_every_archive_format_yields_name_and_architecture(files: Files) -> None:
    (image,) = parse(files)
    assert (image.names, image.architecture) == ((image_archives.ETCD,), "x86_64")
    assert image.config_digest.removeprefix("sha256:") in {
        image_archives.sha256_hex(content) for content in files.values()
    }


@pytest.mark.parametrize(("architecture", "machine"), UNAME_MACHINE_BY_GOARCH.items())
def test_architectures_use_uname_names(architecture: str, machine: str) -> None:
    for files in (
        image_archives.make_docker_archive_files(architecture=architecture),
        image_archives.make_oci_layout_files(architectures=[architecture]),
    ):
        assert [image.architecture for image in parse(files)] == [machine]


def test_multi_platform_index_yields_one_image_per_platform() -> None:
    images = parse(image_archives.make_oci_layout_files(architectures=("amd64", "arm64"), nested=True))
    assert [(image.names, image.architecture) for image in images] == [
        ((image_archives.ETCD,), "x86_64"),
        ((image_archives.ETCD,), "aarch64"),
    ]


def test_attestation_manifest_is_ignored() -> None:
    files = image_archives.make_oci_layout_files()
    index = json.loads(files["index.json"])
    index["manifests"].append({**index["manifests"][0], "platform": {"architecture": "unknown", "os": "unknown"}})
    files["index.json"] = json.dumps(index).encode()
    assert len(parse(files)) == 1


def test_docker_manifest_supplies_the_name_of_an_oci_image() -> None:
    files = image_archives.make_oci_layout_files("3.5")
    assert parse(files)[0].names == ("3.5",)
    config = next(name for name in files if b"diff_ids" in files[name])
    files["manifest.json"] = json.dumps([{"Config": config, "RepoTags": ["mirror/etcd:1"]}]).encode()
    assert parse(files)[0].names == ("docker.io/mirror/etcd:1",)


def test_layer_symlink_is_followed_and_a_loop_is_rejected() -> None:
    files = image_archives.make_docker_archive_files()
    entry = json.loads(files["manifest.json"])
    entry[0]["Layers"] = ["1/layer.tar"]
    files["manifest.json"] = json.dumps(entry).encode()
    assert len(parse_images(make_entries(files), {"1/layer.tar": "0/layer.tar"})) == 1
    with pytest.raises(ImageError, match="is incomplete"):
        parse_images(make_entries(files), {"1/layer.tar": "1/layer.tar"})


def test_compressed_layer_is_not_checked_against_its_diff_id() -> None:
    files = image_archives.make_docker_archive_files()
    files["0/layer.tar"] = b"\x1f\x8b" + files["0/layer.tar"]
    assert len(parse(files)) == 1


def _blob(files: Files, kind: str) -> str:
    """Return the path of the manifest, config or layer blob in a single-image OCI layout."""
    index = json.loads(files["index.json"])["manifests"][0]
    manifest = f"blobs/sha256/{index['digest'].partition(':')[2]}"
    manifest_data = json.loads(files[manifest])
    digests = {"config": manifest_data["config"]["digest"], "layer": manifest_data["layers"][0]["digest"]}
    return manifest if kind == "manifest" else f"blobs/sha256/{digests[kind].partition(':')[2]}"


@pytest.mark.parametrize("kind", ["manifest", "config", "layer"])
@pytest.mark.parametrize("change", [lambda content: content[:-1] + b" ", lambda content: content + b" "])
def test_modified_blob_is_reported_as_damaged(kind: str, change: Callable[[bytes], bytes]) -> None:
    files = image_archives.make_oci_layout_files()
    name = _blob(files, kind)
    files[name] = change(files[name])
    assert get_error_message(files) == f"is damaged: {name} has the wrong checksum or size"


def _index(**changes: Any) -> Files:
    return {"oci-layout": b"{}", "index.json": json.dumps(changes).encode()}


def _deeply_nested_layout() -> Files:
    files = image_archives.make_oci_layout_files()
    for _ in range(4):
        content = files["index.json"]
        files[f"blobs/sha256/{image_archives.sha256_hex(content)}"] = content
        descriptor = {"digest": f"sha256:{image_archives.sha256_hex(content)}", "size": len(content)}
        files["index.json"] = json.dumps({"manifests": [descriptor]}).encode()
    return files


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({}, "has neither manifest.json nor an OCI layout"),
        ({"oci-layout": b"{}"}, "has neither manifest.json nor an OCI layout"),
        ({"manifest.json": b"[]"}, "contains no image"),
        ({"manifest.json": b"{}"}, "has a malformed index"),
        ({"manifest.json": b"[3]"}, "has a malformed manifest.json"),
        ({"manifest.json": b"[{"}, "is damaged: manifest.json is not JSON"),
        ({"manifest.json": b"[" * 100_000}, "is damaged: manifest.json is not JSON"),
        ({"manifest.json": bytes(MAX_JSON_BYTES + 1)}, "has an index file of more than 4 MiB: manifest.json"),
        (_index(), "has a malformed index"),
        (_index(manifests=[3]), "has a malformed index"),
        (_index(manifests=[{"digest": "md5:1"}]), "refers to a blob by a digest other than SHA-256"),
        (_deeply_nested_layout(), "has too many levels of nested indexes"),
        (image_archives.make_docker_archive_files(system="windows"), "is an image for windows, not for Linux"),
        (
            image_archives.make_docker_archive_files(architecture="z80\x1b[31m"),
            "has the unsupported architecture z80\\x1b[31m",
        ),
        (
            image_archives.make_docker_archive_files() | {"0/layer.tar": b"x"},
            "is damaged: the layer 0/layer.tar has the wrong checksum",
        ),
    ],
)
def test_invalid_archive_is_reported(files: Files, message: str) -> None:
    assert get_error_message(files) == message


@pytest.mark.parametrize(
    ("name", "normalized"),
    [
        ("busybox", "docker.io/library/busybox:latest"),
        ("busybox:1", "docker.io/library/busybox:1"),
        ("mirror/etcd:1", "docker.io/mirror/etcd:1"),
        ("docker.io/etcd:1", "docker.io/library/etcd:1"),
        ("localhost/etcd", "localhost/etcd:latest"),
        ("registry:5000/etcd", "registry:5000/etcd:latest"),
        ("registry.k8s.io/etcd@sha256:0", "registry.k8s.io/etcd@sha256:0"),
    ],
)
def test_image_name_is_normalized_like_a_container_runtime(name: str, normalized: str) -> None:
    assert normalize_image_name(name) == normalized
    assert normalize_image_name(normalized) == normalized
