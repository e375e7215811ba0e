"""What a build prints for a ticket."""

import re
import shlex
from pathlib import Path

from tests.support import builds
from tests.support.cli import run_bundlegen


def test_ticket_build_names_the_record_and_a_command_that_seals(tmp_path: Path) -> None:
    builds.write_spec(tmp_path, builds.make_spec_data(1))
    output = run_bundlegen(tmp_path, "build", "--ticket", "CHG-1", "--extension", "txt").stdout
    assert "Attach the change record" in output
    [command] = re.findall(r"^  bundlegen (.*--seal.*)", output, re.MULTILINE)
    output = run_bundlegen(tmp_path, *shlex.split(command)).stdout
    assert "are sealed" in output
    assert "--seal" not in output
