"""What tests of trust share: a change that was built, and bundles taken apart and put together again, as an attacker
who knows the format would."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import yaml

from bundlegen import layout
from bundlegen.bundle.entry import BundleEntry, make_entry
from bundlegen.bundle.pieces import build_configuration_piece
from bundlegen.bundle.stub import MakeselfStub, recover_stub_template
from bundlegen.change.build import BuildResult, build_change
from bundlegen.change.settings import BuildSettings
from bundlegen.diff.compare import recompute_record_comparison
from bundlegen.record import builder as make_record
from bundlegen.store.entries import Request
from bundlegen.system.clock import now
from bundlegen.verify.change_files import VerifyFinding
from bundlegen.verify.reader import read_bundle
from bundlegen.verify.run import verify_path
from tests.support.builds import clear_history

SPEC: dict[str, Any] = {
    "name": "prod",
    "kubernetesVersion": "v1.31.4",
    "hosts": [{"name": f"infra{number}", "address": f"10.0.0.{6 + number}"} for number in range(3)],
    "pki": {"encryptionAlgorithm": "ECDSA-P256"},
}

Entries = dict[str, BundleEntry]


def build_first_change(folder: Path, spec: Mapping[str, Any] = SPEC, name: str = "out", **options: Any) -> BuildResult:
    """Build ``spec`` into ``folder/name`` with the keys in ``folder/pki``, as the first change of its cluster."""
    folder.mkdir(exist_ok=True)
    clear_history(folder / "pki" / str(spec["name"]))
    (folder / "cluster.yaml").write_text(yaml.safe_dump(dict(spec)), encoding="utf-8")
    asked = {name: options.pop(name) for name in Request.model_fields.keys() & options.keys()}
    request = Request(signed=options.get("sign_key") is not None, **asked)
    return build_change(folder / "cluster.yaml", request, BuildSettings(folder / name, folder / "pki", **options))


def repack_bundle(path: Path, change: Callable[[Entries], None], stub: Callable[[bytes], bytes] = bytes) -> bytes:
    """The bundle with its files changed, and every sum in it made to fit again."""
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
    change(entries)
    files = sorted(entries.values(), key=lambda each: each.destination)
    told = _told(entries)
    title = f"etcd {told['CLUSTER']}, {told['CHANGE']}: {told['HOST'] or 'every host'}"
    images, whole = [], path.read_bytes()
    start = len(bundle.stub) + bundle.pieces[0].size
    for piece in bundle.pieces[1:]:
        images.append(piece._replace(content=whole[start : start + piece.size]))
        start += piece.size
    pieces = [build_configuration_piece(files), *images]
    header = MakeselfStub("", recover_stub_template(bundle.stub)).render_header(title, pieces)
    return stub(header) + b"".join(piece.content or b"" for piece in pieces)


def _told(entries: Entries) -> dict[str, str]:
    """What bundle.conf says by now."""
    lines = (entries[layout.BUNDLE_CONF].content or b"").decode("ascii", "replace").splitlines()
    return {key: value.strip("'") for key, _, value in (line.partition("=") for line in lines)}


def put_entry(entries: Entries, destination: str, content: bytes, mode: int = 0o644) -> None:
    entries[destination] = make_entry(destination, content, mode, "")


def replace_bundle(folder: Path, name: str, content: bytes) -> None:
    """Put a bundle into a change, and make change.json and SHA256SUMS say what they should."""
    (folder / name).write_bytes(content)
    bundle = read_bundle(folder / name)
    found = json.loads((folder / layout.RECORD_JSON).read_bytes())
    for host in found["hosts"]:
        if host["bundle"] == name:
            host |= {"size": bundle.size, "sha256": bundle.sha256, "payloadDigest": bundle.digest}
            old = {file["path"]: file for file in host["files"]}
            host["files"] = [
                {
                    **old.get(each.destination, {**host["files"][0], "what": "x"}),
                    "path": each.destination,
                    "mode": f"{each.mode:04o}",
                    "owner": each.owner,
                    "sha256": each.sha256,
                }
                for each in bundle.manifest
            ]
    (folder / layout.RECORD_JSON).write_bytes(json.dumps(found).encode())
    rewrite_checksums(folder)


def rewrite_checksums(folder: Path) -> None:
    names = sorted(
        path.name for path in folder.iterdir() if path.name not in (layout.CHECKSUMS_FILE, layout.SIGNATURE_FILE)
    )
    sums = {name: hashlib.sha256((folder / name).read_bytes()).hexdigest() for name in names}
    (folder / layout.CHECKSUMS_FILE).write_bytes(make_record.render_checksums(sums))


def fatal_findings(path: Path, **asked: Any) -> list[VerifyFinding]:
    at = asked.pop("at", None) or now()
    findings = verify_path(path, at, recompute_comparison=recompute_record_comparison, **asked)
    return [finding for finding in findings if finding.fatal]


def fatal_messages(path: Path, **asked: Any) -> list[str]:
    return [str(each) for each in fatal_findings(path, **asked)]


def fatal_locations(path: Path, **asked: Any) -> set[str]:
    """Where something is wrong: names of files and bundles."""
    return {each.where for each in fatal_findings(path, **asked)}
