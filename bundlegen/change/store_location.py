"""The check that a cluster's store is where the user says it is.

Building with the wrong ``--pki`` would create a new store with a new CA, which no host trusts.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from difflib import get_close_matches
from itertools import islice
from pathlib import Path
from typing import Final

from bundlegen.errors import Problem, SpecError, StoreError
from bundlegen.layout import STORE_PUBLIC_KEY
from bundlegen.output.directory import list_changes_since
from bundlegen.plan.model import Plan
from bundlegen.plan.operations import registry
from bundlegen.spec.model import Cluster
from bundlegen.store import discovery, history_file, key_pairs
from bundlegen.store.entries import FIRST_CHANGE_NUMBER, Request
from bundlegen.store.history import History
from bundlegen.store.private_files import STORE_JSON
from bundlegen.store.store import require_pinned_ca_in_store
from bundlegen.system.console import UrgentWarning, ask_confirmation
from bundlegen.system.invocation import DEFAULT_OUTPUT, DEFAULT_PKI, SPEC, Command, quote_path
from bundlegen.system.prose import mark_command

_NOTHING_ISSUED: Final = "no certificates were issued, because no host would trust a new CA"
_MAX_ENTRIES: Final = 1000


def require_expected_store(
    spec: Path, cluster: Cluster, pki: Path, output: Path, request: Request, history: History, *, existing: bool
) -> None:
    """Raise StoreError if the store of ``cluster`` should be in ``pki`` but is missing, or lacks the pinned CA.

    A store is expected if the operation needs one, or if a store or change directories of the cluster are found in
    ``output`` or near the specification. ``adopt`` is exempt, because it brings its own CA. Nothing is created.

    Args:
        spec: The path of the specification.
        cluster: The specification.
        pki: The directory that contains the stores.
        output: The output directory.
        request: What the user asked for.
        history: The history in that place, which is empty if there is no store.
        existing: Whether the store must exist in any case.
    """
    require_pinned_ca_in_store(pki / cluster.name, cluster, history)
    operation = registry.get_operation(request.operation)
    if not operation.adopts_cluster and not discovery.is_store(pki / cluster.name):
        nearby = tuple(_list_nearby_directories(spec))
        _require_no_store_nearby(cluster, pki, nearby)
        _require_no_public_key(pki / cluster.name)
        # Output next to a remaining store belongs to another cluster with the same name.
        orphaned_outputs = [
            directory / DEFAULT_OUTPUT
            for directory in nearby
            if not os.path.lexists(directory / DEFAULT_PKI / cluster.name)
        ]
        _require_no_earlier_changes(cluster, pki, (output, *orphaned_outputs))
    if operation.adopts_cluster:
        _require_ca_to_adopt(spec, cluster, pki / cluster.name)
    can_be_first = not operation.is_known or operation.adopts_cluster or operation.restores_cluster
    must_exist = existing or not can_be_first
    if must_exist and not os.path.lexists(pki / cluster.name / STORE_JSON):
        hint = "use --pki to select this cluster's store, or change to the directory in which you built it"
        raise StoreError(f"there is no store in {pki / cluster.name}", hint=hint)


def confirm_new_ca(cluster: Cluster, pki: Path, request: Request) -> None:
    """Ask on a terminal before a restore creates a CA. That is right for a move, and wrong in an outage.

    Raises:
        StoreError: The user did not agree.
    """
    if not registry.get_operation(request.operation).restores_cluster or cluster.pki.ca_files is not None:
        return
    if discovery.is_store(pki / cluster.name):
        return
    remedy = _suggest_store(cluster, pki)
    question = (
        f"There is no store of {cluster.name} in {pki.absolute()}.\n"
        "This restore would start a NEW cluster with a new CA, which no existing API server trusts.\n"
        f"That is right to move a cluster in. To test a snapshot, answer no and add --test-on ADDRESS.\n"
        f"Otherwise, answer no and {remedy}.\n"
        "Create a new CA?"
    )
    if ask_confirmation(question) is False:
        raise StoreError(f"there is no store in {pki / cluster.name}; {_NOTHING_ISSUED}", hint=remedy)


def list_new_store_warnings(plan: Plan, pki: Path) -> Iterator[UrgentWarning]:
    """Yield a warning if a change is the first in its store, although the user may have meant an existing cluster."""
    cluster = plan.cluster
    is_first = plan.previous_cluster is None and plan.outcome.name == "new" and not plan.operation.adopts_cluster
    if not plan.moves_in and not (is_first and _find_similar_store(cluster, pki)):
        return
    # After a withdrawn change, the store already has its CA.
    ca_name = "a new CA" if plan.number == 1 else "this store's CA"
    ca = f" with {ca_name}, which no existing API server trusts" if cluster.pki.ca_files is None else ""
    yield UrgentWarning(
        f"{plan.name} starts {cluster.name} as a NEW cluster{ca}, because {pki / cluster.name} has no earlier change; "
        f"if you meant a cluster that bundlegen has built before, do not run these bundles, move them away, and "
        f"{_suggest_store(cluster, pki)}"
    )


def list_enrollment_warnings(cluster: Cluster, pki: Path) -> Iterator[UrgentWarning]:
    """Yield a warning if hosts would enroll in a new store, although the cluster has one at a similar path."""
    if not discovery.is_store(pki / cluster.name) and _find_similar_store(cluster, pki):
        yield UrgentWarning(
            f"{pki / cluster.name} has no CA, so a build there would start a NEW cluster; if you meant the existing "
            f"one, {_suggest_store(cluster, pki)}"
        )


def _suggest_store(cluster: Cluster, pki: Path) -> str:
    if other := _find_similar_store(cluster, pki):
        return f"select its store with --pki {quote_path(other)}"
    return "select the cluster's store with --pki DIR"


def _find_similar_store(cluster: Cluster, pki: Path) -> Path | None:
    """Return a directory with a store of ``cluster`` whose path is a near miss of ``pki``, if any."""
    pki = Path(os.path.abspath(pki))  # noqa: PTH100 - Path.absolute keeps "..", and Path.resolve follows links
    candidates = [pki.parent, pki / DEFAULT_PKI]
    for part in (pki, pki.parent):
        with suppress(OSError), os.scandir(part.parent) as entries:
            names = get_close_matches(part.name, [entry.name for entry in islice(entries, _MAX_ENTRIES)], n=9)
            candidates += [part.parent / name / pki.relative_to(part) for name in names]
    for candidate in candidates:
        store = candidate / cluster.name
        is_other = os.path.realpath(candidate) != os.path.realpath(pki)
        if is_other and os.path.lexists(store / STORE_JSON) and _is_store_of(store, cluster):
            return candidate
    return None


def _require_ca_to_adopt(spec: Path, cluster: Cluster, store: Path) -> None:
    """Raise SpecError unless the specification or the store has a CA. The running members would not trust a new one."""
    ca_dir = store / key_pairs.CA_DIR
    if cluster.pki.ca_files is None and not os.path.lexists(ca_dir) and not os.path.lexists(store / STORE_JSON):
        hint = (
            "set pki.ca.certificate and pki.ca.key to copies of the cluster's etcd/ca.crt and etcd/ca.key; to rebuild "
            f"a lost store whose CA bundlegen generated, put both files into {quote_path(ca_dir)} instead"
        )
        raise SpecError([Problem(str(spec), "", "pki.ca is not set, but the running members already trust a CA", hint)])


def _list_nearby_directories(spec: Path) -> Iterator[Path]:
    """Yield the directories in which the user may have run bundlegen before.

    These are the directory of ``spec`` (before and after resolving links), its parent unless that has a specification
    of the same name, and the working directory.
    """
    for directory in dict.fromkeys((spec.parent.absolute(), spec.resolve().parent)):
        yield directory
        if not os.path.lexists(directory.parent / spec.name):
            yield directory.parent
    yield Path.cwd()


def _require_no_store_nearby(cluster: Cluster, pki: Path, nearby: Iterable[Path]) -> None:
    """Raise StoreError if one of the ``nearby`` directories has a store of ``cluster`` in the default location."""
    for directory in nearby:
        other_pki = directory / DEFAULT_PKI
        # Skip the expected location, where a concurrent build may just have created the store.
        if other_pki.resolve() == pki.resolve():
            continue
        store = other_pki / cluster.name
        if os.path.lexists(store) and discovery.is_store(store) and _is_store_of(store, cluster):
            raise StoreError(
                f"there is no store in {pki / cluster.name}, but there is one in {os.path.relpath(store)}; "
                f"{_NOTHING_ISSUED}",
                hint=f"to use it, add --pki {quote_path(os.path.relpath(other_pki))}; if this is another cluster, "
                "give it a different name",
            )


def _require_no_public_key(store: Path) -> None:
    """Raise StoreError if ``store`` has the one file that Git does not ignore, as in a clone."""
    if os.path.lexists(public_key := store / STORE_PUBLIC_KEY) and not os.path.lexists(store / STORE_JSON):
        raise StoreError(
            f"{store} has only the public key of a store that is elsewhere; {_NOTHING_ISSUED}",
            hint="get the store from a colleague or a backup, or name it with --pki DIR; if no copy is left, get the "
            f"steps that rebuild it: {Command('diagnose', SPEC)}; to start a new cluster, run: "
            f"{mark_command(f'rm {quote_path(public_key)} && chmod 700 {quote_path(store)}')}",
        )


def _require_no_earlier_changes(cluster: Cluster, pki: Path, outputs: Iterable[Path]) -> None:
    """Raise StoreError if one of ``outputs`` has changes of ``cluster``, which shows that a store once existed."""
    for output in outputs:
        cluster_output = output / cluster.name
        changes = [
            name
            for name in list_changes_since(cluster_output, FIRST_CHANGE_NUMBER)
            if (cluster_output / name).is_dir() and any((cluster_output / name).iterdir())
        ]
        if changes:
            location = os.path.relpath(cluster_output)
            raise StoreError(
                f"there is no store in {pki / cluster.name}, but {location} contains {', '.join(changes[:4])}; "
                f"{_NOTHING_ISSUED}",
                hint="restore the store from a backup, or name it with --pki DIR; if no copy is left, get the steps "
                f"that rebuild it, which may need a new CA: {Command('diagnose', SPEC)}; if no host has run the "
                f"bundles, move {location} away and build again",
            )


def _is_store_of(store: Path, cluster: Cluster) -> bool:
    """Return whether ``store`` belongs to ``cluster`` and not to a namesake. An unreadable store counts as its own."""
    try:
        latest = history_file.load_history(store).latest
    except StoreError:
        return True
    if latest is not None:
        return latest.has_any_member((host.name, host.address) for host in cluster.hosts)
    return any(os.path.lexists(store / key_pairs.HOSTS_DIR / host.name) for host in cluster.hosts)
