"""Helpers that build a change, repack its bundles as an attacker could, and collect the findings of verify."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Mapping
from datetime import datetime
from pathlib import Path
from typing import Any

import yaml

from bundlegen import layout
from bundlegen.bundle.entry import BundleEntry, make_entry
from bundlegen.bundle.pieces import build_configuration_piece
from bundlegen.bundle.stub import MakeselfStub, recover_stub_template
from bundlegen.change.build import BuildResult, build_change
from bundlegen.change.inputs import BuildSettings
from bundlegen.pki.signatures import sign_checksums
from bundlegen.reader.bundle_file import read_bundle
from bundlegen.reader.change_files import VerifyFinding
from bundlegen.record import builder as make_record
from bundlegen.store.entries import Request
from bundlegen.store.signing_keys import load_keys
from bundlegen.system.clock import now
from bundlegen.verify.origin import OriginCheck
from bundlegen.verify.result import CheckOptions
from bundlegen.verify.run import check_path
from tests.support.builds import clear_history

SPEC: dict[str, Any] = {
    "name": "prod",
    "kubernetesVersion": "v1.31.4",
    "hosts": [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(3)],
    "pki": {"encryptionAlgorithm": "ECDSA-P256"},
}
PLAIN_SPEC: dict[str, Any] = SPEC | {"pki": SPEC["pki"] | {"seal": False, "caKeyHost": "infra0"}}
"""For the tests that read or move private keys."""

Entries = dict[str, BundleEntry]


def build_first_change(
    directory: Path, spec: Mapping[str, Any] = SPEC, name: str = "out", **options: Any
) -> BuildResult:
    """Build ``spec`` as a first change into ``directory/name``, with the store in ``directory/pki``."""
    directory.mkdir(exist_ok=True)
    clear_history(directory / "pki" / str(spec["name"]))
    (directory / "cluster.yaml").write_text(yaml.safe_dump(dict(spec)), encoding="utf-8")
    request_fields = {name: options.pop(name) for name in Request.model_fields.keys() & options.keys()}
    request = Request(signed=options.get("sign_key") is not None, **request_fields)
    return build_change(
        directory / "cluster.yaml", request, BuildSettings(directory / name, directory / "pki", **options)
    )


def repack_bundle(path: Path, edit: Callable[[Entries], None], stub: Callable[[bytes], bytes] = bytes) -> bytes:
    """Return the bundle with ``edit`` applied to its files and all embedded checksums updated."""
    bundle = read_bundle(path)
    entries = {
        line.destination: BundleEntry(
            line.destination,
            line.mode,
            line.sha256,
            bundle.sizes.get(layout.payload_path(line.destination), 0),
            "",
            content=bundle.content(line.destination),
        )
        for line in bundle.manifest
    }
    edit(entries)
    files = sorted(entries.values(), key=lambda entry: entry.destination)
    conf = _parse_conf(entries)
    title = f"etcd {conf['CLUSTER']}, {conf['CHANGE']}: {conf['HOST'] or 'every host'}"
    images, content = [], path.read_bytes()
    start = len(bundle.stub) + bundle.pieces[0].size
    for piece in bundle.pieces[1:]:
        images.append(piece._replace(content=content[start : start + piece.size]))
        start += piece.size
    pieces = [build_configuration_piece(files), *images]
    header = MakeselfStub("", recover_stub_template(bundle.stub)).render_header(title, pieces)
    return stub(header) + b"".join(piece.content or b"" for piece in pieces)


def _parse_conf(entries: Entries) -> dict[str, str]:
    """Parse the current bundle.conf without validating it."""
    lines = (entries[layout.BUNDLE_CONF].content or b"").decode("ascii", "replace").splitlines()
    return {key: value.strip("'") for key, _, value in (line.partition("=") for line in lines)}


def put_entry(entries: Entries, destination: str, content: bytes, mode: int = 0o644) -> None:
    entries[destination] = make_entry(destination, content, mode, "")


def replace_bundle(directory: Path, name: str, content: bytes) -> None:
    """Write a bundle into a change directory, and update change.json and SHA256SUMS to match."""
    (directory / name).write_bytes(content)
    bundle = read_bundle(directory / name)
    record = json.loads((directory / layout.RECORD_JSON).read_bytes())
    for host in record["hosts"]:
        if host["bundle"] == name:
            host |= {"size": bundle.size, "sha256": bundle.sha256, "payloadDigest": bundle.digest}
            old = {file["path"]: file for file in host["files"]}
            host["files"] = [
                {
                    **old.get(line.destination, {**host["files"][0], "what": "x"}),
                    "path": line.destination,
                    "mode": f"{line.mode:04o}",
                    "owner": line.owner,
                    "sha256": line.sha256,
                }
                for line in bundle.manifest
            ]
    (directory / layout.RECORD_JSON).write_bytes(json.dumps(record).encode())
    rewrite_checksums(directory)


def rewrite_checksums(directory: Path, store: Path | None = None) -> None:
    """Correct SHA256SUMS. Unless ``store`` signs it again, every command fails because of the stale signature."""
    names = sorted(path.name for path in directory.iterdir() if path.name not in layout.CHECKSUM_FILES)
    checksums = {name: hashlib.sha256((directory / name).read_bytes()).hexdigest() for name in names}
    content = make_record.render_checksums(checksums)
    (directory / layout.CHECKSUMS_FILE).write_bytes(content)
    if store is not None:
        (directory / layout.STORE_SIGNATURE_FILE).write_bytes(sign_checksums(content, load_keys(store).values()))


def list_findings(path: Path, at: datetime | None = None, **trust: Any) -> list[VerifyFinding]:
    """Return the findings of verify without a store, and without the demand for a voucher.

    A forger can sign with another store, so the tests of the other checks must not rely on the store's signature.
    """
    origins = OriginCheck(Path("/nonexistent"), path, **trust)
    with check_path(path, origins, CheckOptions(at or now(), requires_voucher=False)) as result:
        return [finding for finding in result.findings if finding.where != layout.STORE_SIGNATURE_FILE]


def fatal_findings(path: Path, **options: Any) -> list[VerifyFinding]:
    return [finding for finding in list_findings(path, **options) if finding.fatal]


def fatal_messages(path: Path, **options: Any) -> list[str]:
    return [str(finding) for finding in fatal_findings(path, **options)]


def fatal_locations(path: Path, **options: Any) -> set[str]:
    """Return the names of the files and bundles that have fatal findings."""
    return {finding.where for finding in fatal_findings(path, **options)}
