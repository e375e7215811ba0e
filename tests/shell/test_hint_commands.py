"""The commands in hints, as they are completed for the user who reads them, and the colors of messages."""

import os
import pty
import re
import shlex
import subprocess

import pytest

from bundlegen.bundle.install_script import CALL, build_control_plane_script, build_install_script
from bundlegen.system.resources import list_templates, read_template
from tests.support.shell.functions import run_with_functions

APPLY = "/usr/local/sbin/bundlegen-apply"
FROM_DRIVE = "HINTED_BUNDLE_DIR='/media/my drive' HINTED_OWN_NAME=db1.run BUNDLE_FILE='/media/my drive/renamed.run'"


def write_hints(settings, *hints, installer=build_install_script):
    return run_with_functions(installer(), f'{settings}\nfor hint in "$@"; do write_hint "" "${{hint}}"; done', *hints)


@pytest.mark.parametrize("installer", [build_install_script, build_control_plane_script])
def test_command_of_root_gets_sudo(installer):
    expected = {
        "To start it, run: systemctl start kubelet": "To start it, run: sudo systemctl start kubelet",
        f"Stop it: {APPLY} db1.run -- stop": f"Stop it: sudo {APPLY} db1.run -- stop",
        "Import it with `ctr images import FILE`; or not.": "Import it with `sudo ctr images import FILE`; or not.",
        "Check it: systemctl cat a. Then run: swapoff -a": "Check it: sudo systemctl cat a. Then run: sudo swapoff -a",
        "Set it: echo a=1 >> /etc/a && sysctl -w a=1": "Set it: sudo bash -c 'echo a=1 >> /etc/a && sysctl -w a=1'",
        "Run: chown root: /a; chmod 0700 /a": "Run: sudo bash -c 'chown root: /a; chmod 0700 /a'",
        "Delete them: rm /etc/ssh/ssh_host_*": "Delete them: sudo bash -c 'rm /etc/ssh/ssh_host_*'",
        "Steps:\n  mv -T /a /b": "Steps:\n  sudo mv -T /a /b",
    }
    unchanged = [
        "On the workstation, run: bundlegen build cluster.yaml",
        "Then run: sudo sh db1.run",
        "Do not run kubeadm upgrade yet.",
        "kubeadm chooses the image.",
        "+  command: sh -c true",
    ]
    hints = [*expected, *unchanged]
    assert write_hints("HINTS_NEED_SUDO=yes", *hints, installer=installer) == "\n".join(
        [*expected.values(), *unchanged]
    ).split("\n")
    assert write_hints("", *hints, installer=installer) == "\n".join(hints).split("\n")


def test_compound_command_keeps_its_quoting():
    command = """printf '%s\\n' "a b" 'it'"'"'s' | cat"""
    [hint] = write_hints("HINTS_NEED_SUDO=yes", f"Run: {command}")
    assert shlex.split(hint) == ["Run:", "sudo", "bash", "-c", command]


@pytest.mark.parametrize(
    ("hint", "option", "words"),
    [
        ("sh db1.run -- plan", "no", ["sh", "/media/my drive/renamed.run", "--", "plan"]),
        ("sh db1.run -- plan", "yes", ["sh", "/media/my drive/renamed.run", "--", "plan"]),
        ("sh db1.run", "yes", ["sh", "/media/my drive/renamed.run", "--", "--write-back"]),
        (f"{APPLY} db2.run -- stop", "yes", [APPLY, "/media/my drive/db2.run", "--", "stop", "--write-back"]),
        ("sh /mnt/usb/a/db1.run -- rollback", "no", ["sh", "/mnt/usb/a/db1.run", "--", "rollback"]),
    ],
)
def test_bundle_is_named_by_its_path_and_keeps_writing_back(hint, option, words):
    [line] = write_hints(f"{FROM_DRIVE} WRITES_BACK={option}", f"Run: {hint}")
    assert shlex.split(line) == ["Run:", *words]


def test_every_program_that_a_hint_tells_root_to_run_is_known():
    scripts = (
        read_template(name) for name in list_templates() if name.startswith(("install/", "shared/", "control-plane/"))
    )
    # A command follows "run:", or else its first argument is an option, a path or a number.
    command = r"(?:\b[Rr]un: |(?:[a-z]: |printf '  )(?=\S+ [-/0-9]))([a-z][a-z-]+) (\S+)"
    commands = {match for script in scripts for match in re.findall(command, re.sub(r"(?m)^ *#.*", "", script))}
    # These run on the workstation, or with the user's own kubeconfig.
    unprivileged = {"bundlegen", "ssh-keygen", "kubectl"}
    hints = [f"Run: {program} {argument} x" for program, argument in sorted(commands) if program not in unprivileged]
    assert len(hints) > 10
    assert [line for line in write_hints("HINTS_NEED_SUDO=yes", *hints) if "sudo" not in line] == []


@pytest.mark.parametrize(
    ("variables", "has_color"),
    [({"TERM": "xterm"}, True), ({"TERM": "xterm", "NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False)],
)
def test_errors_and_warnings_have_color_only_on_a_terminal_that_wants_it(tmp_path, variables, has_color):
    body = "clean_environment; warn 1; log_error 2; record_verdict swap failed 3; print_verdicts >&2; warn 4 2>&1"
    (tmp_path / "script").write_text(build_install_script().decode().removesuffix(CALL) + body)
    controller, terminal = pty.openpty()
    env = {"PATH": os.environ["PATH"], **variables}
    result = subprocess.run(["bash", tmp_path / "script"], env=env, stdout=subprocess.PIPE, stderr=terminal, check=True)
    os.close(terminal)
    screen = os.read(controller, 4096).decode()
    os.close(controller)
    colored = re.findall(r"\x1b\[[0-9;]+m(\w+):?\x1b\[0m", screen)
    assert colored == (["warning", "error", "failed"] if has_color else [])
    assert result.stdout == b"warning: 4\n"
