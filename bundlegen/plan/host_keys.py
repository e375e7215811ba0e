"""Selection of the public keys that a change certifies, for clusters with ``pki.keys: host``.

A host's keys come from one of three sources, in this order of preference:

1. An enrollment that no change has used yet.
2. The next keys from a receipt, if the host's current key signed them.
3. The current keys. When a cluster switches to ``pki.keys: host``, these are the keys that the workstation generated.

Only changes that would generate new keys on the workstation use the second source.

Keys that someone else may have are ruled out: an offer ends when its host is removed or reported as stolen, and a new
CA never certifies keys from the workstation.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from bundlegen.errors import ConflictError
from bundlegen.pki import host_keys
from bundlegen.pki.catalog import KeySet
from bundlegen.pki.issuance import key_algorithm
from bundlegen.plan.hints import format_correction_hint, format_import_hint
from bundlegen.store.entries import HostKeysEntry
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.text import truncate_list

if TYPE_CHECKING:
    from bundlegen.plan.decision import Decision
    from bundlegen.plan.model import Plan
    from bundlegen.plan.transition import Transition
    from bundlegen.record.schema import KeyReuse


class KeyInventory(NamedTuple):
    """The public keys of one host that the store knows.

    Attributes:
        current: The keys that the latest change certifies, if the host is part of it.
        enrolled: The keys of the host's newest enrollment, unless a change has used them or they have ended.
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
    enrollment = find_valid_enrollment(history, offers)
    enrolled = None if enrollment is None or enrollment.public_keys in used else enrollment.public_keys
    signing_key = host_keys.get_signing_key(current or {})
    signed = (
        offer.public_keys
        for offer in reversed(offers)
        if signing_key and offer.signed_by == signing_key and history.is_offer_valid(offer)
    )
    return KeyInventory(current, enrolled, next((keys for keys in signed if keys not in used), None))


def find_valid_enrollment(history: History, offers: Sequence[HostKeysEntry]) -> HostKeysEntry | None:
    """Return the last enrollment among a host's ``offers``, or None if there is none or it has ended."""
    newest = next((offer for offer in reversed(offers) if not offer.signed_by), None)
    return newest if newest is not None and history.is_offer_valid(newest) else None


def classify_key_reuse(host: str, keys: KeySet | None, history: History) -> KeyReuse:
    """Return where the keys that a change certifies for ``host`` have been before, given the history before it."""
    if not keys or history.latest is None:
        return ""
    if all(offer.public_keys != keys for offer in history.key_offers_by_host.get(host, ())):
        return "workstation"
    return "host" if any(change.public_keys.get(host) == keys for change in reversed(history.changes)) else ""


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
        ConflictError: A host must enroll first, or a new CA would certify keys from the workstation.
    """
    operation, transition = decision
    prior, previous = transition.prior_history, transition.previous_cluster
    existing_hosts = set() if previous is None else {host.name for host in previous.all_hosts}
    is_switch = previous is not None and not previous.pki.has_host_keys
    ca_round = operation.get_ca_round(transition)
    rekeyed = _list_rekeyed_hosts(transition, hosts, generations, ca_round)
    algorithm = transition.cluster.pki.encryption_algorithm
    changes_algorithm = previous is not None and previous.pki.encryption_algorithm != algorithm
    accepts_enrollment = set(hosts) if is_switch or changes_algorithm or operation.restores_cluster else rekeyed

    selected, unenrolled, stolen = {}, [], []
    for name in transition.all_host_names:
        offers = history.key_offers_by_host.get(name, ())
        known = list_host_keys(name, prior, offers)
        if name not in existing_hosts:
            candidates = [known.enrolled]
        elif operation.replaces_member and name in transition.request.hosts:
            candidates = [known.enrolled if _has_enrolled_since_last_bundle(name, prior, offers) else None]
        else:
            candidates = [
                known.enrolled if name in accepts_enrollment else None,
                known.next if name in rekeyed else None,
                (workstation_keys or {}).get(name) if is_switch else known.current,
            ]
        keys = next((keys for keys in candidates if keys and _has_algorithm(keys, algorithm)), None)
        if keys is not None and name in accepts_enrollment and history.is_stolen(keys):
            stolen.append(name)
        elif keys is not None:
            selected[name] = keys
        elif not (is_switch and workstation_keys is None):
            unenrolled.append(name)
    if stolen:
        raise _make_theft_error(stolen)
    if unenrolled:
        raise _make_enrollment_error(unenrolled, algorithm, wants_image=transition.request.base and not history.changes)
    if ca_round in ("1", "now"):
        _reject_workstation_keys(selected, transition)
    return selected


def _list_rekeyed_hosts(
    transition: Transition, hosts: Sequence[str], generations: Mapping[str, int], ca_round: str
) -> set[str]:
    """Return the hosts whose keys the change should replace."""
    previous_change = transition.prior_history.latest
    previous = {} if previous_change is None else previous_change.cert_generations
    return {
        name for name in hosts if name in generations and (ca_round == "1" or generations[name] != previous.get(name))
    }


def _has_enrolled_since_last_bundle(host: str, history: History, offers: Sequence[HostKeysEntry]) -> bool:
    """Return whether the enrollment of ``host`` can be from its replacement instead of from the lost machine.

    Other replacements do not count, because several new machines may enroll at once.
    """
    enrollment = find_valid_enrollment(history, offers)
    return enrollment is not None and not any(
        change.number > enrollment.after_change and host in change.hosts and change.operation != "replace"
        for change in history.changes
    )


def _reject_workstation_keys(selected: Mapping[str, KeySet], transition: Transition) -> None:
    """Raise ConflictError if a host's keys were in the store and in bundles, which a rotation is meant to retire."""
    history = transition.prior_history
    hosts = [name for name, keys in selected.items() if classify_key_reuse(name, keys, history) == "workstation"]
    if hosts and (last_change := history.latest_change_for(hosts[0]) or history.latest):
        raise ConflictError(
            f"the new CA would certify the current keys of {_format_names(hosts)}, which were generated on the "
            "workstation: anyone with a copy of the store or of an earlier bundle has them",
            hint=f"to use the hosts' own keys, run {last_change.name} on them, then "
            f"{format_import_hint(transition.cluster.name, last_change.name)}\n"
            "If those keys were stolen, the thief can also forge receipts. Run this instead, and follow the printed "
            f"steps: {Command('enroll', SPEC, '--stolen', ','.join(hosts))}",
        )


