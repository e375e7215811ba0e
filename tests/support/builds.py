"""Helpers that write specifications, run bundlegen and read its output."""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any
from unittest.mock import patch

from cryptography.hazmat.primitives.serialization import load_der_private_key

from bundlegen import cli, layout
from bundlegen.pki.issuance import key_pem
from bundlegen.pki.sealed_keys import parse_unlock_code
from bundlegen.reader import bundle_file
from bundlegen.store import history_file
from bundlegen.store.unlock_codes import get_change_code_numbers, get_current_code_numbers, read_unlock_codes
from tests.support.prerequisites import DEFAULT_SIGNALS_PREFIX

ROOT = Path(__file__).parents[2]
# BUNDLEGEN_PROGRAM runs the command-line tests against the standalone binary instead of the checkout.
STANDALONE_BINARY = os.environ.get("BUNDLEGEN_PROGRAM")
BUNDLED_MAKESELF_REASON = "the standalone binary includes its own makeself"
BUNDLEGEN_ARGV = [STANDALONE_BINARY] if STANDALONE_BINARY else [sys.executable, "-m", "bundlegen"]
TIMEOUT = 120

_PER_RUN_VARIABLES = {"SOURCE_DATE_EPOCH", "BUNDLEGEN_SIGN_KEY", "BUNDLEGEN_CA_PASSPHRASE_FILE"}
"""The variables that bundlegen reads again in each run, so that a run in this process can change them."""


def make_environment(**changes: str) -> dict[str, str]:
    """Return a minimal environment in which ``python -m bundlegen`` works from any directory."""
    inherited = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
    return {**inherited, "PYTHONPATH": str(ROOT), "LC_ALL": "C.UTF-8", **changes}


def make_spec_data(hosts: int = 3, **changes: Any) -> dict[str, Any]:
    """Return the cluster of the kubeadm guide, with ECDSA keys because they are fast to generate."""
    return {
        "name": "prod",
        "kubernetesVersion": "v1.31.4",
        "hosts": [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(hosts)],
        "pki": {"encryptionAlgorithm": "ECDSA-P256"},
        **changes,
    }


def write_spec(directory: Path, data: Mapping[str, Any], name: str = "cluster.yaml") -> Path:
    path = directory / name
    path.write_text(json.dumps(data))
    return path


def run_cli(
    directory: Path, *args: str, env: Mapping[str, str] | None = None, before: Sequence[str] = ()
) -> subprocess.CompletedProcess[str]:
    """Run bundlegen as a subprocess in ``directory``, under the wrapper command ``before`` if one is given."""
    return subprocess.run(
        [*DEFAULT_SIGNALS_PREFIX, *before, *BUNDLEGEN_ARGV, *args],
        cwd=directory, env=dict(env or make_environment()), stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=TIMEOUT, check=False,
    )  # fmt: skip


def run_cli_in_process(
    directory: Path, *args: str, env: Mapping[str, str] | None = None, before: Sequence[str] = ()
) -> subprocess.CompletedProcess[str]:
    """Run bundlegen in this process, which is much faster than ``run_cli``.

    Falls back to a subprocess for the standalone binary, for a wrapper command, and for an environment that changes
    any variable that is not in ``_PER_RUN_VARIABLES``.
    """
    plain = make_environment()
    env = plain if env is None else env
    if before or STANDALONE_BINARY or {name for name, _ in env.items() ^ plain.items()} - _PER_RUN_VARIABLES:
        return run_cli(directory, *args, env=env, before=before)
    return _run_isolated(directory, args, env)


