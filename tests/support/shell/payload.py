"""Payloads built without the generator, so that the installer is tested in isolation."""

import datetime
import gzip
import hashlib
import io
import ipaddress
import json
import random
import re
import shutil
import tarfile
import time
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from jinja2 import Template

from bundlegen.bundle.conf import MEMBER_KEYS
from bundlegen.bundle.install_script import build_image_script, build_install_script
from bundlegen.bundle.items import PayloadItem, render_items

REPOSITORY = Path(__file__).parents[3]
PKI = "/etc/kubernetes/pki"
DROP_IN = "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf"
KUBELET_CONFIG = "/etc/systemd/system/kubelet.service.d/kubelet.conf"
KUBEADM_CONFIG = "/etc/kubernetes/kubeadmcfg.yaml"
POD_MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
HEALTH = "/usr/local/bin/bundlegen-health"
GUARD = "/usr/local/bin/bundlegen-guard"
CLUSTER_STATE_DIR = "/var/lib/bundlegen/test"
GOLDEN_STATE_DIR = "/usr/local/lib/bundlegen"
FIRSTBOOT_UNIT = "firstboot/bundlegen-firstboot.service"
DAY = 86400
NOW = int(time.time())  # Fixed for the test run, so that equal payloads have identical bytes.


SHORT_TIMEOUTS = {
    "REQUEST_TIMEOUT_SECONDS": 3,
    "PEER_DISCOVERY_SECONDS": 5,
    "CERT_RELOAD_SECONDS": 5,
    "LOCK_WAIT_SECONDS": 2,
    "LOCK_FAILURE_SECONDS": 5,
}
"""Shortened installer timeouts, in seconds. stubs/sleep shortens the polling intervals."""
LONG_TIMEOUTS = {"SYNC_TRIAL_WAIT_SECONDS": 30}
"""Extended timeouts, so that busy CPUs cause no warning."""


@cache
def fast_install_script():
    """Return the real install.sh with shortened timeouts."""
    text = build_install_script().decode()
    for name, seconds in (SHORT_TIMEOUTS | LONG_TIMEOUTS).items():
        text, count = re.subn(f"^((?:readonly )?{name})=[0-9]+", rf"\1={seconds}", text, flags=re.MULTILINE)
        assert count == 1, name
    return text


@cache
def render_guard():
    """Return bundlegen-guard for the cluster named `test`."""
    text = (REPOSITORY / "templates" / "guard.sh.j2").read_text().replace("{{ state_dir }}", CLUSTER_STATE_DIR)
    names = ("install/facts/wal.sh", "install/facts/vote_state.sh", "shared/facts/fstab.sh")
    parts = (REPOSITORY / "templates" / name for name in names)
    functions = "\n".join(part.read_text().partition("\n")[2] for part in parts)
    return text.replace("{{ log_functions }}", functions).encode()


@cache
def render_health_unit(unit):
    """Return the `service` or the `timer` unit of the health check."""
    source = (REPOSITORY / f"templates/bundlegen-health.{unit}.j2").read_text()
    return Template(source, keep_trailing_newline=True).render(health_command=HEALTH, metrics="", often=False).encode()


class FakeCA:
    """A test CA. It uses ECDSA keys because they are fast to generate."""

    def __init__(self, name="one"):
        self.key = ec.generate_private_key(ec.SECP256R1())
        common = "etcd-ca" if name == "one" else f"etcd-ca-{name}"
        self.name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common)])
        self.certificate = self._sign(self.name, self.key, x509.BasicConstraints(ca=True, path_length=None), [])

    def _sign(self, name, key, constraints, extra, days=365):
        now = datetime.datetime.now(datetime.UTC)
        builder = (
            x509.CertificateBuilder()
            .subject_name(name)
            .issuer_name(self.name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(days=30))
            .not_valid_after(now + datetime.timedelta(days=days))
            .add_extension(constraints, critical=True)
        )
        for extension in extra:
            builder = builder.add_extension(extension, critical=False)
        return builder.sign(self.key, hashes.SHA256())

    def leaf(self, name, address, days=365):
        """Issue a leaf certificate, and return it with its key, both as PEM."""
        key = ec.generate_private_key(ec.SECP256R1())
        addresses = [x509.IPAddress(ipaddress.ip_address(value)) for value in (address, "127.0.0.1")]
        extra = [
            x509.SubjectAlternativeName([x509.DNSName(name), *addresses]),
            x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]),
        ]
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        constraints = x509.BasicConstraints(ca=False, path_length=None)
        return encode_cert_pem(self._sign(subject, key, constraints, extra, days)), encode_key_pem(key)


def cross_sign(new, old):
    """Return the certificate of the CA named ``new``, signed by the CA named ``old``."""
    ca, constraints = get_test_ca(new), x509.BasicConstraints(ca=True, path_length=None)
    return encode_cert_pem(get_test_ca(old)._sign(ca.name, ca.key, constraints, []))


def encode_cert_pem(certificate):
    return certificate.public_bytes(serialization.Encoding.PEM)


