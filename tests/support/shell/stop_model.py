"""A simulated cluster, and the search through the interleavings of runs that stop its members.

A run is the installer's own code (``tests/shell/stop_protocol.bash``). Its next request depends only on the answers so
far, so each sequence of answers is executed once, and the search itself needs no shell.

Any run can be slow at any point, because every order of the requests is tried, and because each wait for the lock lets
more time pass than a claim lasts. The protocol assumes one thing about time, and so does the simulation: a member that
is absent without a live run, as in a reboot, goes down and returns before its claim expires.
"""

from __future__ import annotations

import random
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.support.shell.decision_tables import load_installer

FAULTS = ("killed", "fails", "hangs", "cannot-ask", "full", "clock")
_HARNESS = (Path(__file__).parents[2] / "shell/stop_protocol.bash").read_text()
_MAX_REQUESTS = 200
_MAX_STATES = 3_000_000
_NOTHING_SEEN = {"seen": frozenset(), "is_list_outdated": False, "lists_seen": 0}
_REGULAR_STATUSES = ("0", "11", "13", "14", "15")


class ViolationError(AssertionError):
    """An interleaving in which the protocol breaks a promise."""


class Point:
    """A point in a run, which is reached by one sequence of answers.

    Attributes:
        history: The line that starts the run, and then the answers.
        request: What the installer asks next.
    """

    def __init__(self, history: tuple[str, ...], request: tuple[str, ...]) -> None:
        self.history, self.request = history, request


class Installer:
    """The points that the installer has reached."""

    def __init__(self, bash: subprocess.Popen[str]) -> None:
        self._bash = bash
        self._points: dict[tuple[Point | None, str], Point] = {}
        self._live: Point | None = None

    def advance(self, point: Point | None, line: str) -> Point:
        """Return the point after an answer. Without a point, ``line`` starts a run."""
        if (point, line) not in self._points:
            history = (*(point.history if point else ()), line)
            if len(history) > _MAX_REQUESTS:
                raise ViolationError("a run does not end")
            if self._live is not point:
                if self._live is not None:
                    self._exchange("")
                for earlier_line in history[:-1]:
                    self._exchange(earlier_line)
            successor = self._points[point, line] = Point(history, self._exchange(line))
            self._live = None if successor.request[0] in ("exit", "return") else successor
        return self._points[point, line]

    def _exchange(self, line: str) -> tuple[str, ...]:
        print(line, file=self._bash.stdin, flush=True)
        return tuple(self._bash.stdout.readline().split())


