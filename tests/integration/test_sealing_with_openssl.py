"""The installer's decryption of keys and snapshots, with each generation of OpenSSL that a supported host can have."""

from __future__ import annotations

import hashlib
import io
import json
import os
import subprocess
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from bundlegen.pki import sealed_keys
from bundlegen.pki.issuance import PrivateKey, key_pem
from bundlegen.snapshot.sealed_file import read_plain_snapshot, seal_snapshot
from tests.e2e.rig import conda_forge
from tests.support.sealed_snapshots import unseal

UNSEAL_SCRIPT = Path(__file__).parents[2] / "templates/shared/scratch/unseal.sh"
CODE = sealed_keys.format_unlock_code(0x1234567890ABCDEF1234567890ABCDEF1)
DOWNLOADED = pytest.mark.long("it downloads OpenSSL; the variant with the system's version runs in CI")


@pytest.fixture(
    scope="module",
    params=["system", *(pytest.param(version, marks=DOWNLOADED) for version in ("1.1.1w", "3.0.20", "4.0.1"))],
)
def environment(request: pytest.FixtureRequest) -> dict[str, str]:
    """Return the environment in which ``openssl`` is the version under test."""
    if request.param == "system":
        return {"PATH": os.environ["PATH"]}
    try:
        directory = conda_forge.obtain_programs("openssl", request.param, ("openssl",), with_libraries=True)
    except conda_forge.UnavailableError as reason:
        pytest.skip(str(reason))
    variables = {
        "PATH": f"{directory}:{os.environ['PATH']}",
        "LD_LIBRARY_PATH": str(directory / "lib"),
        "OPENSSL_CONF": "/dev/null",
    }
    assert run_shell("openssl version", variables).stdout.startswith(f"OpenSSL {request.param} ".encode())
    return variables


@pytest.fixture(scope="module")
def keys() -> list[PrivateKey]:
    """Return a key of each kind, with numbers that start with zero bytes, and an external CA's unusual RSA key."""
    curves = (ec.SECP256R1(), ec.SECP384R1())
    return [
        *(ec.generate_private_key(curve) for curve in curves),
        *(ec.derive_private_key(379, curve) for curve in curves),
        rsa.generate_private_key(65537, 2048),
        rsa.generate_private_key(3, 2056),
    ]


def run_shell(command: str, environment: dict[str, str], stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    script = f'set -eu -o pipefail; refuse() {{ echo "$1"; exit 11; }}; source {UNSEAL_SCRIPT}; {command}'
    return subprocess.run(["bash", "-c", script], input=stdin, env=environment, capture_output=True, check=False)


def test_openssl_restores_the_exact_bytes_of_every_kind_of_key(
    environment: dict[str, str], keys: list[PrivateKey]
) -> None:
    for key in keys:
        sealed = sealed_keys.seal(key_pem(key), CODE, "server.key")
        result = run_shell(f"decrypt_sealed_key {sealed_keys.parse_unlock_code(CODE)}", environment, sealed)
        assert (result.returncode, result.stderr, result.stdout == key_pem(key)) == (0, b"", True)
        assert sealed_keys.can_be_sealed_key(sealed, key.public_key())
        assert len(result.stdout) in sealed_keys.list_possible_key_sizes(sealed)


def test_openssl_unseals_a_snapshot(environment: dict[str, str], tmp_path: Path) -> None:
    # The content spans several blocks of both programs, and no whole number of cipher blocks.
    content = os.urandom((2 << 20) + 7)
    checksum = hashlib.sha256(content).hexdigest()
    blocks = seal_snapshot(read_plain_snapshot(io.BytesIO(content)), checksum, {"db1": CODE})
    (tmp_path / "snapshot.sealed").write_bytes(b"".join(blocks))
    (tmp_path / "change.json").write_text(json.dumps({"snapshot": checksum, "members": [{"name": "db1"}]}))
    assert unseal(tmp_path, "db1", CODE, environment) == content
    assert unseal(tmp_path, "db1", sealed_keys.format_unlock_code(1), environment) is None


def test_wrong_code_is_not_blamed_on_openssl(environment: dict[str, str], keys: list[PrivateKey]) -> None:
    sealed = sealed_keys.seal(key_pem(keys[0]), CODE, "server.key")
    result = run_shell(f"decrypt_sealed_key {'A' * 26}", environment, sealed)
    assert (result.returncode, result.stdout) == (1, b"")
    assert run_shell("require_capable_openssl", environment).returncode == 0


def test_openssl_without_the_algorithms_is_named_as_the_cause(tmp_path: Path) -> None:
    config = tmp_path / "openssl.cnf"
    config.write_text("openssl_conf = init\n[init]\nproviders = list\n[list]\nbase = base\n[base]\nactivate = 1\n")
    result = run_shell("require_capable_openssl", {"PATH": os.environ["PATH"], "OPENSSL_CONF": str(config)})
    assert (result.returncode, b"openssl on this host cannot decrypt" in result.stdout) == (11, True)
