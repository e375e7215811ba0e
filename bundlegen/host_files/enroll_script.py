"""The build of ``enroll.run``, which generates keys on a host, and of ``report.run``, which describes any machine.

Each is one self-extracting archive for all hosts. It contains the installers and, for each host, the files of its
first bundle except for certificates and images, so that the preflight checks can run.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import chain
from pathlib import Path
from typing import Final, Literal

from bundlegen import layout
from bundlegen.bundle import install_script
from bundlegen.bundle.bundle_plan import plan_bundle
from bundlegen.bundle.entry import BundleEntry, make_entry, render_manifest
from bundlegen.bundle.metadata import BundleMetadata, CertificateDates
from bundlegen.bundle.pieces import build_configuration_piece
from bundlegen.bundle.render import Renderer
from bundlegen.bundle.stub import MakeselfStub
from bundlegen.images.contents import find_common_architecture
from bundlegen.output.directory import staging_directory
from bundlegen.output.ownership import take_inventory
from bundlegen.pki.signatures import sign_checksums
from bundlegen.plan.payload_placement import index_images, list_items
from bundlegen.record.builder import render_checksums
from bundlegen.spec.model import Cluster
from bundlegen.store.signing_keys import SigningKeys
from bundlegen.store.stored_payload import StoredArchive
from bundlegen.system.invocation import SPEC, Command
from bundlegen.verify import signature

_UNUSED_FILES: Final = (layout.IMAGE_SCRIPT, layout.SPEC_FILE)
_SCRIPTS: Final = {
    "enroll": (layout.ENROLL_SCRIPT, layout.ENROLL_LABEL),
    "report": (layout.REPORT_SCRIPT, layout.REPORT_LABEL),
}


def write_enroll_script(
    cluster: Cluster,
    directory: Path,
    stub: MakeselfStub,
    now: datetime,
    store_keys: SigningKeys,
    sign_key: Path | None,
    verb: Literal["enroll", "report"] = "enroll",
    archives: Sequence[StoredArchive] | None = None,
) -> str:
    """Write the script for ``verb``, its checksum and its signatures, and return the checksum.

    Earlier versions of these files are replaced. Other files in the directory are kept. ``archives`` are the image
    archives that the bundles will name, or None if they are unknown, so that the script cannot check for images.
    """
    name, label = _SCRIPTS[verb]
    entries = sorted(_list_entries(cluster, now, verb, archives), key=lambda entry: entry.destination)
    # With a MANIFEST, the first boot of an image from before 0.8 would take a signed script for its bundle.
    piece = build_configuration_piece(entries, has_manifest=False)
    header = stub.render_header(f"{label} {cluster.name}", [piece])
    with staging_directory(directory) as staging:
        _, checksum = staging.write(name, chain([header], piece.blocks()), layout.MODE_EXECUTABLE)
        checksums = render_checksums(staging.checksums)
        staging.write(layout.CHECKSUMS_FILE, [checksums])
        if store_keys:
            staging.write(layout.STORE_SIGNATURE_FILE, [sign_checksums(checksums, store_keys.values())])
        if sign_key is not None:
            staging.write(layout.SIGNATURE_FILE, [signature.sign_content(checksums, sign_key)])
        staging.make_public()
        staging.publish(take_inventory(directory))
    return checksum


def list_signature_warnings(
    cluster: Cluster, directory: Path, sign_key: Path | None, verb: Literal["enroll", "report"]
) -> list[str]:
    """Return warnings if the script needs a signature and gets none, or loses one. Call this before writing it."""
    warnings = []
    if sign_key is None and layout.SIGNATURE_FILE in take_inventory(directory).written:
        warnings.append(f"deleted {directory / layout.SIGNATURE_FILE}, which was for the previous script")
    if sign_key is None and cluster.trust is not None:
        warnings.append(
            f"{_SCRIPTS[verb][0]} is not signed, but the specification requires a signature from "
            f"{cluster.trust.signer}; run: {Command(verb, SPEC, '--sign-key', 'KEY')}"
        )
    return warnings


def _list_entries(
    cluster: Cluster, now: datetime, verb: str, archives: Sequence[StoredArchive] | None
) -> Iterator[BundleEntry]:
    """Yield the files of the payload."""
    files = {
        layout.INSTALLER: install_script.build_host_selector(),
        "verb": f"{verb}\n".encode(),
        "state-dir": f"{layout.state_dir(cluster.name)}\n".encode(),
        layout.BUNDLE_CONF: _render_verifier_conf(cluster.name),
        "member.sh": install_script.build_install_script(),
    }
    if cluster.control_planes:
        files["control-plane.sh"] = install_script.build_control_plane_script()
    # The cluster token has not been generated yet, and the checks do not depend on it.
    renderer = Renderer(cluster, cluster.etcd.initial_cluster_token or f"{cluster.name}-enrollment")
    dates = CertificateDates(now, now - cluster.pki.not_before_margin, now + cluster.pki.certificate_validity_period)
    metadata = {
        role: _describe_payload(cluster, role, archives or (), dates)
        for role in (layout.ROLE_MEMBER, layout.ROLE_CONTROL_PLANE)
    }
    markers = [make_entry("unknown-items", b"\n", layout.MODE_PLAIN, "")] if archives is None else []
    # Only with a signer does the script install the verifier.
    unused = (*_UNUSED_FILES, *[layout.APPLY_COMMAND] * (cluster.trust is None))
    for host in cluster.all_hosts:
        bundle = plan_bundle(host, renderer, metadata[host.role], markers)
        entries = [entry for entry in bundle.entries if entry.destination not in unused]
        contents = {layout.MANIFEST: render_manifest(entries)}
        # select_host.sh copies the installer into the host's directory.
        contents |= {
            layout.payload_path(entry.destination): entry.content
            for entry in entries
            if entry.content is not None and entry.destination != layout.INSTALLER
        }
        files |= {f"hosts/{host.name}/{name}": content for name, content in contents.items()}
    files["addresses"] = "".join(f"{host.name} {host.address}\n" for host in cluster.all_hosts).encode()
    return (make_entry(name, content, layout.MODE_PLAIN, "") for name, content in files.items())


def _render_verifier_conf(cluster: str) -> bytes:
    """Return the bundle.conf with which bundlegen-apply runs the script, once it has verified it.

    The bundlegen-apply of 0.10 also requires one of the machine's addresses, and a change that is not older than the
    installed one. Without the last two values, no signed host of that release could report or enroll.
    """
    values = {
        "KIND": "script",
        "CLUSTER": cluster,
        "CHANGE": cluster,
        "CHANGE_NUMBER": "9999999",
        "ADDRESS": "127.0.0.1",
    }
    return "".join(f"{key}='{value}'\n" for key, value in values.items()).encode()


def _describe_payload(
    cluster: Cluster, role: layout.Role, archives: Sequence[StoredArchive], dates: CertificateDates
) -> BundleMetadata:
    """Return the metadata of a first bundle, which names the binaries and images without carrying them."""
    items, images = list_items(cluster, archives, role), index_images(archives)
    architecture = find_common_architecture({item.name: images[item.name] for item in items if not item.is_binary})
    return BundleMetadata(dates=dates, architecture=architecture, items=items)
