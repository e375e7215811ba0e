"""Calls of the installer's functions without a sandbox."""

import subprocess
import tempfile

from bundlegen.bundle.install_script import CALL


def run_with_functions(installer, script, *arguments):
    """Run a script in place of an installer's last line, and return its output lines."""
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(installer.decode().removesuffix(CALL) + script)
        file.flush()
        result = subprocess.run(["bash", file.name, *map(str, arguments)], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout.splitlines()
