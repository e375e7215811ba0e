"""A model of three hosts during a restore, and the search of every order of its events.

The installer decides whether a host is stopped, which data it starts with, and whether it keeps serving. The model
supplies the rest: the journals, the order of changes on a host, and Raft. Like etcd, its Raft takes any member with the
right cluster ID for one of its own.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import product
from typing import NamedTuple

from tests.support.shell.restore_decisions import OLD_CLUSTER, RestoreDecisions

MAX_WRITES, MAX_BUILDS = 2, 2


class Data(NamedTuple):
    """A data directory. ``log`` has one digit for each write. The cluster 0 stands for no data."""

    cluster: int = 0
    log: str = ""
    has_served: bool = False
    is_marked: bool = False


class Journal(NamedTuple):
    """What the rollback of a build puts back."""

    build: int
    data: Data
    has_pod: bool
    is_open: bool = True


class Host(NamedTuple):
    """A host. ``run`` is the build, the next event and the starting data of a bundle that is running."""

    data: Data = Data(OLD_CLUSTER, has_served=True)
    has_pod: bool = True
    is_on: bool = True
    is_serving: bool = False
    run: tuple = ()
    journals: tuple[Journal, ...] = ()
    set_aside: tuple[Data, ...] = ()
    start_records: str = ""

    @property
    def is_running(self) -> bool:
        return self.is_on and self.has_pod and not self.data.is_marked


class Site(NamedTuple):
    """The hosts in a canonical order, and each acknowledged write as its cluster and its digit."""

    hosts: tuple[Host, ...] = (Host(),) * 3
    builds: int = 1
    writes: tuple[tuple[int, str], ...] = ()
    was_reinstalled: bool = False

    def list_serving(self, cluster: int) -> list[Host]:
        return [host for host in self.hosts if host.is_serving and host.data.cluster == cluster]


class ViolationError(AssertionError):
    """A promise that does not hold in a state."""


class Explorer:
    """Applies events, and checks the promises in each state that they lead to.

    Attributes:
        detected_splits: How many of those states have members that serve different data, which health has reported.
    """

    def __init__(self, installer: RestoreDecisions) -> None:
        self.installer = installer
        self.detected_splits = 0

    def explore(self, start: Site, depth: int) -> int:
        """Check every state within ``depth`` events of ``start``, and return their number."""
        paths, frontier = {start: ()}, [start]
        for _ in range(depth):
            current, frontier = frontier, []
            for site in current:
                path = paths[site]
                try:
                    for event, successor in self.list_successors(site):
                        if successor not in paths:
                            path = paths[successor] = (*paths[site], event)
                            self._check(successor)
                            frontier.append(successor)
                except ViolationError as error:
                    raise ViolationError(f"{error} after: {', '.join(path)}") from None
        return len(paths)

    def play(self, site: Site, events: Iterable[str]) -> Site:
        """Apply each event to the first host that can take it."""
        for wanted in events:
            site = next(successor for event, successor in self.list_successors(site) if event == wanted)
        return site

    def list_successors(self, site: Site) -> Iterator[tuple[str, Site]]:
        if site.builds < MAX_BUILDS:
            yield "build", site._replace(builds=site.builds + 1)
        for cluster in range(1, site.builds + 1):
            if len(site.writes) < MAX_WRITES and site.list_serving(cluster):
                yield "write", _write(site, cluster)
        for index, host in enumerate(site.hosts):
            others = site.hosts[:index] + site.hosts[index + 1 :]
            if host in site.hosts[:index]:
                continue
            for event, changed in self._list_host_events(host, others, site.builds):
                was_reinstalled = site.was_reinstalled or event == "reinstall"
                yield event, site._replace(hosts=_settle((changed, *others)), was_reinstalled=was_reinstalled)

    def _list_host_events(self, host: Host, others: tuple[Host, ...], builds: int) -> Iterator[tuple[str, Host]]:
        yield "reinstall", Host(Data(), has_pod=False)
        if not host.is_on:
            yield "boot", host._replace(is_on=True)
            return
        yield "power cut", host._replace(is_on=False, run=())
        if host.set_aside:
            yield "delete", host._replace(set_aside=())
        if host.run:
            yield host.run[1], getattr(self, f"_{host.run[1]}")(host, others)
            return
        if host.journals:
            yield "rollback", self._roll_back(host)
        for build in range(1, builds + 1):
            # The checks `history` and `unfinished` refuse an older bundle, and one beside another's open journal.
            if any(journal.build > build or (journal.is_open and journal.build != build) for journal in host.journals):
                continue
            if host.has_pod and "remove_files" in self.installer.ask("stop_for_restore", build, _describe(host, build)):
                yield "stop", _begin(host, build)._replace(has_pod=False)
            for starting_data in self._run_preflight(host, others, build):
                yield "preflight", host._replace(run=(build, "place", starting_data))

    def _run_preflight(self, host: Host, others: tuple[Host, ...], build: int) -> set[str]:
        """Return the starting data with which the checks pass. A peer that has served may or may not know this one."""
        results = set()
        options = [{0, int(peer.is_running and peer.data.has_served and peer.data.cluster == build)} for peer in others]
        for second, third in product(*options):
            facts = f"{_describe(host, build)}; {_describe_peers(others)}; PEER_KNOWS_ME=([2]={second} [3]={third})"
            answer = self.installer.ask("check data-dir stopped newcomer; show ${STARTING_DATA}", build, facts)
            if "refused" not in answer:
                results |= answer
        return results

    def _place(self, host: Host, others: tuple[Host, ...]) -> Host:
        build, _, starting_data = host.run
        facts = f"{_describe(host, build)}; {_describe_peers(others)}; STARTING_DATA={starting_data}"
        answer = self.installer.ask("run_data_steps", build, facts)
        if "failed" in answer:
            return host._replace(run=())
        host = _begin(host, build)._replace(run=(build, "start", starting_data))
        if "recorded" in answer:
            host = host._replace(start_records="".join(sorted({*host.start_records, str(build)})))
        if "move_data_aside" in answer:
            host = host._replace(data=Data(build), has_pod=False)
        if "move_data_back" in answer:
            if (copy := _find_copy(host, build)) is None:
                # The operator has deleted it since the preflight, so the move fails.
                return host._replace(data=Data(), run=())
            host = host._replace(data=copy, set_aside=tuple(data for data in host.set_aside if data != copy))
        return host

    def _start(self, host: Host, _others: tuple[Host, ...]) -> Host:
        return host._replace(has_pod=True, run=(host.run[0], "compare", ""))

    def _compare(self, host: Host, others: tuple[Host, ...]) -> Host:
        build = host.run[0]
        host = host._replace(run=(), journals=(*host.journals[:-1], host.journals[-1]._replace(is_open=False)))
        if not host.is_serving:
            return host
        logs = [member.data.log for member in (host, *others) if member.is_serving and member.data.cluster == build]
        call = "spy write_divergence_marker; HEALTH_LEVEL=member; compare_started_member"
        answer = self.installer.ask(call, build, _describe_logs(logs))
        is_stopped = answer >= {"stop_member_processes", "write_divergence_marker"}
        if is_stopped != (logs.count(host.data.log) < 2):
            raise ViolationError(f"the bundle of the first member decides {set(answer)} for the logs {logs}")
        return host._replace(data=host.data._replace(is_marked=is_stopped))

    def _roll_back(self, host: Host) -> Host:
        journal, data = host.journals[-1], host.data
        if data.cluster == journal.build:
            facts = _describe(host, journal.build)
            if "forgotten" in self.installer.ask("remove_unused_start_record", 0, facts):
                host = host._replace(start_records=host.start_records.replace(str(journal.build), ""))
            # No bundle looks at any other data again.
            if data.has_served and not data.is_marked:
                host = host._replace(set_aside=tuple(sorted({*host.set_aside, data})))
        return host._replace(data=journal.data, has_pod=journal.has_pod, is_serving=False, journals=host.journals[:-1])

    def _check(self, site: Site) -> None:
        for cluster in range(1, site.builds + 1):
            logs = [host.data.log for host in site.list_serving(cluster)]
            acknowledged = "".join(digit for written_to, digit in site.writes if written_to == cluster)
            if not site.was_reinstalled and any(log != acknowledged for log in logs):
                raise ViolationError(f"members serve {logs} instead of the acknowledged writes {acknowledged!r}")
            if logs:
                call = 'fetch_member_statuses "${MEMBERS[@]}"; report_data_hashes; show "${CHECK_VERDICT[@]}"'
                is_split = len(set(logs)) > 1
                if self.installer.ask(call, cluster, _describe_logs(logs)) != {"failed" if is_split else "ok"}:
                    raise ViolationError(f"health misjudges the logs {logs}")
                self.detected_splits += is_split


def _begin(host: Host, build: int) -> Host:
    """Open the build's journal, unless the host has it."""
    if host.journals and host.journals[-1].build == build:
        return host
    return host._replace(journals=(*host.journals, Journal(build, host.data, host.has_pod)))


