"""Bundles with real tools that the default test hosts lack: podman, and OpenSSL 4 in FIPS mode."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from bundlegen.images.archive import read_archive, read_tar_blocks
from tests.e2e.rig import cache, images
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host
from tests.support.builds import load_unlock_codes
from tests.support.e2e.clusters import BuiltCluster, run_bundle
from tests.support.e2e.running_cluster import HEALTH
from tests.support.image_archives import ETCD, PAUSE, make_oci_layout_files, merge_oci_layouts, write_image_archive

pytestmark = pytest.mark.long("each test downloads one distribution's tool")

# podman needs writable directories and a user. It keeps them in memory, so every run starts without images.
PODMAN_LOAD_SCRIPT = """
cd "$1"
mount --rbind /dev dev; mount --rbind /sys sys; mount -t proc proc proc
for directory in dev/shm run var; do mount -t tmpfs tmpfs "$directory"; done
mkdir var/tmp
chroot . podman --storage-driver vfs load --quiet < "$2" >&2
chroot . podman --storage-driver vfs images --no-trunc --format '{{.Repository}}:{{.Tag}} {{.ID}}'
"""

# Debian has OpenSSL 4 only in experimental. Once it has moved to sid, these options have no effect.
OPENSSL_PIN = r"Package: src:openssl\nPin: release a=experimental\nPin-Priority: 1001\n"
PREFER_EXPERIMENTAL_OPENSSL = (
    "--setup-hook=sed -i -En '1{p; s/ sid / experimental /p}' \"$1/etc/apt/sources.list\"",
    f"--setup-hook=printf '{OPENSSL_PIN}' > \"$1/etc/apt/preferences.d/openssl\"",
)
OPENSSL_DIR = "/opt/openssl"
OPENSSL_WRAPPER = f"""#!/bin/sh
export OPENSSL_CONF="${{OPENSSL_CONF-{OPENSSL_DIR}/openssl.cnf}}" OPENSSL_MODULES={OPENSSL_DIR}
exec {OPENSSL_DIR}/ld-linux* --library-path {OPENSSL_DIR} {OPENSSL_DIR}/openssl "$@"
"""
FIPS_CONFIG = f"""config_diagnostics = 1
openssl_conf = init
.include {OPENSSL_DIR}/fipsmodule.cnf
[init]
providers = providers
alg_section = algorithms
[providers]
fips = fips_sect
base = base_sect
[base_sect]
activate = 1
[algorithms]
default_properties = fips=yes
"""


def extract_podman(target: Path) -> None:
    with images.extracted(target, "forky", "podman") as root:
        for name in ("usr", "etc"):
            (root / name).rename(target / name)
    for name in ("lib", "lib64"):
        (target / name).symlink_to(f"usr/{name}")
    for name in ("dev", "proc", "run", "sys", "var"):
        (target / name).mkdir()
    (target / "etc/passwd").write_text("root:x:0:0::/run:/bin/sh\n")


def test_podman_imports_a_layout_of_several_images_only_with_the_added_manifest(tmp_path: Path) -> None:
    root = cache.made_once("podman", "forky", extract_podman)
    load = ["unshare", "--mount", "--net", "sh", "-ec", PODMAN_LOAD_SCRIPT, "sh", str(root)]
    source = write_image_archive(tmp_path / "all.tar", merge_oci_layouts(*map(make_oci_layout_files, (ETCD, PAUSE))))
    assert "more than one image" in run([*load, source], check=False).stderr
    archive, bundled = read_archive(source, for_podman=True), tmp_path / "bundled.tar"
    bundled.write_bytes(b"".join(read_tar_blocks(source, archive.prefix)))
    imported = dict(map(str.split, run([*load, bundled]).stdout.splitlines()))
    assert imported == {image.names[0]: image.config_digest for image in archive.images}


def write_fips_openssl_layer(target: Path) -> None:
    """Write a layer whose openssl, which comes first in PATH, is OpenSSL 4 with only its FIPS provider."""
    root, directory = target / "extracted", target / OPENSSL_DIR.lstrip("/")
    options = ["--variant=extract", '--aptopt=Acquire::Check-Valid-Until "false"', *PREFER_EXPERIMENTAL_OPENSSL]
    run(["mmdebstrap", *options, "--include=openssl,openssl-provider-fips", "sid", root], timeout=600)
    directory.mkdir(parents=True)
    shutil.copy(root / "usr/bin/openssl", directory)
    for pattern in ("ld-linux*", "libc.so.6", "libcrypto.so.?", "libssl.so.?", "libz*.so.1", "ossl-modules/fips.so"):
        for library in root.glob(f"usr/lib/*/{pattern}"):
            shutil.copy(library, directory)
    shutil.rmtree(root)
    (directory / "openssl.cnf").write_text(FIPS_CONFIG)
    wrapper = target / "usr/local/sbin/openssl"
    wrapper.parent.mkdir(parents=True)
    wrapper.write_text(OPENSSL_WRAPPER)
    wrapper.chmod(0o755)


def test_sealed_bundle_installs_with_openssl_4_in_fips_mode(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]]
) -> None:
    layer = cache.made_once("fips-openssl", [OPENSSL_WRAPPER, FIPS_CONFIG], write_fips_openssl_layer)
    cluster = make_cluster("fips", addresses=["10.0.0.6"], build_options=["--seal"])
    (host,) = boot(cluster, over=[layer])
    module = ["-module", f"{OPENSSL_DIR}/fips.so", "-out", f"{OPENSSL_DIR}/fipsmodule.cnf"]
    host.exec(["openssl", "fipsinstall", *module], env={"OPENSSL_CONF": "/dev/null"})
    short_salt = ["openssl", "enc", "-aes-256-cbc", "-pbkdf2", "-pass", "pass:not-a-secret-at-all", "-P"]
    assert "invalid salt length" in host.exec([*short_salt, "-saltlen", "8"], check=False).stderr
    code = load_unlock_codes(cluster.directory / "pki/fips")["infra0"]
    run_bundle(host, cluster.bundle(0), stdin=f"{code}\n")
    host.exec([HEALTH, "--cluster", "--wait", "60"])
