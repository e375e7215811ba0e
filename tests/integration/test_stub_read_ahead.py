"""A stub whose file becomes unreadable while the installer runs, as when its drive is pulled out."""

import subprocess
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.bundle.entry import make_entry
from bundlegen.bundle.pieces import build_configuration_piece
from bundlegen.bundle.stub import make_stub


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_stub_still_cleans_up_and_passes_on_the_exit_status(tmp_path, shell):
    installer = make_entry(layout.INSTALLER, b'pwd; : > "$BUNDLEGEN_FILE"; exit 13\n', layout.MODE_PLAIN, "")
    piece, stub = build_configuration_piece([installer]), make_stub()
    # Whether the shell has buffered the last lines depends on the length of the stub. The padding rules that out.
    head, call, tail = stub.template.rpartition("MS_exec_cleanup")
    header = stub._replace(template=f"{head}{' ' * 20_000}{call}{tail}").render_header("test", [piece])
    (tmp_path / "test.run").write_bytes(b"".join([header, *piece.blocks()]))
    result = subprocess.run([shell, tmp_path / "test.run"], capture_output=True, text=True, check=False)
    assert (result.returncode, Path(result.stdout.strip()).exists()) == (13, False)
