"""The ``init`` command."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.init_from import render_imported_spec
from bundlegen.commands.operands import DEFAULT_SPEC
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.spec.starter import DEFAULT_CLUSTER_NAME, SIGNER, SIGNERS_FILE, render_starter_spec
from bundlegen.system.console import Console, UrgentWarning
from bundlegen.system.files import write_new_file
from bundlegen.system.invocation import Command, quote_path
from bundlegen.system.prose import mark_command

_SIGNING_KEY: Final = "signing-key"


def run(arguments: Arguments, console: Console) -> int:
    """Print a commented specification for the given hosts, or write it to the new file given with ``--file``."""
    text, warnings = _render_spec(arguments)
    if arguments.file is None:
        console.print_result(text.rstrip("\n"))
    else:
        write_new_file(arguments.file, text)
    if arguments.name is None:
        console.info(f"the cluster is named {DEFAULT_CLUSTER_NAME}; use --name to give each cluster a unique name")
    _print_next_steps(arguments, console)
    for warning in warnings:
        console.warn(UrgentWarning(warning))
    if arguments.production and arguments.file is not None:
        console.print_closing(f"The specification is in {arguments.file}.")
    return EXIT_OK


def _render_spec(arguments: Arguments) -> tuple[str, list[str]]:
    """Return the text of the specification, and the warnings about it."""
    if arguments.from_file is not None:
        return render_imported_spec(arguments.from_file, arguments)
    if not arguments.host_addresses:
        raise UsageError(
            "init needs NAME=ADDRESS or --from FILE", hint="example: " + mark_command("bundlegen init infra0=10.0.0.6")
        )
    text = render_starter_spec(
        arguments.host_addresses, arguments.name, arguments.kubernetes_version, production=arguments.production
    )
    return text, []


def _print_next_steps(arguments: Arguments, console: Console) -> None:
    if arguments.production and arguments.file is None:
        steps = _list_production_steps(Path(DEFAULT_SPEC))
        console.info("\n".join([f"save this as {DEFAULT_SPEC}, then follow these steps:", *steps]))
    elif arguments.production and arguments.file is not None:
        console.print_summary("\n".join([f"Wrote {arguments.file}.", *_list_production_steps(arguments.file)]))
    elif arguments.file is not None and arguments.from_file is not None:
        console.info(
            f"wrote {arguments.file}; review it, and then choose (see bundlegen help move-in):\n"
            f"To take over the running members, set pki.ca to their CA files, and run: "
            f"{Command('adopt', arguments.file)}\n"
            f"To move the data to new hosts: {Command('restore', arguments.file)}\n"
            f"To create an empty cluster: {Command('build', arguments.file)}"
        )
    elif arguments.file is not None:
        console.info(f"wrote {arguments.file}; next: {Command('build', arguments.file)}")
        downloads = Command("downloads", arguments.file)
        console.info(f"if the hosts have no kubelet and containerd, first run the script from: {downloads}")
    elif sys.stdout is not None and sys.stdout.isatty():
        console.info(f"nothing was saved; repeat the command with --file {DEFAULT_SPEC}")


def _list_production_steps(spec: Path) -> list[str]:
    """Return the steps from a production specification to its first change. Every indented line is a command."""
    key, signers = quote_path(spec.parent / _SIGNING_KEY), quote_path(spec.parent / SIGNERS_FILE)
    download = "sh download.sh" if spec.parent == Path() else f"(cd {quote_path(spec.parent)} && sh download.sh)"
    return [
        "",
        "1. Create the key that signs the changes, or use an SSH key that you already have:",
        f"  ssh-keygen -t ed25519 -f {key}",
        f'  echo "{SIGNER} $(cat {key}.pub)" >> {signers}',
        f"  export BUNDLEGEN_SIGN_KEY={quote_path(spec.parent.absolute() / _SIGNING_KEY)}",
        "",
        "2. Download kubelet, containerd and the images, which the bundles install. This needs curl and skopeo:",
        f"  {Command('downloads', spec)} > {quote_path(spec.parent / 'download.sh')}",
        f"  {download} >> {quote_path(spec)}",
        "",
        (
            f"3. In {spec.name}, set backup.afterSnapshot to a program that copies snapshots off the hosts, and "
            "list any control planes. Later, either takes another visit. See: bundlegen help production"
        ),
        "",
        (
            "4. Prepare the hosts: Linux with systemd, their addresses, a correct clock, ssh-keygen (openssh-client), "
            "and open TCP ports for etcd. Without step 2, they need packages and images. "
            "See: bundlegen help requirements"
        ),
        "",
        "5. Have the hosts generate their keys. This command prints how, and each one after it prints the next:",
        f"  {Command('enroll', spec)}",
    ]
