"""What a build prints for a ticket."""

import re
import shlex
import shutil
import subprocess
from pathlib import Path

from tests.support import builds
from tests.support.cli import run_bundlegen


def test_ticket_build_names_the_record_and_a_command_that_seals(tmp_path: Path) -> None:
    builds.write_spec(tmp_path, builds.make_spec_data(1))
    output = run_bundlegen(tmp_path, "build", "--ticket", "CHG-1", "--extension", "txt").stdout
    assert "in a ZIP archive: change.html change.json SHA256SUMS\n" in output
    [command] = re.findall(r"^  bundlegen (.*--seal.*)", output, re.MULTILINE)
    output = run_bundlegen(tmp_path, *shlex.split(command)).stdout
    assert "are sealed" in output
    assert "--seal" not in output

    # The approver has only the attachments, and runs the record's command on them.
    [names] = re.findall(r"in a ZIP archive: (.*)", output)
    change, attachments = tmp_path / "out/prod/create", tmp_path / "attachments"
    attachments.mkdir()
    for name in names.split():
        shutil.copy(change / name, attachments)
    [command] = set(re.findall(r"^sha256sum -c .*", (change / "CHANGE.md").read_text(), re.MULTILINE))
    assert "infra0.run.txt: OK" in subprocess.check_output(["sh", "-c", command], cwd=attachments, text=True)
