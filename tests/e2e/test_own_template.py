"""The manual's provisioners in a site's own Packer template, and a clone that gets its bundle through cloud-init."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e.rig import cloud_init
from tests.e2e.rig.commands import run
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.support.cli import run_bundlegen
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.image_baking import FIRSTBOOT_DIR, assert_is_member, read_firstboot_journal
from tests.support.e2e.packer_builds import ADMIN, BUILDER_ADDRESS, boot_ssh_builder, generate_ssh_key, run_packer_build
from tests.support.e2e.running_cluster import wait_until
from tests.support.manual import read_example

pytestmark = pytest.mark.long("tests/shell/test_bake.py, test_hygiene.py and test_firstboot.py cover the same verbs")

SERVER = ("10.0.0.1", "8080")
EC2_USER_DATA_LIMIT = 16_000
# The order is that of cloud-init's config/cloud.cfg.tmpl.
MODULES = """\
cloud_init_modules: [write_files]
cloud_final_modules: [write_files_deferred, scripts_user, final_message]
"""
SERVER_SCRIPT = """
import functools, http.server, ssl, sys
address, port, directory, certificate, key = sys.argv[1:]
handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=directory)
server = http.server.HTTPServer((address, int(port)), handler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(certificate, key)
server.socket = context.wrap_socket(server.socket, server_side=True)
print("ready")
server.serve_forever()
"""

SITE_TEMPLATE = """\
source "null" "debian" {{
  ssh_host             = "{address}"
  ssh_username         = "{login}"
  ssh_private_key_file = "key"
}}

build {{
  sources = ["source.null.debian"]
  provisioner "shell" {{
    execute_command = "sh -e {{{{ .Path }}}}"
    inline          = ["echo hardened | sudo tee /etc/motd"]
  }}
{provisioners}}}
"""
SITE_CLEANUP = """\
provisioner "shell" {
  execute_command = "sh -e {{ .Path }}"
  inline = [
    "sudo rm -rf /etc/ssh/ssh_host_* /home/*/.ssh /var/tmp/*",
    "sudo truncate -s 0 /etc/machine-id",
    "sudo rm -f /var/lib/dbus/machine-id",
  ]
}"""


@pytest.fixture(scope="module")
def cluster(
    make_cluster: Callable[..., BuiltCluster], archives: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory
) -> BuiltCluster:
    """Build thin, sealed and signed bundles, and a base bundle that requires the signature."""
    directory = tmp_path_factory.mktemp("site")
    for archive in archives:
        (directory / f"{archive.parent.name}.tar").symlink_to(archive)
    key = generate_ssh_key(directory / "signing-key")
    (directory / "allowed_signers").write_text(f"ops {key.with_suffix('.pub').read_text()}")
    signing = ["--sign-key", str(key), "--require-signer", "ops", "--allowed-signers", f"{directory}/allowed_signers"]
    return make_cluster(
        "prod-etcd",
        addresses=["10.0.0.6"],
        pki={"encryptionAlgorithm": "ECDSA-P256"},
        images=[f"{directory}/*.tar"],
        build_options=["--base", "--thin", "--seal", *signing],
    )


@dataclass(frozen=True)
class Builds:
    """Two builds that must fail, and the image of one that succeeded."""

    with_damaged_bundle: subprocess.CompletedProcess[str]
    without_cleanup: subprocess.CompletedProcess[str]
    image: Path


@pytest.fixture(scope="module")
def builds(cluster: BuiltCluster, session: Session, layers: tuple[Path, ...]) -> Builds:
    provisioners = read_example("provisioners.pkr.hcl")
    builder = boot_ssh_builder(session, layers, generate_ssh_key(cluster.directory / "key"), ADMIN)

    def build(cleanup: str) -> subprocess.CompletedProcess[str]:
        text = provisioners.replace("# Your cleanup goes here.", cleanup)
        template = SITE_TEMPLATE.format(address=BUILDER_ADDRESS, login=ADMIN, provisioners=text)
        (cluster.directory / "site.pkr.hcl").write_text(template)
        return run_packer_build(session, cluster.directory, "site.pkr.hcl")

    run_bundlegen(cluster.directory, "packer", "cluster.yaml", "--base")
    base = cluster.change_dir.with_name("packer") / "base/base.run"
    content = base.read_bytes()
    base.write_bytes(b"echo the damaged bundle ran\n")
    with_damaged_bundle = build(SITE_CLEANUP)
    base.write_bytes(content)
    builder.exec(["rm", "-r", "/var/tmp/bundlegen"])
    without_cleanup = build("")
    result = build(SITE_CLEANUP)
    assert result.returncode == 0, result.stdout + result.stderr
    builder.power_off()
    return Builds(with_damaged_bundle, without_cleanup, builder.image(session.folder / "own-image"))


def test_damaged_base_bundle_fails_the_build_and_is_not_run(builds: Builds) -> None:
    result = builds.with_damaged_bundle
    assert (result.returncode, "base.run: FAILED" in result.stdout) == (1, True), result.stdout
    assert "the damaged bundle ran" not in result.stdout


def test_missing_cleanup_fails_the_build(builds: Builds) -> None:
    result = builds.without_cleanup
    assert (result.returncode, "failed   ssh-host-keys" in result.stdout) == (1, True), result.stdout


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the web server's certificate, which is its own private CA. The key is next to it."""
    path = tmp_path_factory.mktemp("server") / "server.crt"
    names = ("-subj", "/CN=files", "-addext", f"subjectAltName=IP:{SERVER[0]}")
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", path.with_suffix(".key"))
    run(["openssl", "req", "-x509", *names, *key, "-out", path])
    return path


@contextmanager
def serve_directory(session: Session, directory: Path, certificate: Path) -> Iterator[None]:
    """Serve a directory over HTTPS, only in the hosts' isolated network."""
    argv = [sys.executable, "-u", "-c", SERVER_SCRIPT, *SERVER, directory, certificate, certificate.with_suffix(".key")]
    with subprocess.Popen(session.entering(argv), stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            assert server.stdout.readline() == "ready\n"
            yield
        finally:
            server.kill()


@pytest.fixture(scope="module")
def seed(cluster: BuiltCluster, session: Session, certificate: Path) -> Path:
    """Return a layer with the manual's user data, and with the server's CA as if the image had it."""
    text = read_example("cloud-init.yml")
    run_bundlegen(cluster.directory, "unlock-codes", cluster.name, "--file", "codes")
    code = (cluster.directory / "codes").read_text().split()[-1]
    user_data = text.replace("https://files.example.net", f"https://{':'.join(SERVER)}").replace("CODE\n", f"{code}\n")
    layer = cloud_init.write_seed_layer(session.folder / "seed", "infra0", user_data)
    (layer / "etc/cloud/cloud.cfg.d").mkdir(parents=True)
    (layer / "etc/cloud/cloud.cfg.d/modules.cfg").write_text(MODULES)
    (layer / "etc/ssl/certs").mkdir(parents=True)
    (layer / "etc/ssl/certs/ca-certificates.crt").write_text(certificate.read_text())
    return layer


@pytest.fixture(scope="module")
def clone(
    builds: Builds, cluster: BuiltCluster, seed: Path, certificate: Path, session: Session, layers: tuple[Path, ...]
) -> Host:
    with serve_directory(session, cluster.change_dir.parent, certificate):
        spec = HostSpec("infra0", ("10.0.0.6/24",))
        [host] = session.boot([spec], (seed, cloud_init.cloud_init_layer(), builds.image, *layers))
        wait_until(host.path("/var/lib/cloud/instances/infra0/boot-finished").exists)
        log = host.exec(["journalctl", "--unit", "cloud-*", "--output", "cat"]).stdout
        assert host.path(f"{FIRSTBOOT_DIR}/SHA256SUMS").exists(), log
    return host


def test_cloud_init_delivers_the_bundle_with_user_data_that_fits_every_platform(clone: Host, seed: Path) -> None:
    size = next(seed.rglob("user-data")).stat().st_size
    print(f"user data: {size} bytes")
    assert size < EC2_USER_DATA_LIMIT
    assert_is_member(clone)
    assert "Signed by ops: infra0.run of create." in read_firstboot_journal(clone)
    assert not clone.path(f"{FIRSTBOOT_DIR}/unlock-code").exists()
    assert clone.read("/etc/motd") == "hardened\n"


def test_clone_has_an_ssh_server_although_cloud_init_generates_no_host_keys(clone: Host, builds: Builds) -> None:
    assert list(builds.image.glob("etc/ssh/ssh_host_*")) == []
    assert "ecdsa" in clone.exec(["ssh-keyscan", "-t", "ecdsa", "127.0.0.1"]).stdout
