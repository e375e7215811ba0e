"""Helpers for tests that build changes under external or encrypted CAs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from cryptography import x509

from bundlegen import layout
from tests.support.builds import make_spec_data, read_installed_file, write_spec
from tests.support.cli import run_bundlegen
from tests.support.spec_changes import read_stable_files


def write_pki_spec(directory: Path, **pki: Any) -> None:
    """Write a specification of three hosts with these fields in its ``pki`` section."""
    write_spec(directory, make_spec_data(pki={"encryptionAlgorithm": "ECDSA-P256", **pki}))


def run_ok(directory: Path, *args: str) -> str:
    """Run bundlegen, require success, and return its standard output and standard error."""
    result = run_bundlegen(directory, *args)
    return result.stdout + result.stderr


def run_refused(directory: Path, exit_code: int, *args: str) -> str:
    """Run bundlegen, require it to fail without changing any file, and return its standard error."""
    before = read_stable_files(directory)
    result = run_bundlegen(directory, *args, expect=exit_code)
    assert read_stable_files(directory) == before
    return result.stderr


def read_pki_file(directory: Path, change: str, name: str, host: str = "infra0") -> bytes | None:
    """Return a file below /etc/kubernetes/pki in a bundle, even a sealed one, or None if the bundle lacks it."""
    return read_installed_file(directory / "out/prod" / change, host, layout.pki_path(name))


def read_chain(directory: Path, change: str, name: str) -> list[x509.Certificate]:
    return x509.load_pem_x509_certificates(read_pki_file(directory, change, name) or b"")
