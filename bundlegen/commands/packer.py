"""``bundlegen packer``: templates for Packer that bake base.run into images."""

from __future__ import annotations

import shlex
from typing import Literal

from typing_extensions import TypedDict

from bundlegen import layout, packer
from bundlegen.change.directory import require_output_outside_store, staging_directory
from bundlegen.commands.arguments import Arguments
from bundlegen.errors import EXIT_OK
from bundlegen.spec.load import load_existing_spec
from bundlegen.system.console import Console


class Answer(TypedDict):
    """Which templates are in which folder."""

    format: Literal[1]
    folder: str
    written: bool
    files: list[str]


def run(arguments: Arguments, console: Console) -> int:
    """Write the Packer templates of the cluster. Raises SpecError, UsageError and OutputError; other files stay."""
    loaded = load_existing_spec(arguments.spec)
    for problem in loaded.warnings:
        console.warn(str(problem))
    folder = arguments.output / loaded.cluster.name / layout.PACKER_DIR
    require_output_outside_store(folder, arguments.pki)
    files = packer.render_packer_templates(loaded.cluster)
    with staging_directory(folder) as stage:
        for name, text in files.items():
            stage.write(name, [text.encode()])
        written = stage.publish_files(replace=arguments.replace)
    if arguments.json:
        answer: Answer = {"format": 1, "folder": str(folder), "written": written, "files": list(files)}
        console.print_json(answer)
        return EXIT_OK
    if not written:
        console.info(f"{folder} is there already, byte for byte; nothing was changed")
    builders = ", ".join(builder.name for builder in packer.BUILDERS)
    beside = f" --output {shlex.quote(str(arguments.output))}"  # the templates look for the change there
    console.print_summary(
        f"{folder} has a folder for each of the builders {builders}.\n\n"
        "Then, with what is in example.pkrvars.hcl as an example for your own variables:\n"
        f"  bundlegen build --base {shlex.quote(str(arguments.spec))}{beside}\n"
        f"  cd {shlex.quote(str(folder / packer.BUILDERS[0].name))}\n"
        "  packer init plugins                     # once, for Packer 1.7 and newer\n"
        "  packer validate -var-file=YOURS.pkrvars.hcl .\n"
        "  packer build -var-file=YOURS.pkrvars.hcl ."
    )
    return EXIT_OK
