"""Verification of a single bundle that has already been read. Each check yields one message per problem."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from typing import Final, Literal, NamedTuple, TypeAlias

from bundlegen import __version__, layout, releases
from bundlegen.bundle import conf
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import BundleEntry
from bundlegen.pki import catalog, pkcs8, sealed_keys
from bundlegen.pki.certinfo import CertInfo
from bundlegen.pki.issuance import key_algorithm
from bundlegen.pki.validation import find_certificate_mismatches, has_same_subject_and_key
from bundlegen.reader import certs, known_scripts
from bundlegen.reader.bundle_file import Bundle, ManifestLine, parse_bundle_conf
from bundlegen.store.formats import is_newer_version
from bundlegen.system.text import format_timestamp, pluralize
from bundlegen.verify.reconstruct import CA_CERTIFICATE_PATH, CA_KEY_PATH, reconstruct_bundle_plan

KeyState: TypeAlias = Literal["readable", "sealed", "absent"]
_MAX_REPORTED_KEYS: Final = 5
_LEGACY_SEALED_MAGIC: Final = b"Salted__"
_MAX_SEALED_BYTES: Final = 16 << 10


class BundleCheckResult(NamedTuple):
    """The result of checking one bundle.

    Attributes:
        bundle: The bundle.
        plan: The reconstructed plan, or None if the bundle could not be reconstructed.
        faults: One message for each problem.
        made_by: The version of bundlegen that built the bundle. Empty means this version.
        key_state: Whether its private keys are readable, sealed or absent.
    """

    bundle: Bundle
    plan: BundlePlan | None
    faults: tuple[str, ...]
    made_by: str = ""
    key_state: KeyState = "readable"

    @property
    def unproven(self) -> tuple[str, ...]:
        """A warning if another version built the bundle, because only that version can reconstruct it."""
        if not self.made_by:
            return ()
        return (f"declares bundlegen {self.made_by}, and only that version can fully verify its files",)


def check_bundle_contents(bundle: Bundle, *, regenerates: bool = True) -> BundleCheckResult:
    """Reconstruct a bundle from its embedded specification and report every difference.

    A bundle from another version of bundlegen gets only the version-independent checks. The result does not depend on
    the current time; see ``check_certificate_dates``. Without ``regenerates``, only the keys are classified.
    """
    version = bundle.conf["BUNDLEGEN_VERSION"]
    result = BundleCheckResult(
        bundle,
        None,
        (),
        "" if version == __version__ else version or "?",
        _classify_keys(bundle, is_known=not regenerates),
    )
    if not regenerates:
        return result
    if result.made_by:
        return result._replace(faults=tuple(_check_other_version(bundle, version)))
    faults = list(_check_scripts(bundle))
    if conf_faults := list(conf.check_conf_values(bundle.conf)):
        return result._replace(faults=(*faults, *conf_faults))
    try:
        plan = reconstruct_bundle_plan(bundle)
    except ValueError as error:
        return result._replace(faults=(*faults, str(error)))
    faults += _check_files(bundle, plan)
    faults += _check_images(bundle)
    faults += _check_binaries(bundle, plan)
    faults += _check_pki(bundle, plan)
    faults += _check_misplaced_keys(bundle)
    return result._replace(plan=plan, faults=tuple(faults))


def _classify_keys(bundle: Bundle, *, is_known: bool) -> KeyState:
    """Return the state of the keys. Unless the bundle ``is_known``, any file may hide one."""
    keys = {path for path in bundle.destinations if path.startswith("/") and path.endswith(".key")}
    contents = () if is_known else (bundle.stub, *bundle.files.values())
    if keys - bundle.sealed or any(b"PRIVATE KEY-----" in content for content in contents):
        return "readable"
    return "sealed" if bundle.sealed else "absent"


def _check_scripts(bundle: Bundle) -> Iterator[str]:
    """Check that the stub and install.sh are the ones that the declared version of bundlegen writes."""
    if fault := known_scripts.check_stub(bundle):
        yield fault
    declared_version = bundle.conf["BUNDLEGEN_VERSION"]
    version = known_scripts.detect_installer_version(bundle)
    if not version:
        yield f"{layout.INSTALLER} matches no known version of bundlegen (the bundle declares {declared_version})"
    elif version != declared_version:
        yield f"{layout.INSTALLER} is from bundlegen {version}, but the bundle declares version {declared_version}"


def _check_other_version(bundle: Bundle, version: str) -> Iterator[str]:
    """Check the private keys of a bundle from another version, and also its scripts if that is a known release."""
    if version in releases.list_released_versions():
        yield from _check_scripts(bundle)
    elif not is_newer_version(version):
        # Otherwise, an edited bundle could avoid the check of its scripts by naming any version.
        yield f"declares bundlegen {version[:40]}, which was never released"
    yield from _check_misplaced_keys(bundle)
    for line in bundle.manifest:
        path = f"{line.destination.removesuffix('.key')}.crt"
        if line.destination.endswith(".key") and path in bundle.destinations:
            try:
                certificate = certs.parse_certificate(bundle.content(path) or b"")
            except ValueError as error:
                yield f"{path} is {error}"
            else:
                yield from _check_private_key(bundle, line.destination, certificate)


def _check_files(bundle: Bundle, plan: BundlePlan) -> Iterator[str]:
    """Check that the bundle contains exactly the planned files, with the planned modes, owners and content."""
    planned = {entry.destination: entry for entry in plan.entries}
    for missing in sorted(planned.keys() - bundle.destinations):
        yield f"{missing} is missing"
    expected_bundle = "a base bundle" if bundle.is_base else "this host's bundle"
    for line in bundle.manifest:
        entry = planned.get(line.destination)
        if entry is None:
            content = bundle.content(line.destination) or b""
            kind = "a private key" if line.destination.endswith(".key") or b"PRIVATE KEY" in content else "a file"
            yield f"contains {kind} that does not belong in {expected_bundle}: {line.destination}"
        else:
            yield from _check_file(bundle, line, entry)


def _check_file(bundle: Bundle, line: ManifestLine, entry: BundleEntry) -> Iterator[str]:
    """Check the mode, owner, encryption and checksum of one file against its planned entry."""
    name = line.destination
    if line.mode != entry.mode:
        if line.mode & 0o077 and entry.mode & 0o077 == 0 and name.endswith(".key"):
            yield f"{name} would be accessible to other users: mode {line.mode:04o}, expected {entry.mode:04o}"
        else:
            yield f"{name} has mode {line.mode:04o}, expected {entry.mode:04o}"
    if line.owner != layout.OWNER:
        yield f"{name} has owner {line.owner}, expected {layout.OWNER}"
    if entry.private and (bundle.conf["SEALED"] == "yes") != (name in bundle.sealed):
        yield f"{name} is not encrypted, although the bundle is marked as sealed"
    if line.sha256 != entry.sha256 and name != layout.INSTALLER:
        if name == layout.BUNDLE_CONF:
            yield from _describe_conf_mismatch(bundle, entry)
        else:
            yield f"{name} differs from the file that bundlegen {__version__} generates for this bundle"


def _describe_conf_mismatch(bundle: Bundle, entry: BundleEntry) -> Iterator[str]:
    """Explain how bundle.conf differs from its reconstruction: in which values, or else only in formatting."""
    expected = parse_bundle_conf(entry.content or b"")
    differing = [key for key, value in expected.items() if bundle.conf[key] != value]
    for key in differing[:_MAX_REPORTED_KEYS]:
        yield f"{layout.BUNDLE_CONF} has {key}={bundle.conf[key][:80]!r}, expected {expected[key][:80]!r}"
    if len(differing) > _MAX_REPORTED_KEYS:
        yield f"{layout.BUNDLE_CONF} differs in {pluralize(len(differing) - _MAX_REPORTED_KEYS, 'more key')}"
    if not differing:
        yield f"{layout.BUNDLE_CONF} has the expected values but is not formatted as bundlegen {__version__} writes it"


def _check_misplaced_keys(bundle: Bundle) -> Iterator[str]:
    """Report private keys outside .key files, and any private key in a base bundle."""
    for name, content in sorted(bundle.files.items()):
        if b"PRIVATE KEY-----" in content and (bundle.is_base or not name.endswith(".key")):
            yield f"{name} contains an unexpected private key"


def _check_images(bundle: Bundle) -> Iterator[str]:
    """Report the embedded image archives that failed the scan."""
    for name, result in sorted(bundle.images_by_archive.items()):
        if isinstance(result, str):
            yield f"{layout.IMAGES_DIR}/{name} {result}"


def _check_binaries(bundle: Bundle, plan: BundlePlan) -> Iterator[str]:
    """Check that a bundle has the binaries that it declares as embedded, and that they are what it declares."""
    expected = {file.name: file for file in plan.specification.cluster.list_executables(plan.role)}
    for item in plan.items:
        if item.is_binary and item.place == "bundle" and item.name not in bundle.binaries:
            yield f"{item.path} is missing from the payload"
    for name, result in sorted(bundle.scanned_binaries.items()):
        if isinstance(result, str):
            yield f"{layout.binary_path(name)} {result}"
        elif result != expected.get(name, result):
            yield f"{layout.binary_path(name)} is not the file that {layout.SPEC_FILE} describes"


def _check_pki(bundle: Bundle, plan: BundlePlan) -> Iterator[str]:
    """Check the CA, every certificate and its chain, and that each private key matches its certificate."""
    parsed: dict[str, certs.ParsedCertificate] = {}
    for path in sorted(entry.destination for entry in plan.entries if entry.destination.endswith(".crt")):
        if path not in bundle.destinations:
            continue
        parsed[path] = certs.parse_certificate(bundle.content(path) or b"")
        if not parsed[path].has_only_certificates:
            yield f"{path} contains data other than certificates"
    ca = parsed.get(CA_CERTIFICATE_PATH)
    for path, certificate in parsed.items():
        yield from (f"{path} {problem}" for problem in _check_chain(certificate, ca, bundle))
    if ca is not None:
        is_rotating = any(
            certificate.chain and not has_same_subject_and_key(certificate.chain[0], ca.x509)
            for certificate in parsed.values()
        )
        yield from (f"{CA_CERTIFICATE_PATH} {problem}" for problem in _check_ca(ca, plan, is_rotating=is_rotating))
        if CA_KEY_PATH in bundle.destinations:
            yield from _check_private_key(bundle, CA_KEY_PATH, ca)
    if plan.machine is None:
        return
    for request in catalog.host_cert_requests(plan.specification.cluster, plan.machine):
        path = layout.pki_path(f"{request.base_name}.crt")
        leaf = parsed.get(path)
        if leaf is None:
            continue
        if ca is not None:
            issuer = leaf.chain[0] if leaf.chain else ca.x509
            yield from (f"{path} {problem}" for problem in find_certificate_mismatches(request, leaf.x509, issuer))
        yield from _check_private_key(bundle, layout.pki_path(f"{request.base_name}.key"), leaf)


def _check_chain(
    certificate: certs.ParsedCertificate, ca: certs.ParsedCertificate | None, bundle: Bundle
) -> Iterator[str]:
    """Check the certificates that follow the first one in a file.

    A leaf certificate may be followed only by the cross certificate of its issuer. The CA file may contain a second
    CA only on a control plane: API servers read that file only at startup, so they receive the next CA in advance.
    """
    if certificate is ca:
        if certificate.chain and not (bundle.is_control_plane and len(certificate.chain) == 1):
            yield "contains more than one certificate"
    elif ca is not None and certificate.chain and not certificate.has_cross_certificate_for(ca.x509):
        yield "is followed by a certificate that does not chain to this bundle's CA"
    elif bundle.conf["CA_ROUND"] == "1" and not certificate.chain:
        yield "lacks the cross certificate, so members that trust only the old CA would reject it"


def _check_ca(ca: certs.ParsedCertificate, plan: BundlePlan, *, is_rotating: bool) -> Iterator[str]:
    """Check the CA certificate against the specification.

    An external CA only has to be a CA and to match the pinned fingerprint, if there is one. The same applies while
    ``is_rotating`` is true, because the specification then describes the next CA.
    """
    cluster = plan.specification.cluster
    pinned_fingerprint = cluster.pki.ca_fingerprint
    if pinned_fingerprint is not None and ca.info.fingerprint != pinned_fingerprint:
        yield f"does not match the CA fingerprint in {layout.SPEC_FILE}"
    if not ca.info.is_ca:
        yield "is not a CA certificate"
    elif cluster.pki.ca_files is None and not is_rotating:
        # Changing pki.encryptionAlgorithm does not replace the CA, so its algorithm may differ.
        algorithm = key_algorithm(ca.x509.public_key()) or "none"
        yield from find_certificate_mismatches(replace(catalog.ca_request(cluster), algorithm=algorithm), ca.x509, None)


def _check_sealed_key(bundle: Bundle, path: str, certificate: certs.ParsedCertificate) -> Iterator[str]:
    """Check a sealed key as far as that is possible without its unlock code."""
    sealed_path = layout.sealed_path(path)
    content = bundle.files[sealed_path]
    if bundle.conf["BUNDLEGEN_VERSION"] != __version__ and content.startswith(_LEGACY_SEALED_MAGIC):
        # Releases up to 0.10 used the format of openssl enc. From 0.4 on, they added a copy with a longer salt.
        for name, salt_size in ((sealed_path, 8), (layout.sealed_path(f"/fips{path}"), 16)):
            if name in bundle.files and not _has_legacy_sealed_format(bundle.files[name], salt_size):
                yield f"{name} is not a valid sealed key"
    elif not sealed_keys.can_be_sealed_key(content, certificate.x509.public_key()):
        yield f"{sealed_path} is not a valid sealed key for its certificate"


def _has_legacy_sealed_format(content: bytes, salt_size: int) -> bool:
    """Return whether ``content`` consists of the header of ``openssl enc``, a salt and whole cipher blocks."""
    size = len(content) - len(_LEGACY_SEALED_MAGIC) - salt_size
    return content.startswith(_LEGACY_SEALED_MAGIC) and size % pkcs8.BLOCK_SIZE == 0 and 0 < size < _MAX_SEALED_BYTES


def _check_private_key(bundle: Bundle, path: str, certificate: certs.ParsedCertificate) -> Iterator[str]:
    """Check that the private key at ``path`` matches ``certificate``."""
    if path in bundle.sealed:
        yield from _check_sealed_key(bundle, path, certificate)
        return
    content = bundle.content(path)
    if content is None:
        return
    try:
        fingerprint = certs.fingerprint_private_key(content)
    except ValueError as error:
        yield f"{path} is {error}"
        return
    if fingerprint != certificate.key_fingerprint:
        yield f"{path} does not match its certificate"


def check_certificate_dates(bundle: Bundle, at: datetime, *, accepts_expiry: bool = False) -> Iterator[str]:
    """Yield a message for each certificate that is not yet valid at ``at``, or that has expired by then."""
    as_of = f"(checked for {format_timestamp(at)}; for another time, add --at DATE)"
    for path, info in list_certificates(bundle):
        if at > info.not_after and not accepts_expiry:
            yield f"{path} expired on {format_timestamp(info.not_after)} {as_of}"
        elif at < info.not_before:
            yield f"{path} is not valid before {format_timestamp(info.not_before)} {as_of}"


def list_certificates(bundle: Bundle) -> Iterator[tuple[str, CertInfo]]:
    """Yield the path and the fields of each certificate that a bundle installs. Skip unparsable files."""
    for path in (line.destination for line in bundle.manifest):
        if path.startswith("/") and path.endswith(".crt"):
            with suppress(ValueError):
                yield path, certs.parse_certificate(bundle.content(path) or b"").info
