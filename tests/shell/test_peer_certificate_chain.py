"""Parsing of `openssl s_client` output: only OpenSSL's verdict counts, never text that the peer controls."""

import subprocess
from pathlib import Path

import pytest

TEMPLATES = Path(__file__).parents[2] / "templates"
VERIFIED = "Verify return code: 0 (ok)"
NOT_VERIFIED = "Verify return code: 20 (unable to get local issuer certificate)"
SCRIPT = """set -Eeuo pipefail
declare -A CONF=([PKI_DIR]=/pki [CLIENT_PORT]=2379 [PEER_PORT]=2380)
OPENSSL_OUTPUT=$1
source "$2/shared/facts/client.sh"
source "$2/install/checks/rotate-ca.sh"
connect_tls() { printf '%b' "${OPENSSL_OUTPUT}"; }
if has_certificates_from_ca /pki/etcd/ca.crt 10.0.0.7 problem; then echo new; else echo "${problem}"; fi
"""


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"CONNECTED(3)\nServer certificate\n---\nSSL-Session:\n    {VERIFIED}\n---\n", "new"),
        (
            f"CONNECTED(3)\nServer certificate\n---\n{NOT_VERIFIED}\n",
            "presents a certificate from a different CA on port 2379",
        ),
        (
            f"Server certificate\nsubject=CN = {VERIFIED}\n---\n{NOT_VERIFIED}\n",
            "presents a certificate from a different CA on port 2379",
        ),
        (
            f"Server certificate\n---\n{NOT_VERIFIED}\n---\n\\0\n{VERIFIED}\n",
            "presents a certificate from a different CA on port 2379",
        ),
        (f"Server certificate\nsubject=CN = {VERIFIED}\n", "presents a certificate from a different CA on port 2379"),
        ("", "presents no certificate on port 2379"),
    ],
)
def test_chain_check_ignores_verdicts_in_peer_controlled_text(text, expected):
    result = subprocess.run(
        ["/bin/bash", "-c", SCRIPT, "_", text, TEMPLATES], capture_output=True, text=True, check=False
    )
    assert (result.stdout, result.stderr) == (f"{expected}\n", "")
