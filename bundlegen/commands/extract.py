"""The ``extract`` command."""

from __future__ import annotations

from bundlegen.commands.arguments import Arguments
from bundlegen.commands.origins import make_origin_check, warn_about_failures
from bundlegen.errors import EXIT_OK, VerificationError
from bundlegen.output.extract import extract_bundle
from bundlegen.system.console import Console
from bundlegen.verify.result import CheckOptions
from bundlegen.verify.run import check_path


def run(arguments: Arguments, console: Console) -> int:
    """Unpack a bundle into a new directory without running any of its code. Return 6 if it fails verification."""
    path = arguments.bundle
    with check_path(path, make_origin_check(arguments, path), CheckOptions()) as result:
        file = result.require_bundles()[0].bundle.path
        if result.is_change:
            hint = f"specify one of its bundles, such as {path / file.name}"
            raise VerificationError(f"{path} is not a bundle, but a change", hint=hint)
        bundle = extract_bundle(file, arguments.directory)
    file_count = len(bundle.manifest) - len(bundle.sealed)
    console.info(f"unpacked {file_count} files into {arguments.directory}; nothing was executed")
    warn_about_failures(result, console)
    return VerificationError.exit_code if result.failures else EXIT_OK
