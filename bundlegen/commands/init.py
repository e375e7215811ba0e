"""The ``init`` command."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Final

from bundlegen.bundle.kubeadm_import import ImportedSpec
from bundlegen.change.signing_key import KEY_PATH, create_signing_key
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.init_from import render_imported_spec
from bundlegen.commands.operands import DEFAULT_SPEC
from bundlegen.errors import EXIT_OK, UsageError
from bundlegen.spec.starter import DEFAULT_CLUSTER_NAME, SIGNER, SIGNERS_FILE, render_starter_spec
from bundlegen.system.console import Console, UrgentWarning
from bundlegen.system.files import write_new_file
from bundlegen.system.invocation import Command, quote_path
from bundlegen.system.prose import mark_command
from bundlegen.verify.signature import SIGNING_KEY_TYPE, is_encrypted_key

_SIGNING_KEY: Final = "signing-key"


def run(arguments: Arguments, console: Console) -> int:
    """Print a commented specification for the given hosts, or write it to the new file given with ``--file``."""
    text, warnings, imported = _render_spec(arguments)
    if arguments.create_signing_key:
        warnings += _create_signing_key(arguments)
    if arguments.file is None:
        console.print_result(text.rstrip("\n"))
    else:
        write_new_file(arguments.file, text)
    if arguments.name is None:
        console.info(f"the cluster is named {DEFAULT_CLUSTER_NAME}; use --name to give each cluster a unique name")
    _print_next_steps(arguments, imported, console)
    for warning in warnings:
        console.warn(UrgentWarning(warning))
    return EXIT_OK


def _render_spec(arguments: Arguments) -> tuple[str, list[str], ImportedSpec | None]:
    """Return the text of the specification, the warnings about it, and what ``--from`` has imported."""
    if arguments.from_file is not None:
        return render_imported_spec(arguments.from_file, arguments)
    if not arguments.host_addresses:
        raise UsageError(
            "init needs NAME=ADDRESS or --from FILE", hint="example: " + mark_command("bundlegen init infra0=10.0.0.6")
        )
    text = render_starter_spec(
        arguments.host_addresses, arguments.name, arguments.kubernetes_version, production=arguments.production
    )
    return text, [], None


def _create_signing_key(arguments: Arguments) -> list[str]:
    """Create the signing key and the allowed signers next to the specification, and return the warnings."""
    if not arguments.production or arguments.file is None:
        raise UsageError(
            "--create-signing-key requires --production and --file", hint=f"add --production --file {DEFAULT_SPEC}"
        )
    if os.path.lexists(arguments.file):
        return []  # The command is about to fail for that reason, so nobody should type a passphrase for it.
    key = create_signing_key(arguments.file)
    if is_encrypted_key(key):
        return []
    command = mark_command(f"ssh-keygen -p -f {quote_path(key)}")
    return [f"the signing key has no passphrase; to set one, run: {command}"]


def _print_next_steps(arguments: Arguments, imported: ImportedSpec | None, console: Console) -> None:
    if arguments.production and arguments.file is None:
        steps = _list_production_steps(Path(DEFAULT_SPEC), has_key=False)
        console.info("\n".join([f"save this as {DEFAULT_SPEC}, then follow these steps:", *steps]))
    elif arguments.production and arguments.file is not None:
        lines = [f"Wrote {arguments.file}."]
        if arguments.create_signing_key:
            key = arguments.file.parent / KEY_PATH
            lines.append(f"Later commands sign with {key}, which {SIGNERS_FILE} lists and Git ignores.")
        console.print_summary([*lines, *_list_production_steps(arguments.file, has_key=arguments.create_signing_key)])
    elif arguments.file is not None and imported is not None:
        console.info(
            f"wrote {arguments.file}; review it, and then choose (see bundlegen help move-in):\n"
            f"{_describe_adoption(arguments.file, imported)}"
            f"To move the data to new hosts: {Command('restore', arguments.file)}\n"
            f"To create an empty cluster: {Command('build', arguments.file)}"
        )
    elif arguments.file is not None:
        console.info(f"wrote {arguments.file}; next: {Command('build', arguments.file)}")
        downloads = Command("downloads", arguments.file)
        console.info(f"if the hosts have no kubelet and containerd, first run the script from: {downloads}")
    elif sys.stdout is not None and sys.stdout.isatty():
        console.info(f"nothing was saved; repeat the command with --file {DEFAULT_SPEC}")


def _describe_adoption(spec: Path, imported: ImportedSpec) -> str:
    """Return the line that offers the adoption, or an empty string if the hosts are not the running members."""
    if imported.preconditions is None:
        return ""
    first = "first change them as listed below, which restarts them. Then " if imported.preconditions else ""
    return f"To take over the running members, {first}set pki.ca to their CA files, and run: {Command('adopt', spec)}\n"


def _list_production_steps(spec: Path, *, has_key: bool) -> list[str]:
    """Return the steps from a production specification to its first change. Every indented line is a command."""
    key, signers = quote_path(spec.parent / _SIGNING_KEY), quote_path(spec.parent / SIGNERS_FILE)
    shell = "sh" if spec.parent == Path() else f"(cd {quote_path(spec.parent)} && sh)"
    key_step = (
        "Create the key that signs the changes, or use an SSH key that you already have:\n"
        f"  ssh-keygen -t {SIGNING_KEY_TYPE} -f {key}\n"
        f'  echo "{SIGNER} $(cat {key}.pub)" >> {signers}\n'
        f"  export BUNDLEGEN_SIGN_KEY={quote_path(spec.parent.absolute() / _SIGNING_KEY)}"
    )
    steps = [
        *([] if has_key else [key_step]),
        (
            f"In {spec.name}, set backup.afterSnapshot to a program that copies snapshots off the hosts, and "
            "list any control planes. Later, either takes another visit. See: bundlegen help production"
        ),
        (
            "Download kubelet, containerd and the images, which the bundles install. This needs curl and skopeo:\n"
            f"  {Command('downloads', spec)} | {shell} >> {quote_path(spec)}"
        ),
        (
            "Prepare the hosts: Linux with systemd, their addresses, a correct clock, ssh-keygen (openssh-client), "
            "and open TCP ports for etcd. Without the downloads, they need packages and images. "
            "See: bundlegen help requirements"
        ),
        (
            "Have the hosts generate their keys. This command prints how, and each one after it prints the next:\n"
            f"  {Command('enroll', spec)}"
        ),
    ]
    return [f"\n{number}. {step}" for number, step in enumerate(steps, start=1)]
