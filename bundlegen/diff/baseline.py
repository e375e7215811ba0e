"""The statements of a change record about the previous change, computed from what the record carries. No I/O.

A build and ``verify`` both compute them here, so an approver needs neither the store nor the previous bundles.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from bundlegen import layout
from bundlegen.bundle.bundle_plan import BundlePlan, plan_bundle
from bundlegen.bundle.entry import BundleEntry, make_entry
from bundlegen.bundle.member import BootstrapConfig, etcd_image
from bundlegen.bundle.metadata import BundleMetadata
from bundlegen.bundle.render import Renderer
from bundlegen.bundle.restart_effects import NO_RESTART, RestartEffect
from bundlegen.diff.bundles import diff_bundles, list_replaced_files
from bundlegen.diff.compare import DiffResult, to_record_comparison
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.pki import catalog
from bundlegen.plan.recorded_spec import list_host_differences
from bundlegen.reader import certs
from bundlegen.record.comparison import ComparedHost, SpecEdit
from bundlegen.record.previous import PreviousChange, PreviousHost
from bundlegen.record.schema import ChangeRecord
from bundlegen.spec.model import AnyHostSpec, Cluster


class Baseline:
    """The bundles that the hosts had in the previous change.

    Raises:
        ValueError: The previous specification is invalid.
    """

    def __init__(self, previous: PreviousChange) -> None:
        self.previous = previous
        self.cluster = Cluster.model_validate(previous.identity.spec)
        self._specs = {host.name: host for host in self.cluster.all_hosts}
        self._hosts = {host.name: host for host in previous.hosts}
        self._plans: dict[str, BundlePlan] = {}
        bootstraps = {host.name: BootstrapConfig(host.initial_cluster, host.state) for host in previous.hosts}
        self._renderer = Renderer(self.cluster, previous.identity.token, bootstraps)

    def derive_fields(self, record: ChangeRecord, cluster: Cluster, bundles: Sequence[BundlePlan]) -> dict[str, Any]:
        """Return the fields of ``record`` that compare it with the previous change.

        Args:
            record: The record, whose hosts and members must be complete.
            cluster: The specification after the change.
            bundles: The bundles of its hosts, in the same order.
        """
        differences = list_host_differences(self.cluster, cluster)
        edits = [SpecEdit(field=edit.field, old=edit.old, new=edit.new) for edit in differences]
        if record.sealed and not (self.previous.sealed or self.cluster.pki.has_host_keys):
            edits.append(SpecEdit(field="pki.seal", old="false", new="true"))
        key_host = self.cluster.ca_key_host
        loses_key = key_host != cluster.ca_key_host and any(host.name == key_host for host in record.hosts)
        new_control_planes = (host.name for host in record.control_plane_hosts if host.after is None)
        hosts = tuple(self._compare(bundle) for bundle in bundles if bundle.host in self._hosts)
        result = DiffResult(record.removed_members, (*record.added_members, *new_control_planes), hosts)
        name = self.previous.identity.name
        return {
            "after": name,
            "differences": tuple(edits),
            "ca_key_leaves": key_host if loses_key else "",
            "etcd_image_before": etcd_image(self.cluster),
            "compared_with": to_record_comparison(result, change=name, sha256=self.previous.sha256),
        }

    def list_restart_effects(self, bundle: BundlePlan) -> set[RestartEffect]:
        """Return the restarts that follow from the specifications alone, whatever files the history has recorded."""
        files = list_replaced_files(self._plan_previous(bundle), PlannedBundle(bundle))
        return {file.effect for file in files} - {NO_RESTART}

    def _compare(self, bundle: BundlePlan) -> ComparedHost:
        host = self._hosts[bundle.host]
        return diff_bundles(
            PlannedBundle(self._plan_previous(bundle).plan, host.bundlegen, host.files), PlannedBundle(bundle)
        )

    def _plan_previous(self, bundle: BundlePlan) -> PlannedBundle:
        """Return the bundle that this version would have built for the same host in the previous change."""
        if bundle.host not in self._plans:
            host, spec, new = self._hosts[bundle.host], self._specs[bundle.host], PlannedBundle(bundle)
            metadata = BundleMetadata(
                bundle.position, None, new.conf["ARCHITECTURE"], self.previous.sealed, bundle.items
            )
            self._plans[host.name] = plan_bundle(
                spec, self._renderer, metadata, self._list_pki_entries(host, spec, new)
            )
        return PlannedBundle(self._plans[bundle.host])

    def _list_pki_entries(self, host: PreviousHost, spec: AnyHostSpec, new: PlannedBundle) -> Iterator[BundleEntry]:
        """Yield the previous certificates. A private key is the same as the new one if its public key is."""
        cas = self.previous.cas[:1] if spec.role == layout.ROLE_MEMBER else self.previous.cas
        certificates = {**host.certificates, catalog.ETCD_CA: "".join(cas)}
        checksums = {entry.destination: entry.sha256 for entry in new.plan.entries}
        for file in catalog.host_pki_files(self.cluster, spec):
            path, pem = layout.pki_path(file.path), certificates[file.certificate].encode()
            if not file.private:
                yield make_entry(path, pem, file.mode, file.description)
                continue
            new_pem = new.content(f"{path.removesuffix('.key')}.crt") or pem
            is_same = certs.parse_certificate(pem).key_fingerprint == certs.parse_certificate(new_pem).key_fingerprint
            yield BundleEntry(path, file.mode, checksums.get(path, "") if is_same else "", 0, file.description, True)
