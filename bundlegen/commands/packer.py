"""The ``packer`` command."""

from __future__ import annotations

from pathlib import Path
from typing import Final, Literal

from typing_extensions import TypedDict

from bundlegen import layout, packer
from bundlegen.change.directory import require_output_outside_store, staging_directory
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.hints import expand_placeholders, format_spec_command, quote_path
from bundlegen.errors import EXIT_OK
from bundlegen.spec.load import load_existing_spec
from bundlegen.system.console import Console

_VARIABLES_FILE: Final = "mine.pkrvars.hcl"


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
        console.warn(expand_placeholders(str(warning), arguments))
    directory = arguments.output / loaded.cluster.name / layout.PACKER_DIR
    require_output_outside_store(directory, arguments.pki)
    files = packer.render_packer_templates(loaded.cluster)
    with staging_directory(directory) as staging:
        for name, text in files.items():
            staging.write(name, [text.encode()])
        written = staging.publish_files(replace=arguments.replace)
    if arguments.json:
        output: PackerOutput = {"format": 1, "folder": str(directory), "written": written, "files": list(files)}
        console.print_json(output)
        return EXIT_OK
    if not written:
        console.info(f"{directory} is up to date; nothing was written")
    console.print_summary("\n".join(_format_next_steps(directory, arguments)))
    return EXIT_OK


def _format_next_steps(directory: Path, arguments: Arguments) -> list[str]:
    """Return the instructions for building an image with the qemu builder. Every indented line is a command."""
    builders = ", ".join(builder.name for builder in packer.BUILDERS)
    return [
        f"The templates are in {directory}, with one subdirectory per builder: {builders}.",
        "These steps are for qemu. For another builder, use its subdirectory and skip seed.sh.",
        "",
        "1. Build the base bundle:",
        f"  {format_spec_command(arguments, 'build', '--base')}",
        "",
        "2. Create a temporary SSH key for the build, and a file for your variables:",
        f"  cd {quote_path(directory / 'qemu')}",
        "  bash scripts/seed.sh seed",
        f"  cp {layout.PACKER_EXAMPLE} {_VARIABLES_FILE}",
        "",
        "3. With Packer 1.7 or later, install the builder's plugin:",
        "  packer init plugins",
        "",
        f"4. Edit {_VARIABLES_FILE}, then build the image:",
        f"  packer validate -var-file={_VARIABLES_FILE} .",
        f"  packer build -var-file={_VARIABLES_FILE} .",
    ]
