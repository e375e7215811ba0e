"""The base bundle that belongs to no change.

It has the position of the first change, so that it is the same at every point of a cluster's history.
"""

from __future__ import annotations

from contextlib import nullcontext
from itertools import chain
from pathlib import Path

from bundlegen import layout
from bundlegen.bundle.bundle_plan import plan_bundle
from bundlegen.bundle.metadata import BundleMetadata, ChangePosition
from bundlegen.bundle.payload_entries import build_carrier_entries
from bundlegen.bundle.pieces import build_configuration_piece
from bundlegen.bundle.render import Renderer
from bundlegen.bundle.stub import MakeselfStub, format_bundle_label
from bundlegen.change.model import ProgressCallback
from bundlegen.images.contents import find_common_architecture
from bundlegen.output.directory import staging_directory
from bundlegen.output.ownership import take_inventory
from bundlegen.payload.downloads import Downloads, require_member_images
from bundlegen.plan.defaults import apply_defaults, with_containerd_defaults
from bundlegen.plan.payload_placement import index_images, list_items
from bundlegen.record.builder import render_checksums
from bundlegen.spec.sections import Trust
from bundlegen.store.entries import FIRST_CHANGE_NUMBER
from bundlegen.verify.signature import unlock_key


def write_base_bundle(
    downloads: Downloads,
    directory: Path,
    stub: MakeselfStub,
    progress: ProgressCallback,
    *,
    trust: Trust | None,
    sign_key: Path | None,
) -> bool:
    """Write ``base.run``, its checksum and optionally a signature. Other files in ``directory`` are kept.

    Args:
        downloads: The specification and its payload.
        directory: The destination.
        stub: The self-extracting header.
        progress: The callback for the compression.
        trust: The signer that clones require.
        sign_key: The key that signs the checksum.

    Returns:
        False if the files were up to date.
    """
    cluster = with_containerd_defaults(apply_defaults(downloads.spec.cluster)).model_copy(update={"trust": trust})
    archives = downloads.archives or ()
    if cluster.binaries is not None and archives:
        require_member_images(downloads, cluster)
    items = tuple(item._replace(place="bundle") for item in list_items(cluster, archives, layout.ROLE_MEMBER))
    images = index_images(archives)
    metadata = BundleMetadata(
        ChangePosition(layout.FIRST_CHANGE, FIRST_CHANGE_NUMBER, "create"),
        architecture=find_common_architecture({item.name: images[item.name] for item in items if not item.is_binary}),
        items=items,
    )
    with nullcontext() if sign_key is None else unlock_key(sign_key) as sign, staging_directory(directory) as staging:
        with staging.scratch_dir() as scratch:
            embedded = downloads.obtain_pieces(items, scratch, progress)
            entries = build_carrier_entries(items, embedded)
            bundle = plan_bundle(None, Renderer(cluster, ""), metadata, entries)
            pieces = [build_configuration_piece(bundle.entries), *(embedded[item.path] for item in items)]
            header = stub.render_header(format_bundle_label(cluster.name, layout.FIRST_CHANGE, ""), pieces)
            blocks = chain([header], *(piece.blocks() for piece in pieces))
            staging.write(layout.bundle_name(layout.BASE_BUNDLE_NAME), blocks, layout.MODE_BUNDLE)
        checksums = render_checksums(staging.checksums)
        staging.write(layout.CHECKSUMS_FILE, [checksums])
        if sign is not None:
            staging.write(layout.SIGNATURE_FILE, [sign(checksums)])
        return staging.publish(take_inventory(directory))
