"""A bundle in words and as data. Keys appear as fingerprints of their public halves; nothing secret is shown."""

from __future__ import annotations

from datetime import datetime
from typing import Literal, NotRequired

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.pki.certinfo import CertInfo
from bundlegen.record.schema import PlacedCertificate, RecordCertificate
from bundlegen.system.text import format_size, format_table, format_timestamp, pluralize, sanitize_line
from bundlegen.verify import certs, known_scripts
from bundlegen.verify.check_bundle import BundleCheckResult
from bundlegen.verify.reader import Bundle, ManifestLine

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


class _File(TypedDict):
    path: str
    placed: bool
    mode: str
    owner: str
    sha256: str
    keyFingerprint: NotRequired[str]


class InspectOutput(TypedDict):
    """What is in a bundle; nothing secret."""

    format: Literal[1]
    path: str
    size: int
    sha256: str
    payloadDigest: str
    stubKnown: bool
    faults: list[str]
    unproven: list[str]
    installer: _Installer
    conf: dict[str, str]
    images: list[_Image]
    files: list[_File]
    certificates: list[Shown]


class Shown(PlacedCertificate):
    """A certificate in the bundle, and how many days it is valid yet."""

    days_left: int


def certificates(bundle: Bundle) -> dict[str, CertInfo]:
    """The certificates in the bundle by destination. Raises VerificationError for one that cannot be read."""
    found = {}
    for line in bundle.manifest:
        if line.destination.endswith(".crt"):
            try:
                found[line.destination] = certs.parse_certificate(bundle.content(line.destination) or b"").info
            except ValueError as error:
                raise VerificationError(f"{bundle.path}: {line.destination} is {error}") from error
    return found


def keys(bundle: Bundle) -> dict[str, str]:
    """The private keys by destination: their fingerprints, or why there is none."""
    paths = (path for path in sorted(bundle.destinations) if path.startswith("/") and path.endswith(".key"))
    return {path: _key(bundle, path) for path in paths}


def inspection_to_json(bundle: Bundle, now: datetime, examined: BundleCheckResult) -> InspectOutput:
    """Everything worth knowing, for machines; no secret in it."""
    fingerprints = keys(bundle)
    return {
        "format": 1,
        "path": str(bundle.path),
        "size": bundle.size,
        "sha256": bundle.sha256,
        "payloadDigest": bundle.digest,
        "stubKnown": not known_scripts.check_stub(bundle),
        "faults": list(examined.faults),
        "unproven": list(examined.unproven),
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
                "file": bundle.conf["IMAGES_FILE"] or None,
            }
            for image in bundle.images
        ],
        "files": [_file(line, fingerprints.get(line.destination)) for line in bundle.manifest],
        "certificates": [
            Shown(
                path=path, **dict(RecordCertificate.from_cert_info(info)), days_left=(info.not_after - now).days
            ).to_json_data()
            for path, info in certificates(bundle).items()
        ],
    }


def _file(line: ManifestLine, fingerprint: str | None) -> _File:
    shown: _File = {
        "path": line.destination,
        "placed": line.destination.startswith("/"),
        "mode": f"{line.mode:04o}",
        "owner": line.owner,
        "sha256": line.sha256,
    }
    return shown if fingerprint is None else {**shown, "keyFingerprint": fingerprint}


def format_inspection(bundle: Bundle, now: datetime, examined: BundleCheckResult) -> str:
    """Everything worth knowing, for people; no secret in it."""
    conf = bundle.conf
    whom = "images of all hosts" if bundle.is_base else f"{conf['HOST']} ({conf['ADDRESS']})"
    place = f"in {conf['IMAGES_FILE']} beside the bundle" if conf["IMAGES_FILE"] else "on board"
    lines = [
        f"{bundle.path}: {format_size(bundle.size)}, SHA-256 {bundle.sha256}",
        f"for {whom} of cluster {conf['CLUSTER']}, change {conf['CHANGE']}",
        f"Kubernetes {conf['KUBERNETES_VERSION']}, made by bundlegen {conf['BUNDLEGEN_VERSION']}",
        f"payload digest {bundle.digest}",
        *_programs(bundle, examined.made_by),
        *_proven(examined),
        *(
            f"image {image.archive}: {format_size(image.size)} compressed, {place}, SHA-256 {image.sha256}"
            for image in bundle.images
        ),
        "",
        format_table(
            ("MODE", "OWNER", "SHA-256", "PATH"),
            [(f"{line.mode:04o}", line.owner, line.sha256, line.destination) for line in bundle.manifest],
        ),
        "",
        *_pki(bundle, now),
    ]
    return "\n".join(lines)


def _pki(bundle: Bundle, now: datetime) -> list[str]:
    found, private = certificates(bundle), keys(bundle)
    if not found and not private:
        return ["It holds no certificate and no private key."]
    return [
        format_table(
            ("CERTIFICATE", "SUBJECT", "USAGES", "EXPIRES", "KEY", "NAMES"),
            [_certificate_row(path, info, now) for path, info in found.items()],
        ),
        "",
        format_table(
            ("CERTIFICATE", "SHA-256 FINGERPRINT"), [(path, info.fingerprint) for path, info in found.items()]
        ),
        "",
        format_table(
            ("PRIVATE KEY", "FINGERPRINT OF ITS PUBLIC HALF"),
            [(path, fingerprint) for path, fingerprint in private.items()],
        ),
    ]


def _programs(bundle: Bundle, made_by: str) -> list[str]:
    installer = known_scripts.get_manifest_checksum(bundle, layout.INSTALLER)
    image = known_scripts.get_manifest_checksum(bundle, layout.IMAGE_SCRIPT)
    unknown = f"one that only bundlegen {made_by} knows" if made_by else "NOT the one of this bundlegen"
    own = "the one of this bundlegen" if image == known_scripts.current_image_script_sha256() else unknown
    version = known_scripts.detect_installer_version(bundle)
    says = f"the one of bundlegen {version}" if version else unknown
    fault = known_scripts.check_stub(bundle)
    return [
        f"{layout.INSTALLER} {installer or 'missing'}: {says}",
        *([f"{layout.IMAGE_SCRIPT} {image}: {own}"] if image else []),
        f"stub: {fault or 'the one that bundlegen writes'}",
    ]


def _proven(examined: BundleCheckResult) -> list[str]:
    if examined.faults:
        return ["NOT WHAT BUNDLEGEN MAKES:", *(sanitize_line(f"  {sentence}") for sentence in examined.faults)]
    if examined.unproven:
        return [sanitize_line(f"files: {sentence}") for sentence in examined.unproven]
    return [f"files: each is what bundlegen makes of {layout.SPEC_FILE}, keys, certificates and images apart"]


def _certificate_row(path: str, info: CertInfo, now: datetime) -> tuple[str, ...]:
    days = (info.not_after - now).days
    when = f"in {pluralize(days, 'day')}" if days >= 0 else "expired"
    expires = f"{format_timestamp(info.not_after)[:10]} ({when})"
    return (path, info.subject, " ".join(info.usages) or "-", expires, info.algorithm, " ".join(info.sans) or "-")


def _key(bundle: Bundle, destination: str) -> str:
    if destination in bundle.sealed:
        return SEALED
    try:
        return certs.fingerprint_private_key(bundle.content(destination) or b"")
    except ValueError:
        return UNREADABLE