def encode_key_pem(key):
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    )


@cache
def get_test_ca(name="one"):
    """Return the CA with this name, which is created once per test run."""
    return FakeCA(name)


@dataclass
class Payload:
    """The contents of a bundle. Tests can modify them before calling `write`."""

    host: str = "infra0"
    members: dict[str, str] = field(default_factory=lambda: {"infra0": "10.0.0.6"})
    mode: str = "rendered"
    ca: str = "one"
    signer: str = ""
    """The CA that issues the leaf certificates, if not ``ca``. Its cross certificate is appended to each of them."""

    token: str = "token-1"
    etcd_argument: str = "--snapshot-count=10000"
    conf: dict[str, str] = field(default_factory=dict)
    files: dict[str, tuple[str, bytes]] = field(default_factory=dict)
    state: str = "new"
    days: float = 365
    issue: int = 0
    pieces: dict[str, bytes] = field(default_factory=dict)
    """Compressed binaries and image archives by path."""
    has_images_file: bool = False
    """Whether the archives are in images.tar.gz, as on a golden image, and not in the bundle."""
    images: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The names of the images in each archive, by path."""
    places: dict[str, str] = field(default_factory=dict)
    """``file`` or ``host`` for each item that the bundle only names, by path."""

    with_image_script: bool = True

    def __post_init__(self):
        self.address = self.members[self.host]
        self._make_pki()
        self._make_texts()

    def _make_pki(self):
        signer = get_test_ca(self.ca)
        self.files[f"{PKI}/etcd/ca.crt"] = ("0644", encode_cert_pem(signer.certificate))
        self.files[f"{PKI}/etcd/ca.key"] = ("0600", encode_key_pem(signer.key))
        for base in ("etcd/server", "etcd/peer", "etcd/healthcheck-client", "apiserver-etcd-client"):
            certificate, key = get_leaf_pair(
                self.signer or self.ca, base, self.host, self.address, self.days, self.issue
            )
            certificate += cached_cross_sign(self.signer, "one") if self.signer else b""
            self.files[f"{PKI}/{base}.crt"] = ("0644", certificate)
            self.files[f"{PKI}/{base}.key"] = ("0600", key)

    def _make_texts(self):
        initial = ",".join(f"{name}=https://{bracketed(address)}:2380" for name, address in self.members.items())
        arguments = [
            f"--name={self.host}",
            "--data-dir=/var/lib/etcd",
            f"--initial-cluster={initial}",
            f"--initial-cluster-state={self.state}",
            f"--initial-cluster-token={self.token}",
            f"--listen-client-urls=https://{bracketed(self.address)}:2379",
            self.etcd_argument,
        ]
        pod = "spec:\n  containers:\n  - command:\n    - etcd\n" + "".join(f"    - {value}\n" for value in arguments)
        pod += "    image: registry.k8s.io/etcd:3.5.15-0\n"
        self.files[KUBEADM_CONFIG] = (
            "0600",
            f"etcd:\n{''.join(f'# {value}{chr(10)}' for value in arguments)}".encode(),
        )
        self.files[KUBELET_CONFIG] = ("0644", b"kind: KubeletConfiguration\ncgroupDriver: systemd\n")
        start = f"[Service]\nExecStartPre={GUARD}\nExecStart=\n"
        start += f"ExecStart=/usr/local/sbin/kubelet --config={KUBELET_CONFIG}\nRestart=always\n"
        self.files[DROP_IN] = ("0644", start.encode())
        health = (
            (REPOSITORY / "templates" / "health-command.sh.j2")
            .read_text()
            .replace("{{ state_dir }}", CLUSTER_STATE_DIR)
        )
        self.files[HEALTH] = ("0755", health.encode())
        self.files[GUARD] = ("0755", render_guard())
        for unit in ("service", "timer"):
            self.files[f"/etc/systemd/system/bundlegen-health.{unit}"] = ("0644", render_health_unit(unit))
        if self.mode == "rendered":
            self.files[POD_MANIFEST] = ("0600", pod.encode())
        self.files |= first_boot_files(CLUSTER_STATE_DIR)
        self.conf = {key.name: key.example for key in MEMBER_KEYS} | {
            "CLUSTER": "test", "CHANGE": "create", "OPERATION": "create", "CHANGE_NUMBER": "1", "AFTER_CHANGE": "",
            "REQUIRED_CHANGE": "", "MEMBERS_BEFORE": "", "HOST": self.host, "ADDRESS": self.address,
            "MANIFEST_MODE": self.mode,
            "MEMBERS": " ".join(f"{name}={address}" for name, address in self.members.items()),
            "INITIAL_CLUSTER": initial, "INITIAL_STATE": self.state, "INITIAL_CLUSTER_TOKEN": self.token,
            "KUBELET_BINARY": "/usr/local/sbin/kubelet", "KUBELET_CONFIG": KUBELET_CONFIG,
            "RUNTIME_ENDPOINT": "unix:///run/containerd/containerd.sock", "ISSUED_AT": str(NOW - DAY),
            "NOT_BEFORE": str(NOW - 2 * DAY), "NOT_AFTER": str(NOW + 360 * DAY), "STATE_DIR": CLUSTER_STATE_DIR,
            "HEALTH_COMMAND": HEALTH,
        } | self.conf  # fmt: skip

    def add_image(self, path, *names, padding=0):
        """Add a Docker image archive that lists the given image names."""
        text = json.dumps([{"Config": "c.json", "RepoTags": names, "Layers": []}]).encode()
        stream = io.BytesIO()
        with tarfile.open(fileobj=stream, mode="w") as archive:
            member = tarfile.TarInfo("manifest.json")
            member.size = len(text)
            archive.addfile(member, io.BytesIO(text))
        stream.write(random.Random(1).randbytes(padding))
        self.files[path] = ("0600", stream.getvalue())
        piece = io.BytesIO()
        with gzip.GzipFile(fileobj=piece, mode="wb", mtime=0) as packed, tarfile.open(fileobj=packed, mode="w") as tar:
            member = tarfile.TarInfo(f"./{path}")
            member.size = len(stream.getvalue())
            tar.addfile(member, io.BytesIO(stream.getvalue()))
        self.pieces[path] = piece.getvalue()
        self.images[path] = names

    def get_place(self, path):
        is_shared = self.has_images_file and path.startswith("images/")
        return self.places.get(path, "file" if is_shared else "bundle")

    @property
    def shared_pieces(self):
        """The pieces that are in images.tar.gz rather than in the bundle."""
        return {path: self.pieces[path] for path in self.images if self.has_images_file}

    def make_bundle_file(self, *, everything=False):
        """Return a bundle file with the embedded pieces, or with all of them. Its stub only lists their sizes."""
        pieces = [piece for path, piece in self.pieces.items() if everything or self.get_place(path) == "bundle"]
        sizes = " ".join(str(len(piece)) for piece in (b"rest", *pieces))
        return f'#!/bin/sh\nfilesizes="{sizes}"\n'.encode() + b"rest" + b"".join(pieces)

    def _list_items(self):
        for path in self.pieces:
            data = self.files[path][1]
            images = tuple((image_id(name), name) for name in self.images.get(path, ()))
            yield PayloadItem(path, hashlib.sha256(data).hexdigest(), len(data), images, self.get_place(path))

    def write(self, directory, *, whole=False):
        """Write the payload to a directory and return that directory.

        Image archives are written only if ``whole`` is true. MANIFEST lists only the embedded ones.
        """
        shutil.rmtree(directory, ignore_errors=True)
        lines = []
        scripts = {"install.sh": fast_install_script().encode(), "bundle.conf": self._conf_text().encode()}
        if self.with_image_script:
            scripts["image.sh"] = build_image_script()
        if self.pieces:
            scripts["ITEMS"] = render_items(self._list_items())
        for path, (mode, data) in (self.files | {name: ("0644", data) for name, data in scripts.items()}).items():
            if path in self.images and self.get_place(path) != "bundle":
                continue
            if whole or path not in self.pieces:
                file = directory / ("files" + path if path.startswith("/") else path)
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(data)
            lines.append((path, f"{mode} root:root {hashlib.sha256(data).hexdigest()} {path}\n"))
        (directory / "MANIFEST").write_text("".join(line for _, line in sorted(lines)))
        return directory

    def _conf_text(self):
        return "".join(f"{key}='{value}'\n" for key, value in sorted(self.conf.items()))


class BasePayload(Payload):
    """The contents of a base bundle, which has no host-specific files."""

    def __post_init__(self):
        super().__post_init__()
        host_files = {name for name in self.files if name.startswith(PKI) or name in (KUBEADM_CONFIG, POD_MANIFEST)}
        self.files = {name: file for name, file in self.files.items() if name not in host_files} | first_boot_files(
            GOLDEN_STATE_DIR
        )
        self.conf |= {key.name: key.base_value for key in MEMBER_KEYS if key.base_value is not None}


def first_boot_files(state):
    """Return the first-boot unit and its configuration file."""
    directory = REPOSITORY / "templates" / "firstboot"
    unit = (directory / "bundlegen-firstboot.service.j2").read_text().replace("{{ state_dir }}", state)
    settings = (directory / "firstboot.conf.j2").read_bytes()
    return {FIRSTBOOT_UNIT: ("0644", unit.encode()), "firstboot/firstboot.conf": ("0644", settings)}


def image_id(name):
    """Return the ID that the runtime stubs assign to an image name."""
    return f"sha256:{hashlib.sha256(name.encode()).hexdigest()}"


def bracketed(address):
    return f"[{address}]" if ":" in address else address


cached_cross_sign = cache(cross_sign)


@cache
def get_leaf_pair(ca, base, host, address, days, issue=0):
    """Return a certificate and key. As in a PKI store, the same arguments always yield the same pair."""
    return get_test_ca(ca).leaf(base.rsplit("/", 1)[-1] if "client" in base else host, address, days)
