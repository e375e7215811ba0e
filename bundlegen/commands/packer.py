"""The ``packer`` command."""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, Literal, NamedTuple

from typing_extensions import TypedDict

from bundlegen import layout, packer
from bundlegen.change.first_base import write_first_base_bundle
from bundlegen.change.saved_stub import obtain_stub
from bundlegen.commands import image_steps
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK, StoreError, UsageError
from bundlegen.output.directory import require_output_outside_store, staging_directory
from bundlegen.payload.downloads import read_downloads
from bundlegen.plan.hints import list_output_options
from bundlegen.plan.outcome import can_be_replaced
from bundlegen.spec.load import load_existing_spec, load_spec
from bundlegen.spec.model import Cluster
from bundlegen.store import history_file
from bundlegen.store.entries import Request
from bundlegen.store.history import History
from bundlegen.system.console import Console
from bundlegen.system.files import open_regular_file
from bundlegen.system.invocation import SPEC, Command, quote_path

_VARIABLES_FILE: Final = "mine.pkrvars.hcl"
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
    loaded = load_existing_spec(arguments.spec)
    for warning in loaded.warnings:
        console.warn(str(warning))
    directory = arguments.output / loaded.cluster.name / layout.PACKER_DIR
    require_output_outside_store(directory, arguments.pki)
    files = packer.render_packer_templates(loaded.cluster)
    history = History()
    with suppress(StoreError):  # The templates need no store, and the build reports what is wrong with it.
        history = history_file.load_history(arguments.pki / loaded.cluster.name)
    base = _plan_base_bundle(loaded.cluster, history, arguments)
    if arguments.base and not base.precedes_enrollment:
        hint = f"run: {base.command}" if base.command else f"use the one in {base.directory}"
        raise UsageError("--base: the base bundle of this cluster is part of a change", hint=hint)
    with staging_directory(directory) as staging:
        for name, text in files.items():
            staging.write(name, [text.encode()])
        unedited = [name for name, text in files.items() if _is_unedited(directory, name, text, loaded.cluster)]
        written = staging.publish_files(replace=arguments.replace, replaceable=unedited)
    if arguments.base:
        _write_base_bundle(loaded.cluster, base.directory, arguments, console)
        base, written = base._replace(command=None), True
    if arguments.json:
        output: PackerOutput = {"format": 1, "folder": str(directory), "written": written, "files": list(files)}
        console.print_json(output)
        return EXIT_OK
    if not written:
        console.info(f"{directory} is up to date; nothing was written")
    steps = [*_list_baking_steps(directory, base), *_list_clone_steps(loaded.cluster, history, base)]
    console.print_summary("\n".join(_format_next_steps(directory, steps)))
    return EXIT_OK


def _write_base_bundle(cluster: Cluster, directory: Path, arguments: Arguments, console: Console) -> None:
    cluster_output = arguments.output / cluster.name
    downloads = read_downloads(load_spec(arguments.spec), None, cluster_output, are_optional=False)
    stub = obtain_stub(arguments.pki / cluster.name, cluster_output)
    with closing(console.progress_bars()) as progress:
        write_first_base_bundle(downloads, directory, stub, arguments.sign_key, progress)


def _is_unedited(directory: Path, name: str, text: str, cluster: Cluster) -> bool:
    """Return whether nobody has edited the generated file ``name``, whose new content is ``text``."""
    try:
        with open_regular_file(directory / name) as stream:
            return packer.is_generated_template(name, stream.read(_MAX_TEMPLATE_BYTES), text, cluster.name)
    except OSError:
        return False


class _BaseBundle(NamedTuple):
    """The change directory for ``base.run``, and the command that writes it there, or None if it is there already."""

    directory: Path
    command: Command | None
    precedes_enrollment: bool = False
    replaced_change: str = ""


def _is_signed(cluster: Cluster, history: History) -> bool:
    return cluster.trust is not None or (history.latest is not None and history.latest.request.signed)


def _is_running(history: History) -> bool:
    """Return whether the history shows that the cluster's hosts are past their first install."""
    return len(history.changes) > 1 or any(
        change.operation == "adopt" or history.hosts_that_ran(change) for change in history.changes
    )


