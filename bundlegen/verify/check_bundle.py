"""Is one bundle what it should be? Every check says what is wrong in one sentence of its own. Reads no disk."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from typing import Final, NamedTuple

from bundlegen import __version__, layout
from bundlegen.bundle import conf
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import BundleEntry
from bundlegen.pki import catalog
from bundlegen.pki.issuance import key_algorithm
from bundlegen.pki.validation import find_certificate_mismatches, has_same_subject_and_key
from bundlegen.system.text import format_timestamp, pluralize
from bundlegen.verify import certs, known_scripts
from bundlegen.verify.reader import Bundle, ManifestLine, parse_bundle_conf
from bundlegen.verify.reconstruct import CA_CERTIFICATE_PATH, CA_KEY_PATH, reconstruct_bundle_plan

_SHOWN: Final = 5
_SEALED_START: Final = b"Salted__"
_SEALED_BLOCK: Final = 16
_SEALED_MAX: Final = 16 << 10


class BundleCheckResult(NamedTuple):
    """A bundle, its plan as bundlegen would make it, if it can be told, and in what it is not that: sentences.

    ``made_by``: the other version of bundlegen that made it, which alone can prove its files; empty for this one.
    """

    bundle: Bundle
    plan: BundlePlan | None
    faults: tuple[str, ...]
    made_by: str = ""

    @property
    def unproven(self) -> tuple[str, ...]:
        """What cannot be told of a bundle that another version made: a sentence, or none."""
        said = f"was made by bundlegen {self.made_by}: it is whole, and only that version can prove its files"
        return (said,) if self.made_by else ()


def check_bundle_contents(bundle: Bundle) -> BundleCheckResult:
    """The bundle made again, and compared: whether bundlegen makes it so, whatever day it is."""
    if (version := bundle.conf["BUNDLEGEN_VERSION"]) != __version__:
        return BundleCheckResult(bundle, None, tuple(_of_another_version(bundle, version)), version)
    wrong = list(_known_parts(bundle))
    if unusable := list(conf.check_conf_values(bundle.conf)):
        return BundleCheckResult(bundle, None, (*wrong, *unusable))
    try:
        plan = reconstruct_bundle_plan(bundle)
    except ValueError as error:
        return BundleCheckResult(bundle, None, (*wrong, str(error)))
    for found in (_files(bundle, plan), _images(bundle), _pki(bundle, plan), _strays(bundle)):
        wrong += found
    return BundleCheckResult(bundle, plan, tuple(wrong))


def _known_parts(bundle: Bundle) -> Iterator[str]:
    """What is known by its sum alone."""
    if fault := known_scripts.check_stub(bundle):
        yield fault
    says, version = bundle.conf["BUNDLEGEN_VERSION"], known_scripts.detect_installer_version(bundle)
    if not version:
        yield f"{layout.INSTALLER} is not the one of any bundlegen known here (the bundle says {says})"
    elif version != says:
        yield f"{layout.INSTALLER} is that of bundlegen {version}, and the bundle says it was made by {says}"


def _of_another_version(bundle: Bundle, version: str) -> Iterator[str]:
    """What holds for the bundles of every version; of a release, its scripts are known as well."""
    if version in known_scripts.RELEASED_INSTALLERS.values():
        yield from _known_parts(bundle)
    yield from _strays(bundle)
    for line in bundle.manifest:
        path = f"{line.destination.removesuffix('.key')}.crt"
        if line.destination.endswith(".key") and path in bundle.destinations:
            try:
                certificate = certs.parse_certificate(bundle.content(path) or b"")
            except ValueError as error:
                yield f"{path} is {error}"
            else:
                yield from _key(bundle, line.destination, certificate)


def _files(bundle: Bundle, plan: BundlePlan) -> Iterator[str]:
    """Just the files that this host has, with their modes, owners and bytes."""
    wanted = {entry.destination: entry for entry in plan.entries}
    for missing in sorted(wanted.keys() - bundle.destinations):
        yield f"{missing} is missing"
    whose = "for images" if bundle.is_base else "of this host"
    for line in bundle.manifest:
        entry = wanted.get(line.destination)
        if entry is None:
            content = bundle.content(line.destination) or b""
            kind = "a private key" if line.destination.endswith(".key") or b"PRIVATE KEY" in content else "a file"
            yield f"holds {kind} that a bundle {whose} does not have: {line.destination}"
        else:
            yield from _file(bundle, line, entry)


def _file(bundle: Bundle, line: ManifestLine, entry: BundleEntry) -> Iterator[str]:
    name = line.destination
    if line.mode != entry.mode:
        if line.mode & 0o077 and entry.mode & 0o077 == 0 and name.endswith(".key"):
            yield f"{name} would be readable by others on the host: mode {line.mode:04o}, not {entry.mode:04o}"
        else:
            yield f"{name} has mode {line.mode:04o}, not {entry.mode:04o}"
    if line.owner != layout.OWNER:
        yield f"{name} would belong to {line.owner}, not {layout.OWNER}"
    if entry.private and (bundle.conf["SEALED"] == "yes") != (name in bundle.sealed):
        yield f"{name} is not sealed, though the bundle says that its keys are"
    if line.sha256 != entry.sha256 and name != layout.INSTALLER:
        if name == layout.BUNDLE_CONF:
            yield from _conf(bundle, entry)
        else:
            yield f"{name} is not what bundlegen {__version__} makes of what this bundle holds"


def _conf(bundle: Bundle, entry: BundleEntry) -> Iterator[str]:
    """Which keys of bundle.conf are not as they follow, or that it is not written as it is."""
    again = parse_bundle_conf(entry.content or b"")
    differing = [key for key, value in again.items() if bundle.conf[key] != value]
    for key in differing[:_SHOWN]:
        yield f"{layout.BUNDLE_CONF} has {key}={bundle.conf[key][:80]!r}, and {again[key][:80]!r} follows from what it holds"
    if len(differing) > _SHOWN:
        yield f"{layout.BUNDLE_CONF} differs in {pluralize(len(differing) - _SHOWN, 'more key')}"
    if not differing:
        yield f"{layout.BUNDLE_CONF} is not written as bundlegen {__version__} writes it"


def _strays(bundle: Bundle) -> Iterator[str]:
    """No private key outside the files for private keys."""
    for name, content in sorted(bundle.files.items()):
        if b"PRIVATE KEY-----" in content and (bundle.is_base or not name.endswith(".key")):
            yield f"{name} holds a private key, which does not belong there"


def _images(bundle: Bundle) -> Iterator[str]:
    for name, found in sorted(bundle.images_by_archive.items()):
        if isinstance(found, str):
            yield f"{layout.IMAGES_DIR}/{name} {found}"


def _pki(bundle: Bundle, plan: BundlePlan) -> Iterator[str]:
    found: dict[str, certs.ParsedCertificate] = {}
    for path in sorted(entry.destination for entry in plan.entries if entry.destination.endswith(".crt")):
        if path not in bundle.destinations:
            continue
        found[path] = certs.parse_certificate(bundle.content(path) or b"")
        if not found[path].has_only_certificates:
            yield f"{path} holds something else than certificates"
    ca = found.get(CA_CERTIFICATE_PATH)
    yield from (f"{path} {wrong}" for path, each in found.items() for wrong in _following(each, ca, bundle))
    if ca is not None:
        to_another_ca = any(
            each.chain and not has_same_subject_and_key(each.chain[0], ca.x509) for each in found.values()
        )
        yield from (f"{CA_CERTIFICATE_PATH} {wrong}" for wrong in _ca(ca, plan, to_another_ca=to_another_ca))
        if CA_KEY_PATH in bundle.destinations:
            yield from _key(bundle, CA_KEY_PATH, ca)
    for request in () if plan.machine is None else catalog.host_cert_requests(plan.specification.cluster, plan.machine):
        path = layout.pki_path(f"{request.base_name}.crt")
        if path in found:
            if ca is not None:
                issuer = found[path].chain[0] if found[path].chain else ca.x509
                yield from (
                    f"{path} {wrong}" for wrong in find_certificate_mismatches(request, found[path].x509, issuer)
                )
            yield from _key(bundle, layout.pki_path(f"{request.base_name}.key"), found[path])


def _following(each: certs.ParsedCertificate, ca: certs.ParsedCertificate | None, bundle: Bundle) -> Iterator[str]:
    """What follows a certificate in its file: nothing, or the cross certificate of the CA that signed it.

    API servers, which read the CA when they start alone, are given the next one beside it.
    """
    if each is ca:
        if each.chain and not (bundle.is_control_plane and len(each.chain) == 1):
            yield "holds more than one certificate"
    elif ca is not None and each.chain and not each.has_cross_certificate_for(ca.x509):
        yield "is followed by a certificate that does not lead to this bundle's CA"
    elif bundle.conf["CA_ROUND"] == "1" and not each.chain:
        yield "is not followed by the cross certificate, without which members that trust the old CA would refuse it"


def _ca(ca: certs.ParsedCertificate, plan: BundlePlan, *, to_another_ca: bool) -> Iterator[str]:
    """What is wrong with the CA; of one that was brought along, no more is known than that it is one.

    ``to_another_ca``: hosts are on their way to another CA, and the specification tells of that one.
    """
    cluster = plan.specification.cluster
    pin = cluster.pki.ca_fingerprint
    if pin is not None and ca.info.fingerprint != pin:
        yield f"is not the CA that {layout.SPEC_FILE} demands"
    if not ca.info.is_ca:
        yield "is not a certificate of an authority"
    elif cluster.pki.ca_files is None and not to_another_ca:
        # The store's CA stays where pki.encryptionAlgorithm changes.
        algorithm = key_algorithm(ca.x509.public_key()) or "none"
        yield from find_certificate_mismatches(replace(catalog.ca_request(cluster), algorithm=algorithm), ca.x509, None)


def _key(bundle: Bundle, path: str, certificate: certs.ParsedCertificate) -> Iterator[str]:
    if path in bundle.sealed:
        box = bundle.files[layout.sealed_path(path)]
        whole = len(box) % _SEALED_BLOCK == 0 and 2 * _SEALED_BLOCK <= len(box) <= _SEALED_MAX
        if not box.startswith(_SEALED_START) or not whole:
            yield f"{layout.sealed_path(path)} is not a sealed key"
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
        yield f"{path} is not the key of the certificate beside it"


def check_certificate_dates(bundle: Bundle, at: datetime) -> Iterator[str]:
    """Sentences: the certificates that can be read and are not valid at that moment."""
    for line in bundle.manifest:
        if not (line.destination.startswith("/") and line.destination.endswith(".crt")):
            continue
        try:
            info = certs.parse_certificate(bundle.content(line.destination) or b"").info
        except ValueError:
            continue
        if at > info.not_after:
            yield f"{line.destination} expired on {format_timestamp(info.not_after)}, before {format_timestamp(at)}"
        elif at < info.not_before:
            yield f"{line.destination} is not valid before {format_timestamp(info.not_before)}, after {format_timestamp(at)}"
