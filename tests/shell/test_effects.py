"""Run-time check, with strace, that only commands started from effects/ or scratch/ write anything.

The shell itself writes only through redirections, which tests/lint/test_effects.py checks.
"""

import re
from functools import cache

import pytest

from bundlegen.bundle import install_script
from tests.support.prerequisites import require_command
from tests.support.shell import payload
from tests.support.shell.operation_scenarios import OPERATION_SCENARIOS

MUTATING_SYSCALLS = (
    "rename,renameat,renameat2,unlink,unlinkat,mkdir,mkdirat,rmdir,symlink,symlinkat,link,linkat,chmod,fchmod,fchmodat,"
    "chown,fchown,fchownat,lchown,truncate,ftruncate,mount,umount2,kill,utimensat,setxattr,openat,open"
)
TRACE = "/var/stub/trace"
# kubelet and etcd outlive the installer and would keep strace running, so this wrapper terminates it.
ENDED = '"$@" > /var/stub/out 2> /var/stub/err; echo $? > /var/stub/rc; kill -TERM "$PPID"'
EFFECT_MARKER = "BUNDLEGEN_EFFECT"
SCRIPTS = payload.fast_install_script(), install_script.build_image_script().decode()


@cache
def mark_effect_functions(text):
    """Return the script with every function from effects/ and scratch/ exporting a marker to its child processes."""
    for part, source in install_script.load_script_parts().items():
        if part.startswith(("effects/", "scratch/")):
            for name in re.findall(r"^(\w+)\(\) \{$", source, re.MULTILINE):
                text = text.replace(f"\n{name}() {{\n", f"\n{name}() {{\n  local -x {EFFECT_MARKER}={name}\n")
    assert text.count(EFFECT_MARKER) > 5
    return text


def calls_in(trace: str) -> list[tuple[str, str]]:
    """Return the PID and system call of each line, joining calls that strace split across two lines."""
    calls, unfinished = [], {}
    for line in trace.splitlines():
        process, _, call = line.partition(" ")
        call = call.strip()
        if call.endswith("<unfinished ...>"):
            unfinished[process] = call.removesuffix("<unfinished ...>")
        elif resumed := re.match(r"<\.\.\. \w+ resumed>(.*)", call):
            calls.append((process, unfinished.pop(process, "") + resumed[1]))
        else:
            calls.append((process, call))
    return calls


def find_unmarked_changes(trace):
    """Yield successful mutating system calls of commands that lack the marker. Stub commands are exempt."""
    programs, parents = {}, {}
    for process, call in calls_in(trace):
        if fork_match := re.match(r"(?:clone3?|v?fork)\(.*\)\s+= (\d+)$", call):
            parents[fork_match[1]] = process
        elif exec_match := re.match(r'execve\("([^"]*)".*\)\s+= 0$', call):
            programs[process] = (
                "allowed" if EFFECT_MARKER in call or exec_match[1].startswith("/usr/local/") else exec_match[1]
            )
        elif re.search(r"= -1 \w+", call) or (
            call.startswith("open") and not re.search("O_WRONLY|O_RDWR|O_CREAT", call)
        ):
            continue
        elif call.startswith("kill(") and programs.get(process) == "/usr/bin/timeout":
            # On a busy machine, timeout ends its own child, which changes nothing on the host.
            continue
        elif not re.search(r'"/(dev|proc)/|^f?truncate\(1,', call):
            ancestor = process
            while ancestor not in programs and ancestor in parents:
                ancestor = parents[ancestor]
            # Skip the installer's own shell and its subshells. The lint test covers their redirections.
            if programs.get(ancestor, "allowed") != "allowed" and "bash" not in programs[ancestor]:
                yield f"{programs[ancestor]}: {call}"


@pytest.mark.long("tests/lint/test_effects.py checks the same rule statically")
@pytest.mark.parametrize("name", OPERATION_SCENARIOS)
def test_only_effect_functions_change_host(host, monkeypatch, name):
    require_command("strace")
    monkeypatch.setattr(payload, "fast_install_script", lambda: mark_effect_functions(SCRIPTS[0]))
    monkeypatch.setattr(payload, "build_image_script", lambda: mark_effect_functions(SCRIPTS[1]).encode())
    prepare, args, _ = OPERATION_SCENARIOS[name]
    directory = host.unpack(prepare(host))
    host.execute(
        "/usr/bin/strace", "-f", "-I", "1", "-qq", "-v", "-s", "200", "-o", TRACE, "-e", "signal=none",
        "-e", f"trace=clone,clone3,fork,vfork,execve,{MUTATING_SYSCALLS}",
        "/bin/bash", "-c", ENDED, "_", "/bin/bash", "-p", f"{directory}/install.sh", *args, env=host.stub_env,
    )  # fmt: skip
    assert host.read_stub("rc") == "0\n", host.read_stub("err")
    trace = host.path(TRACE).read_text(errors="replace")
    assert list(find_unmarked_changes(trace)) == []
    assert len(list(find_unmarked_changes(trace.replace(EFFECT_MARKER, "")))) > 20
