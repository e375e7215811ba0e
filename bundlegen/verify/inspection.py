"""The output of ``bundlegen inspect``. It contains no secrets: private keys appear only as fingerprints."""

from __future__ import annotations

from datetime import datetime
from typing import Literal, NotRequired

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.bundle.items import Place
from bundlegen.errors import VerificationError
from bundlegen.pki import host_keys
from bundlegen.pki.certinfo import CertInfo
from bundlegen.reader import certs, known_scripts
from bundlegen.reader.bundle_file import Bundle, ManifestLine, list_declared_binaries
from bundlegen.record.schema import PlacedCertificate, RecordCertificate
from bundlegen.system.text import format_size, format_table, format_timestamp, pluralize, sanitize_line
from bundlegen.verify.check_bundle import BundleCheckResult
from bundlegen.verify.origin import describe_voucher

# These placeholders appear as keyFingerprint in the JSON output, so they must not change.
UNREADABLE = "not a private key that can be read"
SEALED = "sealed"


class _Installer(TypedDict):
    sha256: str
    bundlegen: str | None


class _Image(TypedDict):
    archive: str
    size: int
    sha256: str
    file: str | None


class _Binary(TypedDict):
    name: str
    version: str | None
    architecture: str
    size: int
    sha256: str
    carried: bool


class _Item(TypedDict):
    name: str
    size: int
    sha256: str
    place: Place
    images: list[str]


class _File(TypedDict):
    path: str
    placed: bool
    mode: str
    owner: str
    sha256: str
    keyFingerprint: NotRequired[str]


class InspectOutput(TypedDict):
    """The contents of a bundle, without any secrets."""

    format: Literal[1]
    path: str
    size: int
    sha256: str
    payloadDigest: str
    stubKnown: bool
    faults: list[str]
    unproven: list[str]
    vouchedBy: str | None
    installer: _Installer
    conf: dict[str, str]
    images: list[_Image]
    binaries: list[_Binary]
    items: list[_Item]
    files: list[_File]
    certificates: list[InspectedCertificate]


class ChangeInspectOutput(TypedDict):
    """The contents of each bundle in a change directory or a ZIP archive."""

    format: Literal[1]
    bundles: list[InspectOutput]


class InspectedCertificate(PlacedCertificate):
    """A certificate in the bundle, with the number of days until it expires."""

    days_left: int


def _read_certificates(bundle: Bundle) -> dict[str, CertInfo]:
    """Return the certificates in the bundle by destination. Raise VerificationError if one cannot be parsed."""
    certificates = {}
    for line in bundle.manifest:
        if line.destination.endswith(".crt"):
            try:
                certificates[line.destination] = certs.parse_certificate(bundle.content(line.destination) or b"").info
            except ValueError as error:
                raise VerificationError(f"{bundle.path}: {line.destination} is {error}") from error
    return certificates


def _describe_keys(bundle: Bundle) -> dict[str, str]:
    """Return the result of ``_describe_key`` for each private key in the bundle, by destination."""
    paths = (path for path in sorted(bundle.destinations) if path.startswith("/") and path.endswith(".key"))
    return {path: _describe_key(bundle, path) for path in paths}


def inspection_to_json(result: BundleCheckResult, now: datetime, voucher: str) -> InspectOutput:
    """Return the output of ``bundlegen inspect --json``."""
    bundle = result.bundle
    fingerprints = _describe_keys(bundle)
    return {
        "format": 1,
        "path": str(bundle.path),
        "size": bundle.size,
        "sha256": bundle.sha256,
        "payloadDigest": bundle.digest,
        "stubKnown": not known_scripts.check_stub(bundle),
        "faults": list(result.faults),
        "unproven": list(result.unproven),
        "vouchedBy": voucher if voucher and result.unproven else None,
        "installer": {
            "sha256": known_scripts.get_manifest_checksum(bundle, layout.INSTALLER),
            "bundlegen": known_scripts.detect_installer_version(bundle) or None,
        },
        "conf": dict(bundle.conf),
        "images": [
            {
                "archive": image.archive,
                "size": image.size,
                "sha256": image.sha256,
                "file": bundle.images_file or None,
            }
            for image in bundle.images
        ],
        "binaries": [
            {
                "name": file.name,
                "version": file.version or None,
                "architecture": file.architecture,
                "size": file.size,
                "sha256": file.sha256,
                "carried": file.name in bundle.binaries,
            }
            for file in list_declared_binaries(bundle.destinations, bundle.content)
        ],
        "items": [
            {
                "name": item.name,
                "size": item.size,
                "sha256": item.sha256,
                "place": item.place,
                "images": [name for _, name in item.images],
            }
            for item in bundle.items
        ],
        "files": [_describe_file(line, fingerprints.get(line.destination)) for line in bundle.manifest],
        "certificates": [
            InspectedCertificate(
                path=path, **dict(RecordCertificate.from_cert_info(info)), days_left=(info.not_after - now).days
            ).to_json_data()
            for path, info in _read_certificates(bundle).items()
        ],
    }


def _describe_file(line: ManifestLine, fingerprint: str | None) -> _File:
    """Return the JSON description of one file. ``fingerprint`` is None unless the file is a private key."""
    description: _File = {
        "path": line.destination,
        "placed": line.destination.startswith("/"),
        "mode": f"{line.mode:04o}",
        "owner": line.owner,
        "sha256": line.sha256,
    }
    return description if fingerprint is None else {**description, "keyFingerprint": fingerprint}


