"""Selection of the public keys that a change certifies, for clusters with ``pki.keys: host``.

A host's keys come from one of three sources, in this order of preference:

1. An enrollment that no change has used yet.
2. The next keys from a receipt, if the host's current key signed them.
3. The current keys. When a cluster switches to ``pki.keys: host``, these are the keys that the workstation generated.

Only changes that would generate new keys on the workstation use the second source.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from bundlegen.errors import ConflictError
from bundlegen.pki import host_keys
from bundlegen.pki.catalog import KeySet
from bundlegen.pki.issuance import key_algorithm
from bundlegen.plan.decision import Decision
from bundlegen.plan.hints import format_import_hint
from bundlegen.plan.model import Plan
from bundlegen.plan.transition import Transition
from bundlegen.store.entries import HostKeysEntry
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list


class KeyInventory(NamedTuple):
    """The public keys of one host that the store knows.

    Attributes:
        current: The keys that the latest change certifies, if the host is part of it.
        enrolled: The keys of the host's newest enrollment, unless a change has used them.
        next: The newest unused keys that the current key has signed.
    """

    current: KeySet | None
    enrolled: KeySet | None
    next: KeySet | None

    @property
    def upcoming(self) -> KeySet | None:
        """The new keys that a renewal would certify, or None if it would certify the current keys again."""
        return self.enrolled or self.next


def list_host_keys(host: str, history: History, offers: Sequence[HostKeysEntry]) -> KeyInventory:
    """Classify the keys that ``host`` has offered, in the order of their import, by their use in ``history``."""
    current = None if history.latest is None else history.latest.public_keys.get(host)
    used = [change.public_keys.get(host) for change in history.changes]
    enrolled = find_newest_enrollment(offers)
    signing_key = host_keys.get_signing_key(current or {})
    signed = (offer.public_keys for offer in reversed(offers) if signing_key and offer.signed_by == signing_key)
    return KeyInventory(
        current, None if enrolled in used else enrolled, next((keys for keys in signed if keys not in used), None)
    )


def find_newest_enrollment(offers: Sequence[HostKeysEntry]) -> KeySet | None:
    """Return the keys of the last enrollment among a host's ``offers``, or None if it has never enrolled."""
    return next((offer.public_keys for offer in reversed(offers) if not offer.signed_by), None)


def select_public_keys(
    decision: Decision,
    hosts: Sequence[str],
    generations: Mapping[str, int],
    history: History,
    workstation_keys: Mapping[str, KeySet] | None,
) -> dict[str, KeySet]:
    """Return the public keys of every host after a change.

    Args:
        decision: The operation and its transition.
        hosts: The hosts that get a bundle.
        generations: The certificate generation of each host after the change.
        history: The complete history, which has every imported key even if the change is a rebuild.
        workstation_keys: See :class:`~bundlegen.plan.facts.StoreFacts`.

    Raises:
        ConflictError: A host must enroll first.
    """
    operation, transition = decision
    prior, previous = transition.prior_history, transition.previous_cluster
    existing_hosts = set() if previous is None else {host.name for host in previous.all_hosts}
    is_switch = previous is not None and not previous.pki.has_host_keys
    rekeyed = _list_rekeyed_hosts(transition, hosts, generations, operation.get_ca_round(transition))
    algorithm = transition.cluster.pki.encryption_algorithm
    changes_algorithm = previous is not None and previous.pki.encryption_algorithm != algorithm
    accepts_enrollment = set(hosts) if is_switch or changes_algorithm or operation.restores_cluster else rekeyed

    selected, unenrolled = {}, []
    for name in transition.all_host_names:
        offers = history.key_offers_by_host.get(name, ())
        known = list_host_keys(name, prior, offers)
        if name not in existing_hosts:
            candidates = [known.enrolled]
        elif operation.replaces_member and name in transition.request.hosts:
            candidates = [known.enrolled, _find_uninstalled_enrollment(name, prior, offers)]
        else:
            candidates = [
                known.enrolled if name in accepts_enrollment else None,
                known.next if name in rekeyed else None,
                (workstation_keys or {}).get(name) if is_switch else known.current,
            ]
        keys = next((keys for keys in candidates if keys and _has_algorithm(keys, algorithm)), None)
        if keys is not None:
            selected[name] = keys
        elif not (is_switch and workstation_keys is None):
            unenrolled.append(name)
    if unenrolled:
        raise _make_enrollment_error(unenrolled, algorithm)
    return selected


