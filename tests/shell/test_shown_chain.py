"""Of what openssl prints of a member's certificate, only openssl's own verdict counts, and no text of that member."""

import subprocess
from pathlib import Path

import pytest

INSTALL = Path(__file__).parents[2] / "templates/install"
GOOD = "Verify return code: 0 (ok)"
BAD = "Verify return code: 20 (unable to get local issuer certificate)"
SCRIPT = """set -Eeuo pipefail
declare -A CONF=([PKI_DIR]=/pki [CLIENT_PORT]=2379 [PEER_PORT]=2380)
SHOWN=$1
source "$2/facts/client.sh"
source "$2/operations/rotate-ca.sh"
connect_tls() { printf '%b' "${SHOWN}"; }
if has_certificates_from_ca /pki/etcd/ca.crt 10.0.0.7 problem; then echo new; else echo "${problem}"; fi
"""


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (f"CONNECTED(3)\nServer certificate\n---\nSSL-Session:\n    {GOOD}\n---\n", "new"),
        (f"CONNECTED(3)\nServer certificate\n---\n{BAD}\n", "presents a certificate from a different CA on port 2379"),
        (
            f"Server certificate\nsubject=CN = {GOOD}\n---\n{BAD}\n",
            "presents a certificate from a different CA on port 2379",
        ),
        (
            f"Server certificate\n---\n{BAD}\n---\n\\0\n{GOOD}\n",
            "presents a certificate from a different CA on port 2379",
        ),
        (f"Server certificate\nsubject=CN = {GOOD}\n", "presents a certificate from a different CA on port 2379"),
        ("", "presents no certificate on port 2379"),
    ],
)
def test_what_a_member_writes_itself_proves_nothing(text, said):
    done = subprocess.run(["/bin/bash", "-c", SCRIPT, "_", text, INSTALL], capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == (f"{said}\n", "")
