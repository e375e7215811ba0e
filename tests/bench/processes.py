"""Counting the installer's processes with strace, excluding those of stubs, and measuring its CPU time."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass

from tests.support.shell.payload import Payload
from tests.support.shell.sandbox import Sandbox

TRACE = "/var/stub/trace"
# kubelet and etcd outlive the installer and would keep strace running, so this wrapper terminates it.
ENDED = '"$@" > /var/stub/out 2> /var/stub/err; echo $? > /var/stub/rc; kill -TERM "$PPID"'
STUB_DIR = "/usr/local/sbin/"
THREE_MEMBERS = {"infra0": "10.0.0.6", "infra1": "10.0.0.7", "infra2": "10.0.0.8"}


@dataclass(frozen=True)
class Run:
    """The result of a traced run, with the number of processes it started and the commands they executed."""

    returncode: int
    stdout: str
    stderr: str
    processes: int
    programs: Counter[str]


def traced(host: Sandbox, directory: str, *arguments: str) -> Run:
    """Run the installer in ``directory`` under strace."""
    host.path(TRACE).unlink(missing_ok=True)
    host.execute(
        "/usr/bin/strace", "-f", "-I", "1", "-qq", "-s", "60", "-o", TRACE, "-e", "signal=none",
        "-e", "trace=clone,clone3,fork,vfork,execve",
        "/bin/bash", "-c", ENDED, "_", "/bin/bash", "-p", f"{directory}/install.sh", *arguments, env=host.stub_env,
    )  # fmt: skip
    processes, programs = count_processes(host.path(TRACE).read_text(errors="replace"))
    return Run(int(host.read_stub("rc")), host.read_stub("out"), host.read_stub("err"), processes, programs)


def seconds(host: Sandbox, directory: str, *arguments: str) -> float:
    """Run the installer and return its CPU time. This includes its children, but not kubelet and etcd."""
    argv = ("/bin/bash", "-p", f"{directory}/install.sh", *arguments)
    timing = 'TIMEFORMAT="%U %S"; time "$@" > /dev/null 2>&1'
    result = host.execute("/bin/bash", "-c", timing, "_", *argv, env=host.stub_env)
    assert result.returncode == 0, result.stderr
    return sum(map(float, result.stderr.split()))


def everything(host: Sandbox) -> Payload:
    """Return a payload that uses every feature, and prepare ``host`` as the first of three members."""
    # Use the real sleep, so that the installer polls as often as on a real host.
    host.path("/var/stub/bin/sleep").unlink()
    payload = Payload(mode="kubeadm", members=THREE_MEMBERS)
    payload.add_image("images/pause.tar", "registry.k8s.io/pause:3.10")
    host.set_stub("etcd-mode", "waiting")
    host.set_stub("images", "registry.k8s.io/etcd:3.5.15-0\n")
    return payload


def count_processes(trace: str) -> tuple[int, Counter[str]]:
    """Return the number of processes in a trace and their commands, excluding the children of stubs."""
    parents: dict[str, str] = {}
    programs: dict[str, list[str]] = {}
    for process, call in calls_in(trace):
        if fork := re.match(r"(?:clone3?|v?fork)\((.*)\)\s+= (\d+)$", call):
            if "CLONE_THREAD" not in fork[1]:
                parents[fork[2]] = process
        elif run := re.match(r'execve\("([^"]*)".*\)\s+= 0$', call):
            executed = programs.setdefault(process, [])
            # A command that a stub executes still counts as the stub.
            if not any(path.startswith(STUB_DIR) for path in executed):
                executed.append(run[1])
    # The first child is the installer itself, started by the wrapper.
    ours = [process for process in parents if not _is_stub_descendant(process, parents, programs)][1:]
    return len(ours), Counter(path.rpartition("/")[2] for process in ours for path in programs.get(process, ()))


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


def _is_stub_descendant(process: str, parents: dict[str, str], programs: dict[str, list[str]]) -> bool:
    parent = parents.get(process)
    while parent:
        if any(path.startswith(STUB_DIR) for path in programs.get(parent, ())):
            return True
        parent = parents.get(parent)
    return False
