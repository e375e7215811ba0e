"""What a run changes comes from effects/ alone: seen by strace, for programs that the rest of the script starts.

What the shell itself writes, it writes by a redirection, and tests/lint/test_effects.py finds each of those.
"""

import re
from functools import cache

import pytest

from bundlegen.bundle import install_script
from tests.bench.processes import ENDED, TRACE, calls_in
from tests.support.prerequisites import require_command
from tests.support.shell import payload
from tests.support.shell.operation_scenarios import OPERATION_SCENARIOS

CHANGES = (
    "rename,renameat,renameat2,unlink,unlinkat,mkdir,mkdirat,rmdir,symlink,symlinkat,link,linkat,chmod,fchmod,fchmodat,"
    "chown,fchown,fchownat,lchown,truncate,ftruncate,mount,umount2,kill,utimensat,setxattr,openat,open"
)
MARK = "BUNDLEGEN_EFFECT"
SCRIPTS = payload.fast_install_script(), install_script.build_image_script().decode()


@cache
def marked(text):
    """install.sh or image.sh, whose functions in effects/ say to each program that it was started by one of them."""
    for part, source in install_script.load_script_parts().items():
        if part.startswith("effects/"):
            for name in re.findall(r"^(\w+)\(\) \{$", source, re.MULTILINE):
                text = text.replace(f"\n{name}() {{\n", f"\n{name}() {{\n  local -x {MARK}={name}\n")
    assert text.count(MARK) > 5
    return text


def strangers(trace):
    """Changes that succeeded, of programs that no effect has started; not those of stand-ins for other programs."""
    started, parents = {}, {}
    for process, call in calls_in(trace):
        if made := re.match(r"(?:clone3?|v?fork)\(.*\)\s+= (\d+)$", call):
            parents[made[1]] = process
        elif run := re.match(r'execve\("([^"]*)".*\)\s+= 0$', call):
            started[process] = "ours" if MARK in call or run[1].startswith("/usr/local/") else run[1]
        elif re.search(r"= -1 \w+", call) or (
            call.startswith("open") and not re.search("O_WRONLY|O_RDWR|O_CREAT", call)
        ):
            continue
        elif not re.search(r'"/(dev|proc)/|^f?truncate\(1,', call):
            first = process
            while first not in started and first in parents:
                first = parents[first]
            # the shell that runs the script, and its subshells, have started nothing themselves
            if started.get(first, "ours") != "ours" and "bash" not in started[first]:
                yield f"{started[first]}: {call}"


@pytest.mark.long("tests/lint/test_effects.py finds the same in the text")
@pytest.mark.parametrize("name", OPERATION_SCENARIOS)
def test_nothing_else_changes_the_host(host, monkeypatch, name):
    require_command("strace")
    monkeypatch.setattr(payload, "fast_install_script", lambda: marked(SCRIPTS[0]))
    monkeypatch.setattr(payload, "build_image_script", lambda: marked(SCRIPTS[1]).encode())
    begin, words, _ = OPERATION_SCENARIOS[name]
    folder = host.unpack(begin(host))
    host.execute(
        "/usr/bin/strace", "-f", "-I", "1", "-qq", "-v", "-s", "200", "-o", TRACE, "-e", "signal=none",
        "-e", f"trace=clone,clone3,fork,vfork,execve,{CHANGES}",
        "/bin/bash", "-c", ENDED, "_", "/bin/bash", "-p", f"{folder}/install.sh", *words, env=host.stub_env,
    )  # fmt: skip
    assert host.read_stub("rc") == "0\n", host.read_stub("err")
    trace = host.path(TRACE).read_text(errors="replace")
    assert list(strangers(trace)) == []
    assert len(list(strangers(trace.replace(MARK, "")))) > 20