def format_inspection(result: BundleCheckResult, now: datetime, voucher: str) -> str:
    """Return the text output of ``bundlegen inspect``."""
    bundle, conf = result.bundle, result.bundle.conf
    target = "golden images" if bundle.is_base else f"{conf['HOST']} ({conf['ADDRESS']})"
    image_location = f"in {bundle.images_file} next to the bundle" if bundle.images_file else "embedded"
    lines = [
        f"{bundle.path}: {format_size(bundle.size)}, SHA-256 {bundle.sha256}",
        f"for {target} of cluster {conf['CLUSTER']}, change {conf['CHANGE']}",
        f"Kubernetes {conf['KUBERNETES_VERSION']}, built by bundlegen {conf['BUNDLEGEN_VERSION']}",
        f"payload digest {bundle.digest}",
        *_format_script_status(bundle, result.made_by),
        *_format_verdict(result, voucher),
        *(
            f"image {image.archive}: {format_size(image.size)} compressed, {image_location}, SHA-256 {image.sha256}"
            for image in bundle.images
        ),
        *(
            f"image {item.name}: {format_size(item.size)}, not embedded, SHA-256 {item.sha256}"
            for item in bundle.items
            if not item.is_binary and item.place != "bundle" and not bundle.images_file
        ),
        *(
            f"binary {file.name} {file.version or '(unknown version)'} for {file.architecture}: "
            f"{format_size(file.size)}, {'embedded' if file.name in bundle.binaries else 'not embedded'}"
            for file in list_declared_binaries(bundle.destinations, bundle.content)
        ),
        "",
        format_table(
            ("MODE", "OWNER", "SHA-256", "PATH"),
            [(f"{line.mode:04o}", line.owner, line.sha256, line.destination) for line in bundle.manifest],
        ),
        "",
        *_format_pki(bundle, now),
    ]
    return "\n".join(lines)


def _format_pki(bundle: Bundle, now: datetime) -> list[str]:
    """Return the tables of certificates, certificate fingerprints and private keys."""
    certificates, fingerprints = _read_certificates(bundle), _describe_keys(bundle)
    if not certificates and not fingerprints:
        return ["The bundle contains no certificates or private keys."]
    return [
        format_table(
            ("CERTIFICATE", "SUBJECT", "USAGES", "EXPIRES", "KEY", "NAMES"),
            [_certificate_row(path, info, now) for path, info in certificates.items()],
        ),
        "",
        format_table(
            ("CERTIFICATE", "SHA-256 FINGERPRINT"), [(path, info.fingerprint) for path, info in certificates.items()]
        ),
        "",
        _format_private_keys(bundle, fingerprints),
    ]


def _format_private_keys(bundle: Bundle, fingerprints: dict[str, str]) -> str:
    """Return the table of private keys or, if only the host has them, the fingerprint that it printed for them."""
    if fingerprints or not bundle.has_host_keys:
        return format_table(("PRIVATE KEY", "PUBLIC KEY FINGERPRINT"), list(fingerprints.items()))
    role: layout.Role = layout.ROLE_CONTROL_PLANE if bundle.is_control_plane else layout.ROLE_MEMBER
    try:
        fingerprint = host_keys.fingerprint_key_set(host_keys.read_certified_keys(role, bundle.content))
    except ValueError:
        return "The bundle contains no private keys."
    return f"The bundle contains no private keys. Key fingerprint of {bundle.owner}: {fingerprint}"


def _format_script_status(bundle: Bundle, made_by: str) -> list[str]:
    """Return lines that report whether install.sh, image.sh and the stub are recognized.

    ``made_by`` is the version of bundlegen that built the bundle, or empty for this version.
    """
    installer = known_scripts.get_manifest_checksum(bundle, layout.INSTALLER)
    image = known_scripts.get_manifest_checksum(bundle, layout.IMAGE_SCRIPT)
    unknown = f"can be verified only by bundlegen {made_by}" if made_by else "DOES NOT match this version of bundlegen"
    image_status = (
        "matches this version of bundlegen" if image == known_scripts.current_image_script_sha256() else unknown
    )
    version = known_scripts.detect_installer_version(bundle)
    installer_status = f"matches bundlegen {version}" if version else unknown
    fault = known_scripts.check_stub(bundle)
    return [
        f"{layout.INSTALLER} {installer or 'missing'}: {installer_status}",
        *([f"{layout.IMAGE_SCRIPT} {image}: {image_status}"] if image else []),
        f"stub: {fault or 'matches the one that bundlegen generates'}",
    ]


def _format_verdict(result: BundleCheckResult, voucher: str) -> list[str]:
    """Return lines that report whether the files match their reconstruction."""
    if result.faults:
        return ["VERIFICATION FAILED:", *(sanitize_line(f"  {message}") for message in result.faults)]
    if result.unproven:
        messages = (*result.unproven, *([describe_voucher(voucher)] if voucher else []))
        return [sanitize_line(f"files: the bundle {message}") for message in messages]
    if result.plan is None:
        return ["files: the bundle is the one that was built, according to the store's history"]
    return [f"files: all files except keys, certificates and images were regenerated from {layout.SPEC_FILE} and match"]


def _certificate_row(path: str, info: CertInfo, now: datetime) -> tuple[str, ...]:
    """Return the cells for one row of the certificate table."""
    days = (info.not_after - now).days
    remaining = f"in {pluralize(days, 'day')}" if days >= 0 else "expired"
    expires = f"{format_timestamp(info.not_after)[:10]} ({remaining})"
    return (path, info.subject, " ".join(info.usages) or "-", expires, info.algorithm, " ".join(info.sans) or "-")


def _describe_key(bundle: Bundle, destination: str) -> str:
    """Return the fingerprint of a private key, or a placeholder if the key is sealed or cannot be parsed."""
    if destination in bundle.sealed:
        return SEALED
    try:
        return certs.fingerprint_private_key(bundle.content(destination) or b"")
    except ValueError:
        return UNREADABLE
