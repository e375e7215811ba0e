"""What changes a host or a cluster is in templates/install/effects/, and nowhere else in the installer.

Everywhere else, each program that is called is one that only reads with these words, nothing is written but to a
terminal, and etcd is only asked. shfmt reads the shell, so nothing is guessed from its text.
"""

from __future__ import annotations

import re
import shutil

import pytest

from bundlegen.bundle import install_script
from tests.lint.syntax import Call, builtins, functions, parsed, programs

ANYTHING, NOTHING = r"(?s).*", "(?!)"
READERS = {
    **dict.fromkeys(("cat", "df", "diff", "grep", "od", "readlink", "sha1sum", "sha256sum", "sleep"), ANYTHING),
    **dict.fromkeys(("ss", "stat", "tail", "uname"), ANYTHING),
    "awk": r"(?s)(?!.*(system|print[^;}]*>|\| *\")).*",
    "date": r"-d .*",
    "ip": r"-oneline (address show|route get) .*",
    "kill": r"\$",
    "openssl": r"(?!.* -out\b)(s_client|x509|pkey|verify|version|enc -d)\b.*",
    "sed": r"-[nE]+ s/.*",
    "sort": r"(-u)?",
    "source": r"\$/image\.sh",
}
"""REQUIRED_TOOLS, which every host must have, and what bash has itself: the words with which they change nothing. ``$`` stands
for what is only known when it runs."""

OPTIONAL_PROGRAMS = {
    **dict.fromkeys(("base64", "blkid", "findmnt", "getent", "head", "tr"), ANYTHING),
    **dict.fromkeys(("restorecon", "setfiles", "sh", "umount", "xargs"), NOTHING),
    "/bin/bash": r"-p -c exec 3<> \"/dev/tcp/.*",
    "containerd": "--version",
    "crictl": r".* (images|version)\b.*",
    "crio": "config",
    "ctr": r".* (k8s\.io \$|version)",  # for the first see READING_CTR
    "dd": r"(?!.*\bof=).*",
    "find": r"(?!.*-(delete|exec|ok|fprint|fls)).*",
    "gzip": "-dc",
    "journalctl": r"(?!.*--(vacuum|rotate|flush)).*",
    "kubeadm": r"(config (validate|images list)|version) .*",
    "podman": r"(image (inspect|exists)|images) .*",
    "systemctl": r"(show|is-active|--version)\b.*|is-\$ kubelet\.service",
    "systemd-analyze": "calendar .*",
    "tar": r"(-xOf|-tvf) -",
}
"""The same for all other programs: they are started where they are there, or with a bundle that needs them."""

WRAPPERS = {
    "exec": 1,
    "timeout": 2,
    "xargs": 2,
    "capture_first_line": 2,
    "print_output_of": 1,
    "retry": 3,
    "write_private_file": 2,
    "write_snapshot": 2,
}
"""What runs the command that is named behind so many words."""

READING_CTR = {("images", "list"), ("content", "get")}
OPEN_TO_QUESTIONS = {
    "/health",
    "/version",
    "/v3/cluster/member/list",
    "/v3/maintenance/alarm",
    "/v3/maintenance/hashkv",
    "/v3/maintenance/snapshot",
    "/v3/maintenance/status",
}
NAMED_WHILE_IT_RUNS = {
    "count_other_members_where", "do_hygiene", "run_task_steps", "capture_first_line", "main", "on_exit",
    "retry", "run_checks", "dump_runtime_config", "take_snapshot", "print_output_of",
}  # fmt: skip
"""Functions that call what a variable names: functions of this script, and the runtime's program for its settings."""

SCRIPT = "\n".join(install_script.load_script_parts().values())
FUNCTIONS = functions(SCRIPT)
NOT_HARMLESS = {"eval", "exec", "kill", "source", "."}
MAY_WRITE_TO = re.compile(r"\d|-|/dev/null|/dev/tty")


def unwrapped(call: Call) -> Call:
    """The command that it runs in the end."""
    words = call.words
    while words and words[0] in WRAPPERS:
        words = words[WRAPPERS[words[0]] :]
    return call._replace(words=words)


def changes(call: Call) -> bool:
    """Whether this may change anything, as far as its text says."""
    words = unwrapped(call).words
    if words[:1] == (">",):
        return not MAY_WRITE_TO.fullmatch(words[1])
    if not words:
        return False  # exec with nothing but redirections
    name, rest = words[0], " ".join(words[1:])
    if any(word.startswith("/") and "/v3/" in word and word not in OPEN_TO_QUESTIONS for word in words):
        return True
    if "/v3/maintenance/alarm" in words:
        return '{"action":"GET"}' not in words
    if name == "kube_ctr":
        return words[1:3] not in READING_CTR
    if "$" in name:
        return call.function not in NAMED_WHILE_IT_RUNS and rest != "--version"
    if name in FUNCTIONS or name in builtins() - NOT_HARMLESS:
        return False
    return not re.fullmatch((READERS | OPTIONAL_PROGRAMS).get(name, NOTHING), rest)


def started(calls: list[Call], text: str) -> set[str]:
    """The programs beside REQUIRED_TOOLS, also those that another one runs."""
    return programs([*calls, *map(unwrapped, calls)], text)


@pytest.fixture(scope="module")
def calls() -> list[Call]:
    if shutil.which("shfmt") is None:
        pytest.skip("shfmt is not installed")
    return [call for part, text in install_script.load_script_parts().items() for call in parsed(text, part)]


def test_nothing_else_changes_anything(calls: list[Call]) -> None:
    assert len(calls) > 3000
    assert [call for call in calls if not call.part.startswith("effects/") and changes(call)] == []


def test_every_function_that_is_called_is_there(calls: list[Call]) -> None:
    """In a condition, one that is not there is merely a `no`."""
    script = install_script.build_control_plane_script().decode()
    assert started(calls, SCRIPT) | started(parsed(script), script) == set(OPTIONAL_PROGRAMS)


def test_what_changes_anything_is_short_enough_to_be_read(calls: list[Call]) -> None:
    """Closely, by whoever approves the script."""
    assert {call.part for call in calls if changes(call)} >= {
        "effects/files.sh",
        "effects/units.sh",
        "effects/golden.sh",
    }
    parts = [
        part for part in install_script.load_script_parts() if part.startswith("effects/") and "golden" not in part
    ]
    assert sum(install_script.load_script_parts()[part].count("\n") for part in parts) <= 800


@pytest.mark.parametrize(
    "line",
    [
        'rm -f -- "${file}"', 'systemctl restart kubelet.service', 'echo x > "${file}"', 'cat a >> b', 'kill -9 1',
        'timeout 3 mv a b', 'openssl enc -d -out x', '"${program}" x', 'eval "${text}"', 'kube_ctr images tag a b',
        'client_post /v3/cluster/member/remove "{}"', 'client_post /v3/maintenance/alarm "{}"', "sed -i s/a/b/ file",
    ],
)  # fmt: skip
def test_it_is_found(line: str) -> None:
    assert any(map(changes, parsed(f"f() {{\n  {line}\n}}\n")))