def _list_rekeyed_hosts(
    transition: Transition, hosts: Sequence[str], generations: Mapping[str, int], ca_round: str
) -> set[str]:
    """Return the hosts whose keys the change should replace."""
    previous_change = transition.prior_history.latest
    previous = {} if previous_change is None else previous_change.issues
    return {
        name for name in hosts if name in generations and (ca_round == "1" or generations[name] != previous.get(name))
    }


def _find_uninstalled_enrollment(host: str, history: History, offers: Sequence[HostKeysEntry]) -> KeySet | None:
    """Return the newest enrollment of ``host`` if only a renewal has used it, and no receipt shows that it ran.

    The replacement machine may have enrolled before the other members renewed their certificates or rotated the CA.
    """
    keys = find_newest_enrollment(offers)
    changes = [change for change in history.changes if change.public_keys.get(host) == keys]
    if keys is None or not changes or changes[-1] != history.latest:
        return None
    is_installed = any(host in history.hosts_that_ran(change) for change in changes)
    return keys if changes[0].operation in ("renew", "rotate-ca") and not is_installed else None


def _has_algorithm(keys: KeySet, algorithm: str) -> bool:
    """Return whether the keys use ``algorithm``. All keys of a set use the same one."""
    try:
        return key_algorithm(host_keys.decode_public_key(host_keys.get_signing_key(keys))) == algorithm
    except ValueError:
        return False


def _format_names(names: Sequence[str]) -> str:
    return ", ".join(truncate_list(names, 7))


def _make_enrollment_error(hosts: Sequence[str], algorithm: str) -> ConflictError:
    return ConflictError(
        f"this change needs new {algorithm} keys from {_format_names(hosts)}, because pki.keys is host, but the store "
        "has no unused enrollment for them",
        hint=f"to enroll the hosts, run this and follow the printed steps: {Command('enroll', SPEC)}",
    )


def list_key_warnings(plan: Plan, history: History) -> Iterator[str]:
    """Yield warnings about keys that ``plan`` certifies again, and about enrollments that it does not use."""
    if plan.existing_entry is not None and plan.existing_entry != history.latest:
        return
    public_keys, previous_change = plan.required_certificates.public_keys, plan.prior_history.latest
    previous_keys = {} if previous_change is None else previous_change.public_keys
    known = {
        name: list_host_keys(name, plan.prior_history, history.key_offers_by_host.get(name, ())) for name in public_keys
    }
    is_replaceable = plan.existing_entry is None or not history.hosts_that_ran(plan.existing_entry)
    unchanged = [name for name in plan.hosts if name in public_keys and public_keys[name] == previous_keys.get(name)]

    rekeyed = _list_rekeyed_hosts(plan, unchanged, plan.cert_generations, plan.ca_round)
    if previous_change is not None and rekeyed and is_replaceable and not plan.operation.replaces_member:
        names = [name for name in unchanged if name in rekeyed]
        if all(known[name].upcoming for name in names):
            remedy = "new keys have been imported since it was built; to use them, repeat the command with --replace"
        else:
            last_change = plan.prior_history.latest_change_for(names[0]) or previous_change
            remedy = (
                "no receipt with newer keys has been imported. The bundles work as they are. For new keys, "
                f"{format_import_hint(plan.cluster.name, last_change.name)}\nThen repeat this command with --replace"
            )
        yield f"{plan.name} certifies the current keys of {_format_names(names)} again: {remedy}"
    if plan.operation.restores_cluster and is_replaceable and unchanged:
        yield (
            f"{plan.name} expects {_format_names(unchanged)} to still have their private keys. If a machine or its "
            f"disk was replaced, enroll it with {Command('enroll', SPEC)}, then repeat this command with --replace"
        )
    unused = [name for name, keys in known.items() if keys.enrolled not in (None, public_keys[name])]
    if unused := [name for name in unused if name not in rekeyed]:
        yield (
            f"{plan.name} does not use the keys that {_format_names(unused)} enrolled most recently. If no host has "
            "run a change that creates or renews their certificates, repeat its command with --replace\n"
            f"Otherwise, for a member that has lost its data, run: {Command('replace', SPEC, 'HOST')}\n"
            f"For any other host, run: {Command('renew', SPEC, 'HOST')}"
        )