def _find_copy(host: Host, build: int) -> Data | None:
    return next((data for data in host.set_aside if data.cluster == build), None)


def _write(site: Site, cluster: int) -> Site:
    digit, serving = str(len(site.writes) + 1), site.list_serving(cluster)
    hosts = (
        host._replace(data=host.data._replace(log=host.data.log + digit)) if host in serving else host
        for host in site.hosts
    )
    return site._replace(hosts=tuple(sorted(hosts)), writes=(*site.writes, (cluster, digit)))


def _settle(hosts: tuple[Host, ...]) -> tuple[Host, ...]:
    """Let the running members of each restored cluster elect a leader and catch up, where they are a quorum."""
    settled = []
    for host in hosts:
        cluster = host.data.cluster
        peers = [other for other in hosts if other.is_running and other.data.cluster == cluster != OLD_CLUSTER]
        if not host.is_running or len(peers) < 2:
            settled.append(host._replace(is_serving=False) if host.is_serving else host)
            continue
        # A member that joins a working quorum cannot change its log. One whose log differs simply keeps it.
        quorum = [other for other in peers if other.is_serving]
        logs = [other.data.log for other in (quorum if len(quorum) > 1 else peers)]
        log = max((log for log in logs if log.startswith(host.data.log)), key=len, default=host.data.log)
        if host.is_serving and len(quorum) > 1:
            log = host.data.log
        settled.append(host._replace(data=host.data._replace(log=log, has_served=True), is_serving=True))
    return tuple(sorted(settled))


def _describe(host: Host, build: int) -> str:
    """Return the shell code that sets the facts about a host."""
    data, has_copy = host.data, _find_copy(host, build) is not None
    return (
        f"DATA={data.cluster} HAS_SERVED={data.has_served:d} IS_RUNNING={host.is_running:d} HAS_COPY={has_copy:d} "
        f"HOST_STATE_DIR={host.start_records or 'none'}{'; CONF[DATA_DIR]=diverged/data' * data.is_marked}"
    )


def _describe_peers(others: tuple[Host, ...]) -> str:
    clusters = (f"[{number}]={peer.data.cluster}" for number, peer in enumerate(others, 2) if peer.is_running)
    return f"PEER_CLUSTER=({' '.join(clusters)})"


def _describe_logs(logs: list[str]) -> str:
    return f"LOG=({' '.join(f'[{number}]={log}' for number, log in enumerate(logs, 1))})"
