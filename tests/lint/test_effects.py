"""Lint that only the effects/ of each installer changes the host or the cluster.

scratch/ may write to memory and run temporary containers. Elsewhere, commands may be called only with read-only
arguments, output may go only to a terminal, a file descriptor or /dev/null, and only etcd's read-only endpoints
may be requested.
"""

from __future__ import annotations

import re
import shutil

import pytest

from bundlegen.bundle import install_script
from tests.lint.syntax import Call, list_builtins, list_functions, list_optional_commands, parse_calls

WRITING_LAYERS = ("effects/", "scratch/")
ANYTHING, NOTHING = r"(?s).*", "(?!)"
REQUIRED_COMMANDS = {
    **dict.fromkeys(("cat", "df", "diff", "grep", "od", "readlink", "sha1sum", "sha256sum", "sleep"), ANYTHING),
    **dict.fromkeys(("ss", "stat", "tail", "uname"), ANYTHING),
    "awk": r"(?s)(?!.*(system *\(|print[^;}]*>|\| *\")).*",
    "date": r"-d .*",
    "ip": r"-oneline (address show|route get) .*",
    "kill": r"\$",
    "openssl": r"(?!.* -out\b)(s_client|req -new -x509|x509|pkey|verify|version|enc -d|dgst -sha256)\b.*",
    "sed": NOTHING,  # See is_read_only_sed.
    "sort": r"(-u|-rn|-V)?",
    "source": r"\$/image\.sh",
}
"""The read-only arguments of REQUIRED_TOOLS and builtins. ``$`` stands for an expansion."""

OPTIONAL_COMMANDS = {
    **dict.fromkeys(("base64", "blkid", "findmnt", "getent", "head", "tr"), ANYTHING),
    **dict.fromkeys(("groupadd", "nsenter", "restorecon", "setfiles", "sh", "umount", "useradd", "xargs"), NOTHING),
    **dict.fromkeys(("setsid", "tee"), NOTHING),
    "/bin/bash": r"-p -c exec 3<> \"/dev/tcp/.*",
    "containerd": "--version",
    "crictl": r".* (images|version)\b.*",
    "crio": r"--version|--config= --config-dir= status --socket \$ info",
    "ctr": r".* (k8s\.io \$|version)",  # See READ_ONLY_CTR_COMMANDS.
    "dd": r"(?!.*\bof=).*",
    "find": r"(?!.*-(delete|exec|ok|fprint|fls)).*",
    "firewall-cmd": r"--get-(active-zones|default-zone)|--zone=\$ --list-all",
    "gzip": "-dc",
    "journalctl": r"(?!.*--(vacuum|rotate|flush)).*",
    "kubeadm": r"(config (validate|images list)|version) .*",
    "kubectl": "patch --local .*",
    "podman": r"\$ \$",  # See READ_ONLY_PODMAN_COMMAND.
    "ssh-keygen": "-Y check-novalidate .*",
    "systemctl": r"(show|is-active|is-enabled|is-system-running|--version)\b.*|is-\$ kubelet\.service",
    "systemd-analyze": "calendar .*",
    "systemd-notify": NOTHING,
    "systemd-run": NOTHING,
    "tar": r"(-xOi?f|-t[iv]f) -( \./.*)?",
    "stdbuf": "-oL ss -E .*",
    "ufw": "status verbose",
}
"""The read-only arguments of commands that only some hosts have or only some bundles need."""

WRAPPERS = {
    "exec": 1,
    "timeout": 2,
    "xargs": 2,
    "capture_first_line": 2,
    "print_json_boolean": 1,
    "print_output_of": 1,
    "read_tool_version": 2,
    "retry": 3,
    "run_detached": 2,
    "run_with_time_limit": 2,
    "wait_for_kubelet_action": 3,
    "write_private_file": 2,
    "write_snapshot": 2,
}
"""Commands that run another command, with the number of words that precede it."""

READ_ONLY_CTR_COMMANDS = {("plugins", "list"), ("images", "list"), ("content", "get")}
READ_ONLY_PODMAN_COMMAND = r"\$ (image inspect|images) .*"
READ_ONLY_ETCD_PATHS = {
    "/health",
    "/version",
    "/v3/auth/role/list",
    "/v3/cluster/member/list",
    "/v3/kv/range",
    "/v3/maintenance/alarm",
    "/v3/maintenance/hashkv",
    "/v3/maintenance/snapshot",
    "/v3/maintenance/status",
}
DYNAMIC_CALLERS = {
    "count_other_members_where", "do_hygiene", "link_files", "run_task_steps", "capture_first_line", "main", "on_exit",
    "retry", "run_checks", "run_host_health_checks", "dump_runtime_config", "print_output_of",
    "print_json_boolean", "read_tool_version", "run_with_time_limit", "run_with_any_etcd_image", "dump_crio_config",
    "start_snapshot_job", "ask_gate_question", "passes", "try_kubelet_action", "report_unfinished_work",
}  # fmt: skip
"""Functions that may call a command named by a variable: an installer function or the runtime's binary."""