def _plan_base_bundle(cluster: Cluster, history: History, arguments: Arguments) -> _BaseBundle:
    """Return how to get the base bundle, given what has been built so far."""
    cluster_output, latest = arguments.output / cluster.name, history.latest
    key = image_steps.list_key_words(is_signed=_is_signed(cluster, history))
    if latest is None and cluster.pki.has_host_keys:
        directory = cluster_output / layout.PACKER_DIR / layout.BASE_BUNDLE_NAME
        return _BaseBundle(directory, Command("packer", SPEC, "--base", *key), precedes_enrollment=True)
    if latest is None:
        first = history.last_withdrawn
        command = first.request.operation if first and first.request.operation == "restore" else "build"
        name = layout.change_name(history.next_number, layout.FIRST_CHANGE if command == "build" else command)
        words = ("--base", *image_steps.list_thin_words(cluster), *key)
        return _BaseBundle(cluster_output / name, Command(command, SPEC, *words))
    if (cluster_output / latest.name / layout.bundle_name(layout.BASE_BUNDLE_NAME)).exists():
        return _BaseBundle(cluster_output / latest.name, None)
    request = _make_base_request(latest.request, cluster, history)
    if can_be_replaced(latest, history):
        if not _is_running(history):
            request = image_steps.make_clone_request(request, cluster)
        rebuild = Command("build", SPEC, *list_output_options(request), *key, "--replace")
        return _BaseBundle(cluster_output / latest.name, rebuild, replaced_change=latest.name)
    # The directory of a change that hosts have run is never modified, so the base bundle goes into a copy.
    output = arguments.output.absolute().with_name(f"{arguments.output.absolute().name}-base")
    output = Path(os.path.relpath(output))
    rebuild = Command("build", SPEC, *list_output_options(request), *key, "--output", output)
    return _BaseBundle(output / cluster.name / latest.name, rebuild)


def _make_base_request(request: Request, cluster: Cluster, history: History) -> Request:
    """Return ``request`` with a base bundle, whose image requires the same signer as the previous image did."""
    previous = next((change.request for change in reversed(history.changes) if change.request.base), request)
    return request.model_copy(update={"base": True, "signer": previous.signer if cluster.trust is None else ""})


def _list_baking_steps(directory: Path, base: _BaseBundle) -> list[Sequence[str]]:
    """Return the steps that build an image with the qemu builder."""
    base_step = [f"The base bundle is in {base.directory}."]
    if base.command is not None:
        base_step = ["Build the base bundle:", f"  {base.command}"]
    if base.replaced_change:
        base_step.append(f"If hosts have run {base.replaced_change}, import their receipts instead, and start again.")
    variable_commands = [f"  cp {layout.PACKER_EXAMPLE} {_VARIABLES_FILE}"]
    if base.directory != directory.parent / layout.FIRST_CHANGE:
        setting = f"change_folder = {json.dumps(os.path.relpath(base.directory, directory / 'qemu'))}"
        variable_commands.append(f"  echo {shlex.quote(setting)} >> {_VARIABLES_FILE}")
    return [
        base_step,
        [
            "Create a temporary SSH key for the build, and a file for your variables:",
            f"  cd {quote_path(directory / 'qemu')}",
            "  bash scripts/seed.sh seed",
            *variable_commands,
        ],
        ["With Packer 1.7 or later, install the builder's plugin:", "  packer init plugins"],
        [
            f"Edit {_VARIABLES_FILE}, then build the image:",
            f"  packer validate -var-file={_VARIABLES_FILE} .",
            f"  packer build -var-file={_VARIABLES_FILE} .",
            "  cd -",
        ],
    ]


def _list_clone_steps(cluster: Cluster, history: History, base: _BaseBundle) -> list[Sequence[str]]:
    if base.precedes_enrollment:
        return image_steps.list_enrolled_cluster_steps(cluster)
    if _is_running(history):
        return image_steps.list_next_image_steps(cluster, is_signed=_is_signed(cluster, history))
    return image_steps.list_new_cluster_steps(cluster, base.directory)


def _format_next_steps(directory: Path, steps: Sequence[Sequence[str]]) -> list[str]:
    """Return the introduction and the numbered steps. Every indented line is a command."""
    builders = ", ".join(builder.name for builder in packer.BUILDERS)
    lines = [
        f"The templates are in {directory}, with one subdirectory per builder: {builders}.",
        "These steps are for qemu. For another builder, use its subdirectory and skip seed.sh.",
        "The null builder has no plugin, so it also skips step 3.",
        f"For a template of your own, replace steps 2 to 4 with the provisioners in: {image_steps.MANUAL_POINTER}",
    ]
    for number, (first_line, *other_lines) in enumerate(steps, start=1):
        lines += ["", f"{number}. {first_line}", *other_lines]
    return lines