@contextmanager
def start_installer(patch: str = "") -> Iterator[Installer]:
    """Load the installer, with the functions in ``patch`` in place of its own."""
    with tempfile.NamedTemporaryFile("w") as script:
        script.write(f"{load_installer(False)}{_HARNESS}{patch}\nserve_runs\n")
        script.flush()
        with subprocess.Popen(["bash", script.name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as bash:
            yield Installer(bash)


class Run(NamedTuple):
    """A run on one host, and the state of that host's member.

    Attributes:
        kind: The function of the harness, without its prefix.
        stack: How far the run has come, and then each call of the lock that is in progress. It ends up empty.
        claims: This host's claims, as PURPOSE.new for the one that was added last, and otherwise PURPOSE.old.
        is_renewing: Whether the run's child is running.
        seen: The other hosts' claims in the last list that this call has read, by host, under their present names.
        is_list_outdated: Whether any of those hosts has added or renewed a claim since.
        lists_seen: How many different lists this call has read.
        is_absent: Whether the run has stopped its member.
        is_excused: Whether a member has failed, or a lost quorum has returned, since this run last asked anything.
    """

    kind: str
    stack: tuple[Point, ...]
    claims: frozenset[str] = frozenset()
    is_renewing: bool = False
    seen: frozenset[tuple[int, str]] = frozenset()
    is_list_outdated: bool = False
    lists_seen: int = 0
    is_absent: bool = False
    is_excused: bool = False


class Cluster(NamedTuple):
    """The state of the simulation. Run N is on the host of member N, and any further members have no run."""

    size: int
    runs: tuple[Run, ...]
    fault: str = ""
    victim: int = -1

    def with_run(self, host: int, **fields: object) -> Cluster:
        return self._replace(runs=(*self.runs[:host], self.runs[host]._replace(**fields), *self.runs[host + 1 :]))

    def with_excuses(self) -> Cluster:
        return self._replace(runs=tuple(run._replace(is_excused=bool(run.stack)) for run in self.runs))

    def with_member_back(self, host: int) -> Cluster:
        return (self if self.has_quorum() else self.with_excuses()).with_run(host, is_absent=False)

    def is_up(self, member: int) -> bool:
        has_failed = member == self.victim and self.fault in ("fails", "hangs")
        return not has_failed and not (member < len(self.runs) and self.runs[member].is_absent)

    def has_quorum(self) -> bool:
        return sum(map(self.is_up, range(self.size))) > self.size // 2

    def look(self, host: int, member: int) -> str:
        """Return what ``host`` finds when it asks ``member``."""
        if not self.is_up(member) or (self.fault == "cannot-ask" and host == member == self.victim):
            return "silent"
        if not self.has_quorum():
            return "leaderless"
        return "full" if self.fault == "full" else "healthy"

    def list_members(self, host: int) -> list[int]:
        """Return the members as the run on ``host`` numbers them, which makes all hosts alike."""
        return [host, *(member for member in range(self.size) if member != host)]


def _answer_claims(cluster: Cluster, host: int) -> tuple[Cluster, str]:
    """Return the role list. It has one name for each other host's purpose, which changes whenever their claims do."""
    run, members = cluster.runs[host], cluster.list_members(host)
    seen = frozenset(
        (index, claim) for index, other in enumerate(cluster.runs) for claim in other.claims if index != host
    )
    count = run.lists_seen + (bool(seen) and (run.is_list_outdated or seen != run.seen))
    if "take_cluster_lock" in run.stack[-1].history[0]:
        cluster = cluster.with_run(host, seen=seen, is_list_outdated=False, lists_seen=count)
    else:
        # No other function compares two lists, or deletes the claim of another host.
        count = 0
    time = 9000 if cluster.fault == "clock" else 1000
    names = set(run.claims)
    for index, claim in seen:
        purpose = claim.partition(".")[0] if claim.startswith("reboot") else "restart"
        names.add(f"{purpose}-{time}.{count}-m{members.index(index) + 1}")
    return cluster, " ".join(["yes", *sorted(names)])


def _rename_claims(cluster: Cluster, holder: int, added: str = "") -> Cluster:
    """Add a claim, which makes the others old. Without one, renew them, so that no name in an earlier list is left."""
    for host, run in enumerate(cluster.runs):
        if theirs := {item for item in run.seen if item[0] == holder}:
            aged = {(holder, claim.replace(".new", ".old")) for _, claim in theirs if added}
            cluster = cluster.with_run(host, seen=run.seen - theirs | aged, is_list_outdated=True)
    if added:
        claims = {added, *(claim.replace(".new", ".old") for claim in cluster.runs[holder].claims)}
        cluster = cluster.with_run(holder, claims=frozenset(claims))
    return cluster


def _delete_claim(cluster: Cluster, host: int, name: str) -> Cluster:
    holder, names = host, {name}
    if "-" in name:
        holder = cluster.list_members(host)[int(name.rpartition("-m")[2]) - 1]
        names = {claim for index, claim in cluster.runs[host].seen if index == holder}
    return cluster.with_run(holder, claims=cluster.runs[holder].claims - names)


def _judge_stop(cluster: Cluster, host: int) -> None:
    """Raise ViolationError unless the member of ``host`` may be ended now."""
    if not cluster.is_up(host) or not cluster.has_quorum():
        return
    for index, other in enumerate(cluster.runs):
        # Once `stop` has ended, its member is simply down.
        if index != host and other.is_absent and (other.kind != "stop" or other.is_renewing):
            raise ViolationError("two planned absences overlap")
    if not cluster.with_run(host, is_absent=True).has_quorum() and not cluster.runs[host].is_excused:
        raise ViolationError("a stop costs the quorum")


def _can_time_pass(cluster: Cluster) -> bool:
    for run in cluster.runs:
        is_about_to_stop = bool(run.stack) and run.stack[-1].request == ("stop",)
        if not run.is_renewing and run.claims and (run.is_absent or (run.kind == "reboot" and is_about_to_stop)):
            return False
    return True


def _answer(cluster: Cluster, host: int, request: Sequence[str]) -> tuple[Cluster, str]:
    """Return the cluster after a request, and the answer."""
    verb, members = request[0], cluster.list_members(host)
    if verb not in ("local", "connections", "keeper", "kubelet", "stop"):
        cluster = cluster.with_run(host, is_excused=False)
    if verb in ("list", "range", "add", "delete"):
        if cluster.look(host, members[int(request[1]) - 1]) not in ("healthy", "full"):
            return cluster, "no"
        if verb == "list":
            return _answer_claims(cluster, host)
        if verb == "add":
            cluster = _rename_claims(cluster, host, request[2])
        elif verb == "delete":
            cluster = _delete_claim(cluster, host, request[2])
    elif verb == "probe":
        return cluster, " ".join(cluster.look(host, member) for member in members)
    elif verb == "local":
        return cluster, str(("healthy", "leaderless", "full", "silent").index(cluster.look(host, host)))
    elif verb == "connections":
        return cluster, "no" if (cluster.fault, cluster.victim) == ("fails", host) else "yes"
    elif verb == "keeper":
        cluster = cluster.with_run(host, is_renewing=request[1] == "on")
    elif verb == "sleep":
        for index, run in enumerate(cluster.runs):
            if run.is_renewing and cluster.has_quorum():
                cluster = _rename_claims(cluster, index)
    elif verb in ("kubelet", "stop"):
        _judge_stop(cluster, host)
        cluster = cluster.with_run(host, is_absent=verb == "stop" and cluster.is_up(host), is_excused=False)
    else:
        assert verb == "start", request
        cluster = cluster.with_member_back(host)
    return cluster, "yes"


def _list_faults(cluster: Cluster, fault: str) -> Iterator[tuple[str, Cluster]]:
    victims = {"killed": len(cluster.runs), "cannot-ask": len(cluster.runs), "clock": 1}
    for victim in range(victims.get(fault, min(cluster.size, len(cluster.runs) + 1))):
        successor = cluster._replace(fault=fault, victim=victim)
        if fault == "killed":
            successor = successor.with_run(victim, stack=(), is_renewing=False, is_excused=False, **_NOTHING_SEEN)
        elif fault in ("fails", "hangs"):
            successor = successor.with_excuses()
        yield f"m{victim + 1} {fault}", successor


def list_steps(installer: Installer, cluster: Cluster, fault: str) -> list[tuple[str, Cluster]]:
    """Return everything that can happen next, each with a description and the cluster afterward.

    Nothing else is tried beside an exit, a call, a return or the start of the renewals, which no other run can notice.
    A list that one member does not return is requested from the next at once.
    """
    steps = []
    for host, run in enumerate(cluster.runs):
        if not run.stack:
            if run.is_absent:
                steps.append((f"m{host + 1} returns", cluster.with_member_back(host)))
            continue
        *callers, point = run.stack
        verb, label = point.request[0], f"m{host + 1}: {' '.join(point.request)}"
        if verb == "exit":
            assert point.request[1] in _REGULAR_STATUSES, f"the run has crashed: {point.history}"
            return [(label, cluster.with_run(host, stack=(), is_excused=False, **_NOTHING_SEEN))]
        if verb == "call":
            call = installer.advance(None, f"{cluster.size} lock {' '.join(point.request[1:])}")
            return [(label, cluster.with_run(host, stack=(*run.stack, call)))]
        if verb == "return":
            stack = (*callers[:-1], installer.advance(callers[-1], point.request[1]))
            return [(label, cluster.with_run(host, stack=stack, **(_NOTHING_SEEN if len(stack) == 1 else {})))]
        if verb != "sleep" or _can_time_pass(cluster):
            try:
                successor, answer = _answer(cluster, host, point.request)
            except ViolationError as error:
                error.add_note(label)
                raise
            successor = successor.with_run(host, stack=(*callers, installer.advance(point, answer)))
            steps.append((f"{label} -> {answer}", successor))
            if point.request == ("keeper", "on") or (verb == "list" and point.history[-1] == "no"):
                return steps[-1:]
    if any(run.stack for run in cluster.runs):
        if not steps:
            raise ViolationError("a run does not end")
        if fault and not cluster.fault and fault != "full":
            steps += _list_faults(cluster, fault)
    return steps


def _create_cluster(installer: Installer, kinds: Sequence[str], size: int, fault: str) -> Cluster:
    runs = tuple(Run(kind, (installer.advance(None, f"{size} {kind}"),)) for kind in kinds)
    return Cluster(size, runs, fault if fault == "full" else "")


def explore(installer: Installer, kinds: Sequence[str], fault: str = "") -> set[str]:
    """Try every interleaving of the runs on three members, with the fault at every point or not at all.

    Only a full database is there from the start.

    Returns:
        The descriptions of all steps that were taken.

    Raises:
        ViolationError: With the steps that lead to it.
    """
    start = _create_cluster(installer, kinds, 3, fault)
    origins: dict[Cluster, tuple[str, Cluster] | None] = {start: None}
    pending = [start]
    while pending:
        assert len(origins) < _MAX_STATES, "the search does not end"
        cluster = pending.pop()
        try:
            steps = list_steps(installer, cluster, fault)
        except ViolationError as error:
            trace = []
            while origin := origins[cluster]:
                label, cluster = origin
                trace.append(label)
            error.add_note("after:\n" + "\n".join(reversed(trace)))
            raise
        for label, successor in steps:
            if successor not in origins:
                origins[successor] = (label, cluster)
                pending.append(successor)
    return {origin[0] for origin in origins.values() if origin}


def sample(installer: Installer, kinds: Sequence[str], size: int, fault: str, generator: random.Random) -> list[str]:
    """Take random steps until all runs have ended, and return their descriptions."""
    cluster, trace = _create_cluster(installer, kinds, size, fault), []
    try:
        while steps := list_steps(installer, cluster, fault if generator.random() < 0.05 else ""):
            # Runs that advance in lockstep would only collide, so one tends to go on for a while.
            same_run = [step for step in steps if trace and step[0][:3] == trace[-1][:3]]
            label, cluster = generator.choice(same_run if same_run and generator.random() < 0.9 else steps)
            trace.append(label)
    except ViolationError as error:
        error.add_note("after:\n" + "\n".join(trace))
        raise
    return trace