SCRIPT = "\n".join(install_script.load_script_parts().values())
CONTROL_PLANE_SCRIPT = "\n".join(install_script.load_control_plane_parts().values())
FUNCTIONS = list_functions(SCRIPT) | list_functions(CONTROL_PLANE_SCRIPT)
UNSAFE_BUILTINS = {"eval", "exec", "kill", "source", "."}
HARMLESS_OUTPUT = re.compile(r"\d|-|/dev/null|/dev/tty")


def unwrap(call: Call) -> Call:
    """Return the call without its wrappers."""
    words = call.words
    while words and words[0] in WRAPPERS:
        words = words[WRAPPERS[words[0]] :]
    return call._replace(words=words)


def is_read_only_sed(arguments: tuple[str, ...]) -> bool:
    """Return whether sed only substitutes or deletes text on its way to standard output.

    GNU sed accepts options such as ``-i`` after the script, so every file operand must follow ``--``.
    """
    if len(arguments) < 2:
        return False
    options, script, *operands = arguments
    field = r"(?:[^/\\]|\\.)*"
    command = rf"s/{field}/{field}/[gp]*|/{field}/(?:,\$|!)?d"
    is_filter = re.fullmatch(rf"(?:{command})(?:; (?:{command}))*", script)
    return bool(re.fullmatch("-[nE]+", options) and is_filter) and operands[:1] in ([], ["--"])


def may_change_state(call: Call) -> bool:
    words = unwrap(call).words
    if words[:1] == (">",):
        return not HARMLESS_OUTPUT.fullmatch(words[1])
    if not words:
        return False  # This is an exec with only redirections.
    name, arguments = words[0], " ".join(words[1:])
    if any(word.startswith("/") and "/v3/" in word and word not in READ_ONLY_ETCD_PATHS for word in words):
        return True
    if "/v3/maintenance/alarm" in words:
        return '{"action":"GET"}' not in words
    if name == "sed":
        return not is_read_only_sed(words[1:])
    if name == "kube_ctr":
        return words[1:3] not in READ_ONLY_CTR_COMMANDS
    if name == "run_podman":
        return not re.fullmatch(READ_ONLY_PODMAN_COMMAND, arguments)
    if "$" in name:
        return call.function not in DYNAMIC_CALLERS and arguments != "--version"
    if name in FUNCTIONS or name in list_builtins() - UNSAFE_BUILTINS:
        return False
    return not re.fullmatch((REQUIRED_COMMANDS | OPTIONAL_COMMANDS).get(name, NOTHING), arguments)


def list_external_commands(calls: list[Call], text: str) -> set[str]:
    """Return the commands outside REQUIRED_TOOLS, including those that a wrapper runs."""
    return list_optional_commands([*calls, *map(unwrap, calls)], text)


@pytest.fixture(scope="module")
def calls() -> list[Call]:
    if shutil.which("shfmt") is None:
        pytest.skip("shfmt is not installed")
    return [call for part, text in install_script.load_script_parts().items() for call in parse_calls(text, part)]


@pytest.fixture(scope="module")
def control_plane_calls(calls: list[Call]) -> list[Call]:
    own_parts = install_script.read_shell_files("control-plane")
    shared_parts = install_script.read_shell_files("shared")
    shared_calls = [call for call in calls if call.part in shared_parts]
    return shared_calls + [call for part, text in own_parts.items() for call in parse_calls(text, part)]


def test_code_outside_effects_is_read_only(calls: list[Call], control_plane_calls: list[Call]) -> None:
    assert min(len(calls), len(control_plane_calls)) > 3000
    reading_calls = {call for call in (*calls, *control_plane_calls) if not call.part.startswith(WRITING_LAYERS)}
    assert sorted(filter(may_change_state, reading_calls)) == []


def test_every_called_command_is_defined_or_listed(calls: list[Call], control_plane_calls: list[Call]) -> None:
    """Inside a condition, bash treats an undefined function as false instead of failing."""
    external_commands = list_external_commands(calls, SCRIPT)
    external_commands |= list_external_commands(control_plane_calls, CONTROL_PLANE_SCRIPT)
    assert external_commands == set(OPTIONAL_COMMANDS)


def test_lint_detects_the_changes_in_effects(calls: list[Call]) -> None:
    assert {call.part for call in calls if may_change_state(call)} >= {
        "effects/files.sh",
        "effects/units.sh",
        "effects/golden.sh",
    }


@pytest.mark.parametrize(
    "line",
    [
        'rm -f -- "${file}"', 'systemctl restart kubelet.service', 'echo x > "${file}"', 'cat a >> b', 'kill -9 1',
        'run_detached 3 rm a',
        'timeout 3 mv a b', 'openssl enc -d -out x', '"${program}" x', 'eval "${text}"', 'kube_ctr images tag a b',
        'etcd_post_json /v3/cluster/member/remove "{}"', 'etcd_post_json /v3/maintenance/alarm "{}"',
        "sed -i s/a/b/ file", "sed -n s/a/b/ -i file", "sed -n s/a/b/ file --in-place", "sed -n 's/a/b/w out'",
        "sed -n 's/a/b/; w out'", "sed -E s/a/b/e", 'sed -n s/a/b/ "${option}" file',
    ],
)  # fmt: skip
def test_mutating_command_is_detected(line: str) -> None:
    assert any(map(may_change_state, parse_calls(f"f() {{\n  {line}\n}}\n")))
