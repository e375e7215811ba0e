"""The ``init`` command."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.operands import DEFAULT_SPEC
from bundlegen.errors import EXIT_OK
from bundlegen.spec.starter import DEFAULT_CLUSTER_NAME, SIGNER, SIGNERS_FILE, render_starter_spec
from bundlegen.system.console import Console
from bundlegen.system.files import write_new_file
from bundlegen.system.invocation import Command, quote_path

_SIGNING_KEY: Final = "signing-key"


def run(arguments: Arguments, console: Console) -> int:
    """Print a commented specification for the given hosts, or write it to the new file given with ``--file``."""
    text = render_starter_spec(
        arguments.host_addresses, arguments.name, arguments.kubernetes_version, production=arguments.production
    )
    if arguments.file is None:
        console.print_result(text.rstrip("\n"))
    else:
        write_new_file(arguments.file, text)
    if arguments.name is None:
        console.info(f"the cluster is named {DEFAULT_CLUSTER_NAME}; use --name to give each cluster a unique name")
    if arguments.production and arguments.file is None:
        steps = _list_production_steps(Path(DEFAULT_SPEC))
        console.info("\n".join([f"save this as {DEFAULT_SPEC}, then follow these steps:", *steps]))
    elif arguments.production and arguments.file is not None:
        console.print_summary("\n".join([f"Wrote {arguments.file}.", *_list_production_steps(arguments.file)]))
    elif arguments.file is not None:
        console.info(f"wrote {arguments.file}; next: {Command('build', arguments.file)}")
        downloads = Command("downloads", arguments.file)
        console.info(f"if the hosts have no kubelet and containerd, first run the script from: {downloads}")
    elif sys.stdout is not None and sys.stdout.isatty():
        console.info(f"nothing was saved; repeat the command with --file {DEFAULT_SPEC}")
    return EXIT_OK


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
        "2. Download kubelet, containerd and the images, unless the hosts have them. This needs curl and skopeo:",
        f"  {Command('downloads', spec)} > {quote_path(spec.parent / 'download.sh')}",
        f"  {download} >> {quote_path(spec)}",
        "",
        "3. Have the hosts generate their keys. This command prints how:",
        f"  {Command('enroll', spec)}",
        "",
        "4. Build the bundles, and choose a passphrase for the CA key:",
        f"  {Command('build', spec, '--encrypt-ca-key')}",
        "",
        "That creates an empty cluster. To move an existing cluster in instead, see: bundlegen help move-in",
    ]