def _has_algorithm(keys: KeySet, algorithm: str) -> bool:
    """Return whether the keys use ``algorithm``. All keys of a set use the same one."""
    try:
        return key_algorithm(host_keys.decode_public_key(host_keys.get_signing_key(keys))) == algorithm
    except ValueError:
        return False


def _format_names(names: Sequence[str]) -> str:
    return ", ".join(truncate_list(names, 7))


def _make_theft_error(hosts: Sequence[str]) -> ConflictError:
    return ConflictError(
        f"this change would certify the keys of {_format_names(hosts)}, which were reported as stolen",
        hint=f"remove these hosts from the cluster, or enroll them again: {Command('enroll', SPEC)}",
    )


def _make_enrollment_error(hosts: Sequence[str], algorithm: str, *, wants_image: bool) -> ConflictError:
    image_hint = f"; to bake their golden image first, run: {Command('packer', SPEC, '--base')}" if wants_image else ""
    return ConflictError(
        f"this change needs new {algorithm} keys from {_format_names(hosts)}, because pki.keys is host, but the store "
        "has no new enrollment for them",
        hint=f"to enroll the hosts, run this and follow the printed steps: {Command('enroll', SPEC)}{image_hint}",
    )


def list_key_warnings(plan: Plan, history: History) -> Iterator[str]:
    """Yield warnings about keys that ``plan`` certifies again, and about enrollments that it does not use."""
    yield from _warn_about_exposed_keys(plan, history)
    if plan.existing_entry is not None and plan.existing_entry != history.latest:
        return
    public_keys, previous_change = plan.required_certificates.public_keys, plan.prior_history.latest
    previous_keys = {} if previous_change is None else previous_change.public_keys
    known = {
        name: list_host_keys(name, plan.prior_history, history.key_offers_by_host.get(name, ())) for name in public_keys
    }
    is_replaceable = plan.existing_entry is None or not history.hosts_touched_by(plan.existing_entry)
    unchanged = [name for name in plan.hosts if name in public_keys and public_keys[name] == previous_keys.get(name)]

    correction = format_correction_hint(plan.name)
    rekeyed = _list_rekeyed_hosts(plan, unchanged, plan.cert_generations, plan.ca_round)
    if previous_change is not None and rekeyed and is_replaceable and not plan.operation.replaces_member:
        names = [name for name in unchanged if name in rekeyed]
        if all(known[name].upcoming for name in names):
            remedy = f"new keys have been imported since it was built. To use them, {correction}"
        else:
            last_change = plan.prior_history.latest_change_for(names[0]) or previous_change
            consequence = "The bundles work as they are"
            if plan.operation.rotates_ca:
                consequence = "The rotation does not lock out anyone who has a copy of these keys"
            remedy = (
                f"no receipt with newer keys has been imported. {consequence}. For new keys, "
                f"{format_import_hint(plan.cluster.name, last_change.name)}\nThen, {correction}"
            )
        yield f"{plan.name} certifies the current keys of {_format_names(names)} again: {remedy}"
    if plan.operation.restores_cluster and is_replaceable and unchanged:
        yield (
            f"{plan.name} expects {_format_names(unchanged)} to still have their private keys. If a machine or its "
            f"disk was replaced, enroll it with {Command('enroll', SPEC)}, and then, {correction}"
        )
    unused = [name for name, keys in known.items() if keys.enrolled not in (None, public_keys[name])]
    if unused := [name for name in unused if name not in rekeyed]:
        yield (
            f"{plan.name} does not use the keys that {_format_names(unused)} enrolled most recently. If no host has "
            "run a change that creates or renews their certificates, withdraw that change and build it again\n"
            f"Otherwise, for a member that has lost its data, run: {Command('replace', SPEC, 'HOST')}\n"
            f"For any other host, run: {Command('renew', SPEC, 'HOST')}"
        )


def _warn_about_exposed_keys(plan: Plan, history: History) -> Iterator[str]:
    """Yield a warning for keys that a change keeps, or that an earlier build chose, although others may have them."""
    public_keys = plan.required_certificates.public_keys
    keys = {name: public_keys[name] for name in plan.hosts if name in public_keys}
    if stolen := [name for name in keys if history.is_stolen(keys[name])]:
        yield (
            f"{plan.name} has certificates for the stolen keys of {_format_names(stolen)}. They stop working only "
            "after you remove these hosts or enroll them again, and then start a new CA rotation"
        )
    if plan.ca_round in ("1", "2", "now") and (
        exposed := [name for name in keys if classify_key_reuse(name, keys[name], history) == "workstation"]
    ):
        yield (
            f"the new CA certifies keys of {_format_names(exposed)} that were in the store and in earlier bundles. To "
            "invalidate them, complete this rotation, import its receipts, and start another"
        )
