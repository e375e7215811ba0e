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
WITH_APPLY = "has_apply_command() { :; }; BUNDLE_FILE='/media/my drive/db1.run'"


def run_as_user(code, *args, installer=build_install_script):
    return run_with_functions(installer(), f"SUDO='sudo '; CONF[HOST]=db1; {code}", *args)


@pytest.mark.parametrize("installer", [build_install_script, build_control_plane_script])
def test_quoted_text_is_printed_as_it_was_logged(installer):
    lines = [
        "failed to create kubelet: mkdir /var/lib/kubelet/pods: read-only file system",
        "  mount /dev/sdb failed; see `journalctl -k`",
        "the job has printed: sh db1.run -- stop",
    ]
    code = f'{FROM_DRIVE} WRITES_BACK=yes; for line; do write_hint "" "${{line}}"; log_info "${{line}}"; done'
    assert run_as_user(code, *lines, installer=installer) == [line for line in lines for _ in range(2)]


def test_command_line_for_root_keeps_its_quoting():
    command = """printf '%s\\n' "a b" 'it'"'"'s' > /etc/file"""
    [hint] = run_as_user('print_as_root "$1"', command)
    assert shlex.split(hint) == ["sudo", "bash", "-c", command]
    assert run_as_user('SUDO=""; print_as_root "$1"', command) == [command]


@pytest.mark.parametrize(
    ("code", "words"),
    [
        ("print_bundle_command plan", ["sh", "/media/my drive/renamed.run", "--", "plan"]),
        ("WRITES_BACK=yes; print_bundle_command plan", ["sh", "/media/my drive/renamed.run", "--", "plan"]),
        ("WRITES_BACK=yes; print_bundle_command", ["sh", "/media/my drive/renamed.run", "--", "--write-back"]),
        (
            f"WRITES_BACK=yes RUN={APPLY}; print_bundle_command_of db2 stop",
            [APPLY, "/media/my drive/db2.run", "--", "stop", "--write-back"],
        ),
        (
            f"{WITH_APPLY}; BUNDLEGEN_DIRECTORY=; print_bundle_command rollback",
            [APPLY, "/media/my drive", "rollback"],
        ),
        (f"{WITH_APPLY}; has_required_signer() {{ :; }}; print_bundle_command", [APPLY, "/media/my drive"]),
        (f"{WITH_APPLY}; print_bundle_command", ["sh", "/media/my drive/db1.run"]),
    ],
)
def test_bundle_is_named_by_its_path_and_keeps_writing_back(code, words):
    [line] = run_as_user(f"{FROM_DRIVE}; {code}")
    assert shlex.split(line) == ["sudo", *words]


def test_every_command_for_root_in_a_message_is_marked():
    scripts = (
        read_template(name) for name in list_templates() if name.startswith(("install/", "shared/", "control-plane/"))
    )
    # A command follows "run:", or else its first argument is an option, a path or a number.
    command = r"(?:\b[Rr]un: |(?:[a-z]: |printf '  )(?=\S+ [-/0-9]|systemctl |/usr/local/|\$\{CONF\[HEALTH))"
    command += r"((?:[a-z/]|\$\{CONF\[HEALTH)\S+ \S+ ?\S*)"
    commands = {match for script in scripts for match in re.findall(command, re.sub(r"(?m)^ *#.*", "", script))}
    # These run on the workstation, with the user's own kubeconfig, or where the script cannot know the user.
    unmarked = ("bundlegen ", "ssh-keygen ", "kubectl ", "sudo ", "systemctl start bundlegen-firstboot")
    assert any(text.startswith("bundlegen ") for text in commands)
    assert [text for text in commands if not text.startswith(unmarked)] == []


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