def _run_isolated(directory: Path, args: Sequence[str], env: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
    """Call ``cli.main`` with its own working directory, environment and output streams."""
    out, err = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8", newline="") for _ in range(2))
    with (
        contextlib.chdir(directory),
        patch.dict(os.environ, env, clear=True),
        contextlib.redirect_stdout(out),
        contextlib.redirect_stderr(err),
    ):
        code = cli.main(list(args))
    outputs = [stream.detach().getvalue().decode() for stream in (out, err)]
    return subprocess.CompletedProcess([*BUNDLEGEN_ARGV, *args], code, *outputs)


def call_main(args: Sequence[str]) -> int:
    """Run bundlegen in the current directory, without capturing its output, and return the exit status."""
    if not STANDALONE_BINARY:
        return cli.main(list(args))
    result = subprocess.run(
        [STANDALONE_BINARY, *args],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
        check=False,
    )
    # Forward the output to Python's streams, which capsys captures.
    sys.stdout.write(result.stdout)
    sys.stderr.write(result.stderr)
    return result.returncode


def build_cluster(directory: Path, *args: str, env: Mapping[str, str] | None = None) -> Path:
    """Build cluster.yaml in a subprocess and return the change directory."""
    return _find_change_dir(directory, run_cli(directory, "build", "cluster.yaml", *args, env=env))


def build_cluster_in_process(directory: Path, *args: str, env: Mapping[str, str] | None = None) -> Path:
    """Build cluster.yaml in this process and return the change directory."""
    return _find_change_dir(directory, run_cli_in_process(directory, "build", "cluster.yaml", *args, env=env))


def _find_change_dir(directory: Path, result: subprocess.CompletedProcess[str]) -> Path:
    assert result.returncode == 0, result.stderr
    if "--json" in result.args:
        return directory / json.loads(result.stdout)["folder"]
    if "--quiet" in result.args:
        assert result.stdout == ""
        return max(directory.glob("out/*/*/SHA256SUMS"), key=lambda checksums: checksums.stat().st_mtime_ns).parent
    match = re.search(rf"^The change is in (.+){os.sep}$", result.stdout, re.MULTILINE)
    assert match, result.stdout
    return directory / match[1]


def clear_history(store: Path) -> None:
    """Empty the store's history, if it has one, so that the next build is a first change with the same keys."""
    if (store / "changes.jsonl").exists():
        (store / "changes.jsonl").write_bytes(b"")
        shutil.rmtree(store / "history-copies", ignore_errors=True)
        history_file.begin_history(store)


def forget_last_build(store: Path) -> None:
    """Leave the store as if its last build had been killed just before it recorded the change."""
    history = store / "changes.jsonl"
    history.write_text("".join(history.read_text().splitlines(keepends=True)[:-1]))
    max((store / "history-copies").iterdir()).unlink()


def read_tree(directory: Path) -> dict[str, bytes]:
    """Return the content of every file under ``directory``, keyed by relative path."""
    return {
        str(path.relative_to(directory)): path.read_bytes() for path in sorted(directory.rglob("*")) if path.is_file()
    }


def read_host_bundle(change: Path, host: str = "infra0") -> bundle_file.Bundle:
    return bundle_file.read_bundle(change / f"{host}.run")


def read_installed_file(change: Path, host: str, path: str, pki: Path | None = None) -> bytes | None:
    """Return what a bundle installs at ``path``, or None. A sealed key is opened with the code in the store.

    ``Bundle.content`` is None for a sealed key, so a comparison of two such values would prove nothing.
    """
    bundle = read_host_bundle(change, host)
    if path not in bundle.sealed:
        return bundle.content(path)
    store = (pki or change.parents[2] / "pki") / change.parent.name
    password = parse_unlock_code(find_unlock_code(store, host, change.name)).encode()
    return key_pem(load_der_private_key(bundle.files[layout.sealed_path(path)], password))


def find_unlock_code(store: Path, host: str, change: str) -> str:
    """Return the code of ``host`` in the change with this name, even a withdrawn one, or "" if there is none."""
    numbers = get_change_code_numbers(history_file.load_history(store), change) or {}
    return read_unlock_codes(store, {host: numbers[host]}).get(host, "") if host in numbers else ""


def load_unlock_codes(store: Path) -> dict[str, str]:
    """Return the current code of each host. Raise StoreError if one is accessible to other users."""
    return read_unlock_codes(store, get_current_code_numbers(history_file.load_history(store)))
