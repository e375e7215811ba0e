"""Reading of everything that the recovery planner needs to know about the workstation. Nothing is written or locked."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import NoReturn

from bundlegen import layout
from bundlegen.errors import MissingFilesError, StoreError
from bundlegen.forks import contradictions
from bundlegen.payload.payload_file import can_export_payload_file
from bundlegen.pki.authority import Authority
from bundlegen.pki.validation import parse_certificate
from bundlegen.plan.defaults import postpone_defaults
from bundlegen.plan.host_keys import classify_key_reuse, list_host_keys
from bundlegen.plan.recorded_spec import list_host_differences, load_recorded_cluster
from bundlegen.recovery.inputs.changes import compute_key_ids, list_edited_fields, plan_details, summarize_changes
from bundlegen.recovery.inputs.site import CaState, ChangeDetails, Site, SourceText
from bundlegen.recovery.steps.spec_edits import QUOTA_SOURCE
from bundlegen.spec.load import LoadedSpec
from bundlegen.spec.model import Cluster
from bundlegen.status.cluster_status import find_first_expiry
from bundlegen.store import authorities, external_ca, generated_ca, history_file, key_pairs, signing_keys, store_json
from bundlegen.store.entries import HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.passphrases import get_passphrases
from bundlegen.store.private_files import STORE_JSON, read_private_file, require_private_dir
from bundlegen.store.store_json import StoreInfo
from bundlegen.store.unlock_codes import find_lost_codes
from bundlegen.store.ways_out import format_before_rebuild


def load_site(loaded: LoadedSpec, pki: Path, output: Path, now: datetime) -> Site:
    """Return the state of the specification, the store and the output directory.

    Raises:
        StoreError: The store is damaged or inaccessible, or was written by bundlegen 0.1.
    """
    cluster = loaded.cluster
    store = pki / cluster.name
    has_store = os.path.lexists(store)
    if has_store:
        require_private_dir(store)
    history = history_file.load_history(store)
    external, ca_problem = _load_external_ca(cluster, store)
    wants_encryption = cluster.pki.encrypt_ca_key
    site = Site(
        cluster=cluster,
        spec=loaded.path,
        store=store,
        output=output / cluster.name,
        now=now,
        has_store=has_store,
        signing_keys=frozenset(signing_keys.load_keys(store)),
        external_ca="" if external is None else external.fingerprint,
        ca_state=_judge_ca(cluster, None, external, now),
        ca_problem=ca_problem,
        names_etcd_tag=(loaded.tree.data.get("etcd") or {}).get("imageTag") is not None,
        can_append_etcd=_can_append_etcd(loaded),
        sources=dict(_locate_members(loaded)) | _locate_quota(loaded),
        encrypts_ca_key="encrypted-ca-key" in history.features if wants_encryption is None else wants_encryption,
    )
    if conflict := contradictions.find_store_contradiction(store, history):
        text = format_before_rebuild(conflict.message, conflict.ways)
        return replace(site, history=history, store_conflict=text, ca_dirs=contradictions.list_generated_cas(store))
    info, latest = store_json.load_store_info(store / STORE_JSON, cluster.name), history.latest
    if latest is None:
        return replace(site, history=history)
    if info is None:
        raise StoreError(f"{store / STORE_JSON} is missing", hint="restore it from a backup")

    fingerprints = dict.fromkeys(ca for change in history.changes for ca in change.cas)
    try:
        cas = {ca: authorities.ca_certificate_path(store, info, ca) for ca in fingerprints}
    except MissingFilesError as error:
        text = format_before_rebuild(f"{error.message}.", [f"To keep this store, {error.hint}"])
        return replace(site, history=history, store_conflict=text, ca_dirs=contradictions.list_generated_cas(store))

    recorded = load_recorded_cluster(latest, cluster)
    edits = list_host_differences(recorded, postpone_defaults(_with_recorded_binaries(cluster, recorded), recorded))
    withdrawn = map(
        history.find_by_number, set(range(1, history.next_number)) - {item.number for item in history.changes}
    )
    unknown = contradictions.find_output_contradiction(store, history, site.output)
    offers = history.key_offers_by_host
    inventories = {
        host.name: list_host_keys(host.name, history, offers.get(host.name, ())) for host in cluster.all_hosts
    }
    return replace(
        site,
        changes=tuple(summarize_changes(history, info.token, partial(_load_details, site, info, history, external))),
        cluster=_with_recorded_binaries(cluster, recorded),
        history=history,
        can_write_payload=can_export_payload_file(loaded.path, pki, latest, site.output),
        withdrawn=frozenset(change.name for change in withdrawn if change),
        ca_state=site.ca_state if external else _judge_ca(cluster, _read_ca(cas[latest.cas[-1]]), None, now),
        ca_problem=ca_problem or _find_passphrase_problem(cas[latest.cas[-1]]),
        ca_dirs={ca: path.parent if path and path.name == key_pairs.CA_FILES[0] else None for ca, path in cas.items()},
        unbuilt_edits=list_edited_fields(edits),
        enrolled_key_ids={name: compute_key_ids(keys.enrolled) for name, keys in inventories.items() if keys.enrolled},
        next_key_ids={name: compute_key_ids(keys.next) for name, keys in inventories.items() if keys.next},
        exposed_hosts=frozenset(
            name
            for name, keys in latest.public_keys.items()
            if history.is_stolen(keys) or classify_key_reuse(name, keys, history) == "workstation"
        ),
        lost_codes=frozenset(find_lost_codes(store, history)),
        output_conflict=None if unknown is None else (unknown.message, unknown.command),
    )


def _load_details(
    site: Site, info: StoreInfo, history: History, external: Authority | None, entry: HistoryEntry
) -> ChangeDetails:
    """Plan a change again, and read its certificates."""
    details, cluster = plan_details(history, entry, site.cluster)
    hosts = {host.name: host for host in cluster.all_hosts}
    bundles = {
        name: bundle._replace(
            expiry=find_first_expiry(site.store, info, entry, cluster, hosts[name])[0] if name in hosts else None,
            exists=(site.output / entry.name / layout.bundle_name(name)).is_file(),
        )
        for name, bundle in details.bundles.items()
    }
    signer = _read_ca(authorities.ca_certificate_path(site.store, info, entry.cas[-1]))
    ca_state = _judge_ca(site.cluster, signer, external, site.now, is_rotating=len(entry.cas) > 1)
    return details._replace(bundles=bundles, ca_state=ca_state)


def _with_recorded_binaries(cluster: Cluster, recorded: Cluster) -> Cluster:
    """Return ``cluster`` with the recorded binaries, because the files are not read and may be lost."""
    return (
        cluster.model_copy(update={"binaries": recorded.binaries})
        if cluster.binaries and recorded.binaries
        else cluster
    )


def _load_external_ca(cluster: Cluster, store: Path) -> tuple[Authority | None, str]:
    """Return the CA in ``pki.ca`` if it can be read, and the error with which a build would refuse it."""
    files = cluster.pki.ca_files
    if files is None:
        return None, ""
    try:
        ca = external_ca.load_external_ca(files, store)
    except StoreError as error:
        return None, "; ".join(error.lines())
    return ca, _find_key_problem(ca)


def _find_passphrase_problem(certificate: Path | None) -> str:
    """Return the error with which a build would refuse the passphrase of a generated CA, if any."""
    if certificate is None or certificate.parent != generated_ca.find_encrypted_ca_dir(certificate.parent.parent):
        return ""
    ca = generated_ca.load_generated_ca(certificate.parent)
    return "" if ca is None else _find_key_problem(ca)


def _find_key_problem(ca: Authority) -> str:
    """Try the passphrase file on the CA's key. Without one, the step that needs the key prompts for its passphrase."""
    try:
        if get_passphrases().file is not None:
            ca.load_key()
    except StoreError as error:
        return "; ".join(error.lines())
    return ""


