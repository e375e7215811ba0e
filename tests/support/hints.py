"""A user who does what error messages say, and builds that fail part-way."""

import re
import subprocess
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from unittest.mock import patch

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from bundlegen.errors import OutputError
from bundlegen.pki.issuance import CertKeyPair

FAILURE_POINTS = (
    "bundlegen.store.private_files.StagedFiles.commit",
    "bundlegen.change.contents._verify_staged_change",
    "bundlegen.store.store.Store.append_history",
    "bundlegen.output.directory.StagingDirectory.publish",
)
"""The steps of a build that write something, in order."""


@contextmanager
def full_disk_at(point=FAILURE_POINTS[1]):
    with patch(point, side_effect=OutputError("the disk is full")):
        yield


def run_printed_shell_command(directory, message):
    """Run the mv or mkdir command with which ``message`` ends. Return False if there is none."""
    match = re.search(r"run: ((?:mv|mkdir) .*?)\)?$", message, re.MULTILINE)
    if match:
        subprocess.run(["sh", "-c", match[1]], cwd=directory, check=True)
    return bool(match)


def write_external_ca(directory, name, *, age=timedelta(0), lifetime=timedelta(days=3650)):
    """Write a CA that became valid ``age`` ago, and return the fields of pki.ca for it."""
    key, start = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC) - age
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, start, start + lifetime)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    pair = CertKeyPair(builder.sign(key, hashes.SHA256()), key)
    (directory / f"{name}.crt").write_bytes(pair.certificate_pem)
    (directory / f"{name}.key").touch(0o600)
    (directory / f"{name}.key").write_bytes(pair.key_pem)
    return {"certificate": f"{name}.crt", "key": f"{name}.key"}
