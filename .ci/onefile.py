"""The entry point of the single-file executable. It restores the environment and cleans up after onefile.sh."""

import os
import shutil

from bundlegen.cli import main

exec_dir = os.environ.pop("BUNDLEGEN_PLACE", "")
if exec_dir:
    if original_tmpdir := os.environ.pop("BUNDLEGEN_TMPDIR", ""):
        os.environ["TMPDIR"] = original_tmpdir
    else:
        os.environ.pop("TMPDIR", None)
try:
    code = main()
finally:
    # Modules are loaded from this directory on first use, so it must exist until the end.
    if exec_dir:
        shutil.rmtree(exec_dir, ignore_errors=True)
raise SystemExit(code)