def _read_ca(path: Path | None) -> Authority | None:
    if path is None:
        return None
    with key_pairs.translate_damage_errors(path, "restore it from a backup"):
        return Authority(parse_certificate(read_private_file(path)), _refuse_key)


def _refuse_key() -> NoReturn:
    raise StoreError("only the certificate of this CA was read")


def _judge_ca(
    cluster: Cluster, active: Authority | None, external: Authority | None, now: datetime, *, is_rotating: bool = False
) -> CaState:
    """Compare the store's CA with the one in ``pki.ca``, and with the lifetime of new certificates."""
    signer = external or active
    if signer is not None and signer.certificate.not_valid_after_utc < now + cluster.pki.certificate_validity_period:
        return CaState.ENDING
    if active is None or external is None or external == active or is_rotating:
        return CaState.VALID
    is_renewal = external.is_renewal_of(active) and active.certificate.not_valid_after_utc > now
    return CaState.RENEWED if is_renewal else CaState.REPLACED


def _can_append_etcd(loaded: LoadedSpec) -> bool:
    """Return whether the file is a block mapping in UTF-8 that has no ``etcd``, and no marker that ends it."""
    text = loaded.path.read_bytes()
    is_open_block = re.search(rb"(?m)^hosts:", text) and not re.search(rb"(?m)^(\{|\.\.\.)", text)
    return bool(is_open_block) and "etcd" not in loaded.tree.data


def _locate_quota(loaded: LoadedSpec) -> dict[tuple[str, str], SourceText]:
    """Return the position of the quota, if it is the only occurrence of that number on its line."""
    _, flag = QUOTA_SOURCE
    value, (line, _) = loaded.cluster.etcd.flags.get(flag), loaded.tree.get_position(("etcd", "extraArgs", flag))
    text = "".join(loaded.path.read_bytes().decode(errors="replace").split("\n")[line - 1 : line])
    is_editable = value and flag in text and text.count(value) == 1
    return {QUOTA_SOURCE: SourceText(line, line, value)} if value and is_editable else {}


def _locate_members(loaded: LoadedSpec) -> Iterator[tuple[tuple[str, str], SourceText]]:
    """Yield the position of each value that can be edited by its line number, and of each item on lines of its own."""
    lines = loaded.path.read_bytes().decode(errors="replace").split("\n")
    line_numbers: dict[object, set[int]] = {}
    for path, (line, _) in loaded.tree.positions.items():
        if path[:1] == ("hosts",) and len(path) > 1:
            line_numbers.setdefault(path[1], set()).add(line)
    for index, host in enumerate(loaded.cluster.hosts):
        first, last = min(line_numbers[index]), max(line_numbers[index])
        text = "\n".join(lines[first - 1 : last])
        is_balanced = text.count("{") == text.count("}") and text.count("[") == text.count("]")
        if text.lstrip().startswith("- ") and is_balanced and not set("&*") & set(text):
            yield (host.name, ""), SourceText(first, last)
        for field in ("address", "machineID"):
            value, (line, _) = (
                loaded.tree.data["hosts"][index].get(field),
                loaded.tree.get_position(("hosts", index, field)),
            )
            if isinstance(value, str) and line <= len(lines) and value in lines[line - 1]:
                yield (host.name, field), SourceText(line, line, value)
