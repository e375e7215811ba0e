"""The decryption of a sealed snapshot with the installer's own functions."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

from bundlegen.pki.sealed_keys import parse_unlock_code
from bundlegen.system.resources import read_template

_SCRIPT = """set -euo pipefail
declare -A CONF=([HOST]=$1 [SNAPSHOT_SHA256]=$2)
SNAPSHOT_OPTION=$3 MEMBERS=("${@:4}")
find_sealed_snapshot
read -r passphrase
secret=$(print_snapshot_secret "${passphrase}")
print_unsealed_snapshot "${secret}"
"""


def unseal(change: Path, host: str, code: str, env: dict[str, str] | None = None) -> bytes | None:
    """Return what ``host`` makes of the sealed snapshot in a change directory, or None if the code does not open it."""
    record = json.loads((change / "change.json").read_text())
    members = [member["name"] for member in record["members"]]
    script = read_template("install/facts/sealed_snapshot.sh") + _SCRIPT
    result = subprocess.run(
        ["bash", "-c", script, "unseal", host, record["snapshot"], change / "snapshot.sealed", *members],
        input=f"{parse_unlock_code(code)}\n".encode(),
        capture_output=True,
        env={**os.environ, "LC_ALL": "C", **(env or {})},
        check=False,
    )
    return None if result.returncode else result.stdout
