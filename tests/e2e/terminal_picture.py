"""The README's picture of a terminal, recorded from a real build and from test hosts.

    python -m tests.e2e.terminal_picture

The specification is that of ``make demo``, with the Kubernetes version that the test hosts have.
"""

from __future__ import annotations

import shlex
import shutil
import sys
import tempfile
from collections.abc import Sequence
from html import escape
from pathlib import Path
from textwrap import wrap
from typing import NamedTuple

import yaml

from bundlegen.bundle import member
from bundlegen.layout import HEALTH_COMMAND
from bundlegen.record.visit import name_drive_directory
from bundlegen.spec.etcd_version import with_etcd_tag
from tests.e2e.rig import binaries, etcd_image, images, machine, systems
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.support.builds import ROOT, write_spec
from tests.support.specs import parse_spec
from tests.support.terminal import Screen, run_on_terminal

PICTURE = ROOT / "docs/terminal.svg"
COLUMNS = 100
USER = "admin"
FONT_SIZE, COLUMN_WIDTH, ROW_HEIGHT, MARGIN = 14, 8.5, 18, 16


class Transcript(NamedTuple):
    """A command that was typed on a machine, and the lines that it left on the terminal."""

    machine: str
    command: str
    lines: Sequence[str]


def transcribe(machine_name: str, command: str, screen: Screen) -> Transcript:
    """Return what a command has shown, or raise RuntimeError if it has failed."""
    if screen.status:
        raise RuntimeError("\n".join((f"{command} exited with status {screen.status}:", *screen.lines)))
    return Transcript(machine_name, command, screen.lines)


def run_on_host_terminal(host: Host, command: str) -> Transcript:
    """Run a command on a pseudo-terminal of a host, as an ordinary user who types the unlock code at its prompt."""
    script = shlex.join(["script", "--quiet", "--return", "--command", f"stty cols {COLUMNS}; {command}", "/dev/null"])
    # The input is a FIFO that stays open, because the terminal would echo its end. The output goes to a file, because
    # a pipe in text mode would lose the carriage returns.
    recording = f"""test -p input || mkfifo input; : > recording; TERM=xterm {script} <> input > recording &
        until grep -q 'Unlock code for' recording || ! kill -0 $!; do sleep 0.2; done
        head -n 1 1<> input; wait $!"""
    argv = ["runuser", "--login", USER, "--command", recording]
    status = host.exec(argv, check=False, timeout=400).returncode
    raw = host.path(f"/home/{USER}/recording").read_bytes().decode()
    return transcribe(host.name, command, Screen(status, raw, COLUMNS))


def record_transcripts(directory: Path, session: Session) -> list[Transcript]:
    """Create a cluster, and return the build, the install on the last host, and a health check there."""
    kubernetes = binaries.from_environment()
    data = yaml.safe_load((ROOT / "examples/three-hosts.yaml").read_text()) | {"kubernetesVersion": kubernetes.version}
    write_spec(directory, data)
    cluster = with_etcd_tag(parse_spec(data), ())
    build = transcribe("workstation", "bundlegen build", run_on_terminal(directory, "build", columns=COLUMNS))
    hosts = session.boot(
        [HostSpec(host.name, (f"{host.address}/24",)) for host in cluster.hosts],
        (kubernetes.layer(), *systems.layers_from_environment()),
        (etcd_image.archive(member.etcd_image(cluster)), images.pause_archive(kubernetes.pause_image)),
    )
    drive = name_drive_directory(cluster.name, "create")
    installs = []
    for host in hosts:
        host.exec(["useradd", "--create-home", "--shell", "/bin/bash", USER])
        host.write(f"/etc/sudoers.d/{USER}", f"{USER} ALL=(ALL) NOPASSWD: ALL\n", 0o440)
        shutil.copytree(directory / "out" / cluster.name / "create", host.path(drive))
        host.codes.note_delivery(directory / "out" / cluster.name / "create", drive, host.name)
        [command] = (line.strip() for line in build.lines if f"{drive}/{host.name}.run" in line)
        installs.append(run_on_host_terminal(host, command))
    return [build, installs[-1], run_on_host_terminal(hosts[-1], f"sudo {HEALTH_COMMAND} --cluster")]


def render_picture(transcripts: Sequence[Transcript]) -> str:
    """Return an SVG picture of the transcripts. A long line continues in the next row, as on a terminal."""
    rows = []
    for transcript in transcripts:
        prompt = f'<tspan fill="#7ee787">{escape(transcript.machine)}$</tspan>'
        first, *others = wrap(transcript.command, COLUMNS - len(f"{transcript.machine}$ "), break_on_hyphens=False)
        rows += (
            f'<tspan font-weight="bold">{row}</tspan>' for row in (f"{prompt} {escape(first)}", *map(escape, others))
        )
        for line in (*transcript.lines, ""):
            rows += (escape(line[start : start + COLUMNS]) for start in range(0, len(line) or 1, COLUMNS))
    width, height = round(COLUMNS * COLUMN_WIDTH) + 2 * MARGIN, (len(rows) - 1) * ROW_HEIGHT + 2 * MARGIN
    texts = "".join(
        f'<text x="{MARGIN}" y="{MARGIN + FONT_SIZE + index * ROW_HEIGHT}" xml:space="preserve">{row}</text>\n'
        for index, row in enumerate(rows)
        if row
    )
    return (
        '<!-- Generated by "make picture". Do not edit this file. -->\n'
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">\n'
        '<rect width="100%" height="100%" rx="8" fill="#161b22"/>\n'
        f'<g font-family="Menlo, Consolas, DejaVu Sans Mono, monospace" font-size="{FONT_SIZE}" fill="#e6edf3">\n'
        f"{texts}</g>\n</svg>\n"
    )


def main() -> int:
    if reason := machine.reason_against():
        print(f"this machine cannot run test hosts: {reason}", file=sys.stderr)
        return 2
    with tempfile.TemporaryDirectory(prefix="bundlegen-picture-") as directory, Session() as session:
        transcripts = record_transcripts(Path(directory), session)
    PICTURE.write_text(render_picture(transcripts), encoding="utf-8")
    print(f"Wrote {PICTURE.relative_to(ROOT)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
