"""Two CAs in force: what the record says of them, and what API servers are given, against the bundles."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from cryptography import x509

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.pki import catalog
from bundlegen.pki.certinfo import describe_pem
from bundlegen.pki.issuance import certificate_pem, fingerprint
from bundlegen.pki.validation import has_same_subject_and_key
from bundlegen.record.schema import ChangeRecord, RecordCertificate
from bundlegen.verify import certs
from bundlegen.verify.change_files import ChangeFiles, VerifyFinding
from bundlegen.verify.reader import Bundle
from bundlegen.verify.reconstruct import CA_CERTIFICATE_PATH

_CLIENT: Final = catalog.APISERVER_ETCD_CLIENT
_CLIENT_CERTIFICATE: Final = layout.pki_path(f"{_CLIENT}.crt")
API_SERVER_CA_FILE: Final = f"{layout.CONTROL_PLANE_DIR}/ca.crt"
API_SERVER_CERT_FILE: Final = f"{layout.CONTROL_PLANE_DIR}/{_CLIENT}.crt"
API_SERVER_KEY_FILE: Final = f"{layout.CONTROL_PLANE_DIR}/{_CLIENT}.key"


def list_active_cas(bundle: Bundle, given: ChangeRecord) -> list[RecordCertificate]:
    """The CAs in force, as the record has them: the one that signs first.

    Where two are, a bundle holds the second one's cross certificate alone; then what the record tells of it counts, if
    that can be. Raises ValueError, in words, where a certificate cannot be read.
    """
    trusted = certs.parse_certificate(bundle.content(CA_CERTIFICATE_PATH) or b"")
    client = certs.parse_certificate(bundle.content(_CLIENT_CERTIFICATE) or b"")
    if not client.chain or has_same_subject_and_key(client.chain[0], trusted.x509):
        return [RecordCertificate.from_cert_info(trusted.info)]
    told = given.cas[0] if given.cas else given.ca
    cross = describe_pem(certificate_pem(client.chain[0]))
    can_be = (told.subject, told.issuer, told.algorithm, told.ca) == (
        cross.subject,
        cross.subject,
        cross.algorithm,
        True,
    )
    return [told if can_be else RecordCertificate.from_cert_info(cross), RecordCertificate.from_cert_info(trusted.info)]


def list_api_server_files(bundles: Sequence[Bundle]) -> tuple[str, ...]:
    """The files for API servers that belong into the folder of these bundles, unless some are of control planes."""
    another_ca = any(bundle.conf["CA_ROUND"] in ("1", "now") for bundle in bundles)
    if not another_ca or any(bundle.is_control_plane for bundle in bundles):
        return ()
    sealed = any(bundle.conf["SEALED"] == "yes" for bundle in bundles)
    return (
        (API_SERVER_CA_FILE, API_SERVER_CERT_FILE)
        if sealed
        else (API_SERVER_CA_FILE, API_SERVER_CERT_FILE, API_SERVER_KEY_FILE)
    )


def check_api_server_files(
    files: ChangeFiles, bundles: Sequence[Bundle], given: ChangeRecord
) -> Iterator[VerifyFinding]:
    """What is wrong with the files for API servers."""
    names = list_api_server_files(bundles)
    for name in names:
        if name not in files.checksums:
            yield VerifyFinding(name, f"is not in {layout.CHECKSUMS_FILE}")
    first = next((each for each in bundles if each.owner == given.hosts[0].name), None)
    # what is missing or altered has been said, and says nothing more
    if (
        not names
        or first is None
        or not all(name in files.checksums and files.has_valid_checksum(name) for name in names)
    ):
        return
    try:
        pair = {name: files.read(name) for name in names if name != API_SERVER_CA_FILE}
        found = x509.load_pem_x509_certificates(files.read(API_SERVER_CA_FILE))
    except (ValueError, VerificationError) as error:
        yield VerifyFinding(API_SERVER_CA_FILE, f"or what is beside it cannot be read: {error}")
        return
    for name, path in (
        (API_SERVER_CERT_FILE, _CLIENT_CERTIFICATE),
        (API_SERVER_KEY_FILE, layout.pki_path(f"{_CLIENT}.key")),
    ):
        if name in pair and pair[name] != first.content(path):
            yield VerifyFinding(name, f"is not the one of {first.owner}")
    told = [each.sha256_fingerprint for each in reversed(given.cas)]
    if list(map(fingerprint, found)) != told or certificate_pem(found[0]) != first.content(CA_CERTIFICATE_PATH):
        yield VerifyFinding(API_SERVER_CA_FILE, "does not hold just the CAs in force")
