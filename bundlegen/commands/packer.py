"""The ``packer`` command."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Final, Literal

from typing_extensions import TypedDict

from bundlegen import layout, packer
from bundlegen.change.base_bundle import write_base_bundle
from bundlegen.change.saved_stub import obtain_stub
from bundlegen.commands import image_steps
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, ConflictError, StoreError
from bundlegen.output.directory import require_output_outside_store, staging_directory
from bundlegen.output.ownership import Inventory, take_inventory
from bundlegen.payload.downloads import Downloads, read_downloads
from bundlegen.plan.protections import find_image_signer_build
from bundlegen.spec.load import load_existing_spec, load_spec
from bundlegen.spec.model import Cluster
from bundlegen.spec.sections import Trust
from bundlegen.store import history_file
from bundlegen.store.history import History
from bundlegen.store.store import load_recorded_specs
from bundlegen.system.console import Console
from bundlegen.system.files import file_sha256, open_regular_file
from bundlegen.system.text import truncate_list
from bundlegen.verify.signature import list_refusal_warnings

_MAX_TEMPLATE_BYTES: Final = 1 << 20


class PackerOutput(TypedDict):
    """The directory of the Packer templates and the files in it. ``written`` is false if they were up to date."""

    format: Literal[1]
    folder: str
    written: bool
    files: list[str]


JsonOutput = PackerOutput


def run(arguments: Arguments, console: Console) -> int:
    """Write a cluster's Packer templates and print how to use them. Other files in their directory are kept."""
    loaded = load_existing_spec(arguments.spec, partial(load_recorded_specs, arguments.pki))
    cluster = loaded.cluster
    for warning in loaded.warnings:
        console.warn(str(warning))
    directory = arguments.output / cluster.name / layout.PACKER_DIR
    require_output_outside_store(directory, arguments.pki)
    history = _load_history(cluster, arguments, console)
    downloads = _read_payload(cluster, history, arguments) if arguments.base else None
    files = packer.render_packer_templates(cluster)
    with staging_directory(directory) as staging:
        for name, text in files.items():
            staging.write(name, [text.encode()])
        written = staging.publish(_find_replaceable_templates(directory, files, cluster, replace=arguments.replace))
    if downloads is not None:
        written |= _write_base_bundle(downloads, history, directory / layout.BASE_BUNDLE_NAME, arguments, console)
    if arguments.json:
        output: PackerOutput = {"format": 1, "folder": str(directory), "written": written, "files": list(files)}
        console.print_json(output)
        return EXIT_OK
    if not written:
        console.info(f"{directory} is up to date; nothing was written")
    console.print_summary(image_steps.format_image_steps(cluster, history, directory, has_base=arguments.base))
    console.print_closing(f"The templates{' and base.run' if arguments.base else ''} are in {directory}.")
    return EXIT_OK


def _load_history(cluster: Cluster, arguments: Arguments, console: Console) -> History:
    """Return the cluster's history, or an empty one if it is unreadable, because the files do not need it."""
    try:
        return history_file.load_history(arguments.pki / cluster.name)
    except StoreError as error:
        console.warn(
            f"{error.message}; the steps are for a new cluster, and only `trust` makes clones need a signature"
        )
        return History()


def _read_payload(cluster: Cluster, history: History, arguments: Arguments) -> Downloads:
    """Identify the binaries and images. Only a cluster that has been built may violate a validation rule."""
    recorded = partial(load_recorded_specs, arguments.pki)
    loaded = load_spec(arguments.spec, recorded=recorded, tolerates_violations=bool(history.changes), needs_ca=False)
    return read_downloads(loaded, None, arguments.output / cluster.name, are_optional=False)


def _write_base_bundle(
    downloads: Downloads, history: History, directory: Path, arguments: Arguments, console: Console
) -> bool:
    """Write the base bundle, and return whether any file has changed."""
    cluster = downloads.spec.cluster
    trust = cluster.trust
    previous = find_image_signer_build(history)
    if trust is None and previous is not None:
        trust = Trust(signer=previous.request.signer, signers=previous.request.signers)
        console.info(
            f"clones will run only bundles signed by {trust.signer}, with the keys that --require-signer gave "
            f"{previous.name}; to use other keys, set trust in the specification"
        )
    stub = obtain_stub(arguments.pki / cluster.name)
    written = write_base_bundle(
        downloads, directory, stub, console.show_progress, trust=trust, sign_key=arguments.sign_key
    )
    for warning in list_refusal_warnings(directory, arguments.sign_key, trust):
        console.warn(warning)
    return written


def _find_replaceable_templates(
    directory: Path, files: Mapping[str, str], cluster: Cluster, *, replace: bool
) -> Inventory:
    """Return the templates that nobody has edited or, with ``replace``, all. Raise ConflictError for other ones."""
    checksums = {name: checksum for name in files if (checksum := file_sha256(directory / name))}
    edited = [name for name in sorted(checksums) if not _is_unedited(directory, name, files[name], cluster)]
    if edited and not replace:
        details = "; ".join(truncate_list([f"{name} differs" for name in edited]))
        raise ConflictError(
            f"{directory} already exists with different contents: {details}",
            hint="move your edits elsewhere, or add --replace to overwrite them",
        )
    return Inventory(checksums, take_inventory(directory).foreign)


def _is_unedited(directory: Path, name: str, text: str, cluster: Cluster) -> bool:
    """Return whether nobody has edited the generated file ``name``, whose new content is ``text``."""
    try:
        with open_regular_file(directory / name) as stream:
            content = stream.read(_MAX_TEMPLATE_BYTES)
    except OSError:
        return False
    return content == text.encode() or packer.is_generated_template(name, content, text, cluster.name)
