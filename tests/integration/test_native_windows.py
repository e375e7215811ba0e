"""The command line on native Windows, simulated by hiding the parts of Python that exist only on Unix."""

import subprocess
import sys

from tests.support.builds import make_environment

SCRIPT = """
import os, signal, sys, sysconfig
sysconfig.get_config_vars()
sys.modules.update(dict.fromkeys(["pwd", "grp", "fcntl", "termios", "resource"]))
del signal.SIGHUP, signal.SIGPIPE, os.O_NOFOLLOW, os.O_CLOEXEC, os.getuid, os.geteuid
from bundlegen.cli import main
sys.platform = "win32"
print([main([command, "cluster.yaml"]) for command in ("build", "plan", "verify")])
"""


def test_commands_on_windows_report_that_they_need_linux(tmp_path):
    result = subprocess.run(
        [sys.executable, "-c", SCRIPT],
        cwd=tmp_path,
        env=make_environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.stdout == "[5, 5, 5]\n", result.stderr
    assert result.stderr.count("needs Linux") == 3
