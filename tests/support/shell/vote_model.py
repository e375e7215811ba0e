"""A simulated cluster whose hosts are wiped, stopped, started and given the create bundle in every order.

The simulation has Raft's rules and the guard's. Whether a bundle installs, and whether a member votes, is decided by
the installer's own functions, from the responses that the simulated members give.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from itertools import combinations
from shlex import quote
from typing import NamedTuple

from tests.support.shell.decision_tables import Table, extract_function, load_installer, start_table

# This host is m1. Its cluster has the ID 77, which is 4d in hexadecimal.
SETUP = r"""
declare -A RESPONSES=()
CONF+=([OPERATION]=create [INITIAL_STATE]=new) STARTING_DATA=new TASK=create
ENTRY_INDEX[${PEER_CERTIFICATE}]=0 ENTRY_MODE=(0644) ENTRY_OWNER=(root:root)
stub send_tls_request 'printf %s "${RESPONSES["$1 $2 $4"]-}"'
stub try_connection '[[ -n ${RESPONSES["$1 $2 /members"]-} ]]'
given is_first_start create_private_dir write_private_file
without is_peer_port_open print_database_value
grep() { false; }
cat() { false; }
""" + extract_function("fetch_member_list")


class Member(NamedTuple):
    """The state of one host.

    Attributes:
        is_on: Whether its etcd runs, if it is installed.
        vote: ``uninstalled``, ``withheld``, ``granted`` or ``forbidden``.
        published: The members that its data shows to have started. It is empty if it has never seen a leader.
        is_current: Whether it has every acknowledged write.
        is_serving: Whether it belongs to a running quorum.
    """

    is_on: bool = False
    vote: str = "uninstalled"
    published: frozenset[int] = frozenset()
    is_current: bool = False
    is_serving: bool = False


Cluster = tuple[Member, ...]
Decide = Callable[[str], str]


class LostWriteError(Exception):
    """A member without an acknowledged write was elected. The message is the shortest order of events to that."""


@contextmanager
def start_installer(edit: str = "") -> Iterator[Decide]:
    """Yield a function that runs shell code in the installer, after ``edit`` has redefined some of its functions."""
    table = Table("", SETUP + edit, {}, control_plane=False, real_effects=False)
    with start_table(table, load_installer(False)) as decide:
        yield cache(decide)


def describe_response(number: int, size: int, published: frozenset[int], *, is_serving: bool) -> str:
    """Return the shell code that makes the member ``m{number}`` answer. Members are numbered from 1."""
    members = [
        {"id": other, "name": f"m{other}", "peerURLs": [f"https://10.0.0.{other}:2380"]}
        | ({"clientURLs": ["x"]} if other in published else {})
        for other in range(1, size + 1)
    ]
    responses = {"2380 /members": f"X-Etcd-Cluster-Id: 4d\r\n\r\n{json.dumps(members)}\n"}
    if is_serving:
        responses["2379 /health"] = '\r\n{"health":"true"}'
    return "".join(
        f"RESPONSES['10.0.0.{number} {request}']=" + quote(f"HTTP/1.0 200 OK\r\n{response}") + "; "
        for request, response in responses.items()
    )


def _describe_view(cluster: Cluster, host: int) -> str:
    """Return the shell code for what a host can observe, with the members renumbered so that it is m1."""
    order = [host, *(index for index in range(len(cluster)) if index != host)]
    view = f"members {' '.join(f'm{number + 1}' for number in range(len(cluster)))}; "
    for number, index in enumerate(order[1:], 2):
        if (member := cluster[index]).is_on:
            published = frozenset(order.index(other) + 1 for other in member.published)
            view += describe_response(number, len(cluster), published, is_serving=member.is_serving)
    return view


def _put(cluster: Cluster, host: int, member: Member) -> Cluster:
    """Return the cluster with another state for one host. A quorum that has lost its majority stops serving."""
    members = [*cluster[:host], member, *cluster[host + 1 :]]
    if 2 * sum(member.is_serving for member in members) <= len(members):
        members = [member._replace(is_serving=False) for member in members]
    return tuple(members)


def _list_host_events(decide: Decide, cluster: Cluster, host: int, max_empty: int) -> Iterator[tuple[str, Member]]:
    member = cluster[host]
    if member.vote == "uninstalled":
        outcome = decide(f"{_describe_view(cluster, host)}check newcomer; withhold_vote")
        assert set(outcome.split()) <= {"ok", "refused", "write_files"}, outcome
        if "refused" not in outcome:
            yield "create", Member(is_on=True, vote="withheld" if "write_files" in outcome else "granted")
        return
    others_without_data = sum(not other.published for index, other in enumerate(cluster) if index != host)
    if others_without_data < max_empty or not any(other.published for other in cluster):
        yield "wipe", Member()
    if not member.is_on:
        # This passes no guard, like an etcd that kubelet restarts. A boot can only do less.
        yield "start", member._replace(is_on=True)
        return
    yield "stop", member._replace(is_on=False, is_serving=False)
    if member.vote == "withheld":
        verdict = decide(f'{_describe_view(cluster, host)}show "$(judge_vote)"')
        assert verdict in {"allowed", "undecided"} or " reports that m1 has served" in verdict, verdict
        if verdict != "undecided":
            yield "ask", member._replace(vote="granted" if verdict == "allowed" else "forbidden")


def _write(cluster: Cluster, quorum: tuple[int, ...]) -> Cluster | None:
    """Return the cluster after a quorum has acknowledged a write, or None if its leader lacks an earlier one."""
    if any(member.published for member in cluster) and not any(cluster[index].is_current for index in quorum):
        return None
    published = frozenset(quorum).union(*(cluster[index].published for index in quorum))
    return tuple(
        member._replace(published=published, is_current=True, is_serving=True)
        if index in quorum
        else member._replace(is_current=False, is_serving=False)
        for index, member in enumerate(cluster)
    )


def explore(decide: Decide, size: int, max_empty: int) -> dict[Cluster, set[Cluster]]:
    """Visit every state that the events can reach, and return the states that follow each one.

    Args:
        decide: The installer.
        size: The number of members.
        max_empty: How many members may be without data after a wipe, once a write has been acknowledged.

    Raises:
        LostWriteError: An order of events loses an acknowledged write.
    """
    orders: dict[Cluster, tuple[str, ...]] = {(Member(),) * size: ()}
    successors: dict[Cluster, set[Cluster]] = {}
    queue = list(orders)
    for cluster in queue:
        events: list[tuple[str, Cluster | None]] = [
            (f"{name} m{host + 1}", _put(cluster, host, member))
            for host in range(size)
            for name, member in _list_host_events(decide, cluster, host, max_empty)
        ]
        voters = [index for index, member in enumerate(cluster) if member.is_on and member.vote == "granted"]
        events += [
            ("write " + "+".join(f"m{index + 1}" for index in quorum), _write(cluster, quorum))
            for count in range(size // 2 + 1, size + 1)
            for quorum in combinations(voters, count)
        ]
        successors[cluster] = set()
        for event, result in events:
            if result is None:
                raise LostWriteError(", ".join((*orders[cluster], event)))
            successors[cluster].add(result)
            if result not in orders:
                orders[result] = (*orders[cluster], event)
                queue.append(result)
    return successors
