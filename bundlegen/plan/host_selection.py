"""Selection of the hosts that get a bundle."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence
from datetime import datetime, timedelta

from bundlegen.bundle.bundle_plan import build_configuration_entries
from bundlegen.bundle.member import BootstrapConfig
from bundlegen.bundle.metadata import BundleMetadata
from bundlegen.bundle.render import Renderer
from bundlegen.errors import VerificationError
from bundlegen.pki import catalog
from bundlegen.plan.facts import StoreFacts
from bundlegen.plan.hints import format_import_hint
from bundlegen.plan.operations.operation import Operation
from bundlegen.plan.transition import Transition
from bundlegen.record.status import HostStatus
from bundlegen.spec.model import AnyHostSpec, Cluster, HostSpec
from bundlegen.system.text import format_timestamp


class NothingDueError(Exception):
    """No certificate expires within the requested period. The message names the one that expires first."""

    warnings: tuple[str, ...] = ()
    """Reasons to doubt that."""


def select_requested_hosts(
    operation: Operation, transition: Transition, facts: StoreFacts, now: datetime
) -> tuple[str, ...]:
    """Return the hosts that an explicitly requested operation applies to, in the order of the specification.

    Raises:
        NothingDueError: ``--within`` selects no host.
        VerificationError: ``--within`` finds only certificates whose renewal was built but has not been run.
    """
    request = transition.request
    eligible = operation.list_eligible_hosts(transition)
    hosts = tuple(name for name in eligible if not request.hosts or name in request.hosts)
    if request.within is None or facts.host_statuses is None:
        return hosts
    deadline = now + timedelta(seconds=request.within)
    return _select_due_hosts(
        transition.cluster.name, hosts, facts.hosts_with_lost_certificates, facts.host_statuses, deadline
    )


def _select_due_hosts(
    cluster: str, hosts: Sequence[str], lost: Container[str], statuses: Iterable[HostStatus], deadline: datetime
) -> tuple[str, ...]:
    """Return the hosts whose latest bundle has a certificate that expires by ``deadline``, and those in ``lost``.

    Raises:
        VerificationError: No host is due, but one has yet to run the bundle that renews its certificates. Building
            another bundle would not help.
        NothingDueError: No host is due.
    """
    status_by_host = {status.host: status for status in statuses}
    expiries = {name: status.bundle_expiry or status.first_expiry for name, status in status_by_host.items()}
    if due := tuple(name for name in hosts if name in lost or expiries[name] <= deadline):
        return due
    if pending := [name for name in hosts if status_by_host[name].has_pending_renewal(deadline)]:
        first = min((status_by_host[name] for name in pending), key=lambda status: status.first_expiry)
        raise VerificationError(
            f"no receipt shows that {', '.join(pending[:4])} ran {first.bundle}, and the {first.certificate} "
            f"certificate of {first.host} expires on {format_timestamp(first.first_expiry)}",
            hint=f"run the bundles from that change, then {format_import_hint(cluster, str(first.bundle))}",
        )
    expiry, name = min((expiries[name], name) for name in hosts)
    raise NothingDueError(f"the earliest certificate expiry is {format_timestamp(expiry)} (host {name})")


def list_changed_hosts(before: Cluster, after: Cluster, bootstraps: Mapping[str, BootstrapConfig]) -> tuple[str, ...]:
    """Return the hosts of ``after`` whose files, certificates or settings differ from ``before``.

    New control planes are included, and so is the first one, which needs their addresses to print their join commands.
    New members are not, because the operation that adds them selects them.
    """
    old_states = _compute_host_states(Renderer(before, "", bootstraps))
    new_states = _compute_host_states(Renderer(after, "", bootstraps))
    control_planes = {host.name for host in after.control_planes}
    if control_planes - old_states.keys():
        old_states.pop(after.control_planes[0].name, None)
    return tuple(
        name
        for name, state in new_states.items()
        if state != old_states.get(name) and (name in old_states or name in control_planes)
    )


def _compute_host_states(renderer: Renderer) -> dict[str, object]:
    return {host.name: _compute_host_state(host, renderer) for host in renderer.cluster.all_hosts}


def _compute_host_state(host: AnyHostSpec, renderer: Renderer) -> object:
    """Return a comparable value that covers the files, certificate requests and settings of ``host``."""
    entries = build_configuration_entries(host, renderer)
    files = sorted((entry.destination, entry.mode, entry.sha256) for entry in entries if entry.is_installed)
    # The metadata is left at its default, because it differs in every change without affecting the host.
    settings = renderer.build_conf_values(host, BundleMetadata()) if isinstance(host, HostSpec) else host.machine_id
    cluster = renderer.cluster
    return files, catalog.host_cert_requests(cluster, host), catalog.host_pki_files(cluster, host), settings
