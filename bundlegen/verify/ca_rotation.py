"""Verification of a CA rotation: the CAs in the change record, and the files provided for API servers."""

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
from bundlegen.reader import certs
from bundlegen.reader.bundle_file import Bundle
from bundlegen.reader.change_files import ChangeFiles, VerifyFinding
from bundlegen.record.schema import ChangeRecord, RecordCertificate
from bundlegen.verify.reconstruct import CA_CERTIFICATE_PATH

_CLIENT: Final = catalog.APISERVER_ETCD_CLIENT
_CLIENT_CERTIFICATE: Final = layout.pki_path(f"{_CLIENT}.crt")
API_SERVER_CA_FILE: Final = f"{layout.CONTROL_PLANE_DIR}/ca.crt"
API_SERVER_CERT_FILE: Final = f"{layout.CONTROL_PLANE_DIR}/{_CLIENT}.crt"
API_SERVER_KEY_FILE: Final = f"{layout.CONTROL_PLANE_DIR}/{_CLIENT}.key"


def list_active_cas(bundle: Bundle, record: ChangeRecord) -> list[RecordCertificate]:
    """Return the active CAs as the change record should list them, with the signing CA first.

    During a rotation, a bundle contains only the cross certificate of the new CA. The record's description of that CA
    is therefore accepted if it is consistent with the cross certificate.

    Raises:
        ValueError: A certificate in the bundle cannot be parsed.
    """
    trusted = certs.parse_certificate(bundle.content(CA_CERTIFICATE_PATH) or b"")
    client = certs.parse_certificate(bundle.content(_CLIENT_CERTIFICATE) or b"")
    if not client.chain or has_same_subject_and_key(client.chain[0], trusted.x509):
        return [RecordCertificate.from_cert_info(trusted.info)]
    recorded_ca = record.cas[0] if record.cas else record.ca
    cross = describe_pem(certificate_pem(client.chain[0]))
    # The cross certificate does not name the issuer of the new CA, which may be an intermediate.
    is_consistent = recorded_ca.ca and recorded_ca.subject == cross.subject and recorded_ca.algorithm == cross.algorithm
    signing_ca = recorded_ca if is_consistent else RecordCertificate.from_cert_info(cross)
    return [signing_ca, RecordCertificate.from_cert_info(trusted.info)]


def list_api_server_files(bundles: Sequence[Bundle]) -> tuple[str, ...]:
    """Return the names of the files that the change directory must provide for API servers.

    They are needed only if the change introduces a new CA and has no control plane bundles. A change omits the
    private key if it is sealed, or if hosts generate their own keys.
    """
    introduces_ca = any(bundle.conf["CA_ROUND"] in ("1", "now", "renewal") for bundle in bundles)
    if not introduces_ca or any(bundle.is_control_plane for bundle in bundles):
        return ()
    if any(bundle.conf["SEALED"] == "yes" or bundle.has_host_keys for bundle in bundles):
        return (API_SERVER_CA_FILE, API_SERVER_CERT_FILE)
    return (API_SERVER_CA_FILE, API_SERVER_CERT_FILE, API_SERVER_KEY_FILE)


def check_api_server_files(
    files: ChangeFiles, bundles: Sequence[Bundle], record: ChangeRecord
) -> Iterator[VerifyFinding]:
    """Yield findings for API server files that are not listed or do not match the bundles and the change record."""
    names = list_api_server_files(bundles)
    for name in names:
        if name not in files.checksums:
            yield VerifyFinding(name, f"is not listed in {layout.CHECKSUMS_FILE}")
    first_bundle = next((bundle for bundle in bundles if bundle.owner == record.hosts[0].name), None)
    # Missing and modified files have already been reported.
    if (
        not names
        or first_bundle is None
        or not all(name in files.checksums and files.has_valid_checksum(name) for name in names)
    ):
        return
    try:
        client_files = {name: files.read(name) for name in names if name != API_SERVER_CA_FILE}
        cas = x509.load_pem_x509_certificates(files.read(API_SERVER_CA_FILE))
    except (ValueError, VerificationError) as error:
        yield VerifyFinding(API_SERVER_CA_FILE, f"cannot read the files for API servers: {error}")
        return
    for name, path in (
        (API_SERVER_CERT_FILE, _CLIENT_CERTIFICATE),
        (API_SERVER_KEY_FILE, layout.pki_path(f"{_CLIENT}.key")),
    ):
        if name in client_files and client_files[name] != first_bundle.content(path):
            yield VerifyFinding(name, f"differs from the file in the bundle for {first_bundle.owner}")
    expected_fingerprints = [ca.sha256_fingerprint for ca in reversed(record.cas)]
    starts_with_bundle_ca = certificate_pem(cas[0]) == first_bundle.content(CA_CERTIFICATE_PATH)
    if list(map(fingerprint, cas)) != expected_fingerprints or not starts_with_bundle_ca:
        yield VerifyFinding(API_SERVER_CA_FILE, "does not match the list of active CAs")
