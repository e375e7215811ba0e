"""The steps that give the workstation a working store, and the hosts bundles with valid certificates."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from bundlegen import layout, upstream
from bundlegen.bundle.member import build_new_cluster_bootstrap
from bundlegen.recovery.assessment.timeline import has_expired_certificates, is_unproven
from bundlegen.recovery.inputs.site import CaState
from bundlegen.recovery.steps import builds, payload
from bundlegen.recovery.steps.machine_state import Machine
from bundlegen.recovery.steps.runbook import Runbook
from bundlegen.steps import Fetch
from bundlegen.store.entries import (
    BOOTSTRAP_FILE,
    INHERITED_TOKEN_PATTERN,
    MAX_SUPERSEDED_NUMBER,
    SUPERSEDES_FILE,
    TOKEN_FILE,
    Request,
)
from bundlegen.system.invocation import Command, quote_path

_CA_FILES: Final = ("ca.crt", "ca.key")


def rebuild_store(runbook: Runbook) -> None:
    """Adopt the cluster into a new store, with its current CA if the key of that CA can be found."""
    site, change = runbook.site, runbook.survey.timeline.current
    machines = runbook.machines
    suffix = f"outdated-{site.now:%Y%m%dT%H%M%SZ}"
    _set_outdated_files_aside(runbook, suffix)
    _start_new_store(runbook)
    keeps_ca = _provide_current_ca(runbook, machines, Path(f"{site.store}.{suffix}"))
    if not keeps_ca:
        _unpin_ca(runbook)
    _undo_unproven_edits(runbook)
    _keep_etcd_version(runbook, is_adoption=keeps_ca)
    payload.require_downloads(runbook)
    builds.prepare_spec(runbook, change.members)
    builds.enroll(runbook, machines)
    # The bundles of an adoption need a healthy cluster, but those that follow work in any state.
    description = "Start a new store. Do not run these bundles."
    if keeps_ca:
        builds.build_change(runbook, description, Request(operation="adopt"))
    else:
        is_encrypted = site.encrypts_ca_key and site.cluster.pki.ca_files is None
        builds.build_change(runbook, description, Request(), *(["--encrypt-ca-key"] if is_encrypted else []))
    runbook.changes[-1] = replace(runbook.changes[-1], hosts=frozenset())
    if keeps_ca:
        builds.build_change(runbook, "Build bundles with new certificates.", Request(operation="renew"))
    else:
        # The new store already has an external CA as its active one.
        rotation = Request(operation="rotate-ca", now=True, new=site.cluster.pki.ca_files is not None)
        description = (
            "Replace the hosts' CA in one round, because the new store cannot use it. The members keep their data, but "
            "the cluster is down from the first of these bundles until a majority has run them."
        )
        builds.build_change(runbook, description, rotation)


def list_lapses(runbook: Runbook) -> Iterator[str]:
    """Yield each protection that the steps may leave off, and how to turn it on."""
    site, latest = runbook.site, runbook.site.history.latest
    is_from_host = any(item.destination == site.store / "ca/ca.key" for step in runbook.steps for item in step.fetch)
    is_plain = is_from_host or not (site.encrypts_ca_key or site.cluster.pki.ca_files)
    if runbook.survey.timeline.needs_adoption and is_plain:
        command = Command("encrypt-ca-key", site.cluster.name)
        yield f"The CA key in the new store is not encrypted. To encrypt it after the steps, run: {command}"
    had_trust = any(report.installed and report.installed.has_verifier for report in runbook.survey.reports)
    if site.cluster.trust is None and (had_trust or (latest and latest.spec.get("trust"))):
        yield (
            "The steps verify no signature, and may leave the hosts without that protection. Afterward, put trust back "
            f"in {site.spec} with a new key, build with --sign-key, and run that change: bundlegen help protect-bundles"
        )


def _undo_unproven_edits(runbook: Runbook) -> None:
    """Keep a change that no member has completed out of a new store, whose bundles would install it everywhere."""
    reports = runbook.survey.reports
    for change in sorted({report.interrupted_change for report in reports}):
        if is_unproven(change, reports):
            description = (
                f"In {runbook.site.spec}, undo the edits of {change}, if it has them. No report shows a member that "
                "runs with them. After the recovery, repeat those that you still want."
            )
            expected = "The file has the settings that the other members use."
            runbook.steps.append(runbook.editor.edit_by_hand(description, expected))


def _keep_etcd_version(runbook: Runbook, *, is_adoption: bool) -> None:
    """Add a step that sets ``etcd.imageTag`` if a new store would choose another etcd than the members run."""
    site = runbook.site
    installations = (member.report.installed for member in runbook.survey.members if member.report)
    images = (installed.etcd_image for installed in installations if installed and installed.etcd_image)
    tags = {image.partition("@")[0].rpartition(":")[2] for image in images}
    default = site.cluster.kubernetes.etcd_tag if is_adoption else upstream.get_default_version("etcd")
    if not site.names_etcd_tag and tags - {default}:
        # In an unfinished upgrade, the older etcd may be unable to read the data of the newer one.
        tag = max(tags, key=lambda tag: [*map(int, re.findall(r"[0-9]+", tag))])
        runbook.steps.append(runbook.editor.set_etcd_tag(tag))


def _set_outdated_files_aside(runbook: Runbook, suffix: str) -> None:
    site = runbook.site
    reason = (
        "If a colleague's copy or a backup of the store has the hosts' latest change, use that instead and run "
        "diagnose again."
    )
    if site.has_store:
        old, new = quote_path(site.store), quote_path(f"{site.store}.{suffix}")
        description = f"Move {site.store} aside, because it does not match the hosts. {reason}"
        runbook.add_workstation_step(description, f"test ! -e {old} || mv {old} {new}", "No output.")
    # The reports, enrollment files and snapshots stay, because later steps refer to them.
    old, new = quote_path(site.output), quote_path(f"{site.output}.{suffix}")
    changes = f"find {old}/ -mindepth 1 -maxdepth 1 -type d \\( -name create -o -name '[0-9]*-*' \\)"
    runbook.add_workstation_step(
        f"Move the changes in {site.output} aside, because the new store will not have them. {reason}",
        f"mkdir -p {old} {new} && {changes} -exec mv {{}} {new} \\;",
        "No output.",
    )


def _start_new_store(runbook: Runbook) -> None:
    """Add the step that tells the new store what it supersedes: the changes that the reports show, and no later one."""
    store, reports = runbook.site.store, runbook.survey.reports
    names = {name for report in reports for name in (report.interrupted_change, report.uninstalled_change)}
    names |= {report.installed.change for report in reports if report.installed}
    changes = [(layout.parse_change_number(name) or 0, name) for name in names]
    number, name = max((change for change in changes if change[0] <= MAX_SUPERSEDED_NUMBER), default=(0, ""))
    runbook.forecast.start_new_store(number)
    if not number:
        return
    files = {SUPERSEDES_FILE: name}
    # With other bootstrap settings, the next change would restart etcd only to bring flags that it no longer reads.
    tokens = {report.installed.token for report in reports if report.installed} - {""}
    if len(tokens) == 1 and re.fullmatch(INHERITED_TOKEN_PATTERN, token := tokens.pop()):
        files[TOKEN_FILE] = token
    writes = " && ".join(f"echo {text} > {quote_path(store / file)}" for file, text in files.items())
    installations = (member.report.installed for member in runbook.survey.members if member.report)
    if bootstraps := [
        f"{item.host} {item.initial_state or 'new'} {item.initial_cluster}"
        for item in filter(None, installations)
        if item.initial_cluster
        and (item.initial_cluster, item.initial_state or "new") != build_new_cluster_bootstrap(runbook.site.cluster)
    ]:
        writes += f" && printf '%s\\n' {shlex.join(bootstraps)} > {quote_path(store / BOOTSTRAP_FILE)}"
    runbook.add_workstation_step(
        f"Record that the new store supersedes {name}, the latest change that a host has run.",
        f"(umask 077 && mkdir -p {quote_path(store)} && {writes})",
        "No output.",
    )


def _provide_current_ca(runbook: Runbook, machines: Sequence[Machine], old_store: Path) -> bool:
    """Add the steps that put the hosts' CA into the new store. Return False if the hosts need a new CA."""
    site = runbook.site
    installed = [
        (machine, machine.report.installed) for machine in machines if machine.report and machine.report.installed
    ]
    fingerprints = {installation.ca_fingerprint for _, installation in installed} - {""}
    horizon = site.now + site.cluster.pki.certificate_validity_period
    is_usable = len(fingerprints) == 1 and all(
        datetime.fromtimestamp(min(installation.ca_not_after, 2**34), UTC) > horizon
        for _, installation in installed
        if installation.ca_not_after
    )
    if site.cluster.pki.ca_files is not None:
        _ask_for_external_ca(runbook)
        return (is_usable or not fingerprints) and (not site.external_ca or fingerprints <= {site.external_ca})
    if not is_usable:
        return False
    ca_dir = site.store / "ca"
    create = f"(umask 077 && mkdir -p {quote_path(ca_dir)})"
    old_dir = site.ca_dirs.get(next(iter(fingerprints)))
    if old_dir is not None and not site.is_passphrase_lost:
        sources = " ".join(quote_path(old_store / old_dir.name / name) for name in _CA_FILES)
        command = f"{create} && cp -p {sources} {quote_path(ca_dir)}"
        runbook.add_workstation_step("Copy the CA to the new store.", command, "No output.")
        return True
    key_host = next((machine for machine, installation in installed if installation.has_ca_key), None)
    if key_host is None:
        return False
    runbook.add_workstation_step("Create the directory for the CA.", create, "No output.")
    paths = [layout.pki_path(f"etcd/{name}") for name in _CA_FILES]
    runbook.add_host_step(
        key_host,
        "Take the CA and its private key to the workstation. The key is a secret.",
        f"ls {' '.join(paths)}",
        "Both files exist.",
        fetch=[Fetch(path, ca_dir / name) for path, name in zip(paths, _CA_FILES, strict=True)],
    )
    files = " ".join(quote_path(ca_dir / name) for name in _CA_FILES)
    runbook.add_workstation_step("Make both files private.", f"chmod 600 {files}", "No output.")
    return True


def needs_new_bundle(runbook: Runbook, machine: Machine) -> bool:
    """Return whether the newest bundle of a host cannot bring its machine back."""
    name = machine.target.name
    change = runbook.find_newest_change(name)
    if change is None or not runbook.survey.has_usable_bundle(change, name, machine.report):
        return True
    # The machine may have run a change that was withdrawn afterward.
    if machine.change_number > change.number and machine.report is not None:
        return True
    # The installer of another release may be unable to start a member that is down. That is no reason for a new CA.
    installed, site = machine.report.installed if machine.report else None, runbook.site
    is_other_release = installed is not None and installed.change == change.name and not installed.has_same_installer
    can_issue = runbook.ca_state is CaState.VALID and not site.ca_problem
    return name in change.members and is_other_release and can_issue


def has_expired(runbook: Runbook, machine: Machine) -> bool:
    """Return whether a certificate on the machine has expired."""
    return machine.report is not None and has_expired_certificates(machine.report, runbook.site.now)


def provide_certificates(runbook: Runbook, machines: Sequence[Machine], *, issues_later: bool) -> None:
    """Build a change with valid certificates for ``machines``, replacing the CA first if it cannot issue any.

    Args:
        runbook: The steps so far.
        machines: The machines that need a new bundle.
        issues_later: Whether a later step needs the CA, so that it must be usable even if ``machines`` is empty.
    """
    site = runbook.site
    if runbook.survey.timeline.needs_adoption:
        return
    has_lost_key = site.is_passphrase_lost and site.cluster.pki.ca_files is None
    if machines or issues_later or site.is_passphrase_lost:
        _ask_for_external_ca(runbook)
    members = runbook.changes[-1].members
    if has_lost_key or (runbook.ca_state is not CaState.VALID and (machines or issues_later)):
        builds.prepare_spec(runbook, members)
        _unpin_ca(runbook)
        exposed = [machine for machine in runbook.machines if machine.target.name in site.exposed_hosts]
        # Blank machines skip this change, and enroll later for their replacement.
        runners = [item for item in runbook.machines if item in machines or (item.report and item.report.installed)]
        builds.enroll(runbook, [*_list_keyless(runbook, runners, exposed), *exposed])
        is_renewal = runbook.ca_state is CaState.RENEWED and not has_lost_key
        builds.build_change(
            runbook,
            "Issue certificates under the renewed CA." if is_renewal else _explain_new_ca(runbook),
            Request(operation="rotate-ca", now=not is_renewal),
            *(["--encrypt-ca-key"] if has_lost_key else []),
        )
    elif machines:
        builds.prepare_spec(runbook, members)
        builds.enroll(runbook, _list_keyless(runbook, machines))
        names = () if len(machines) == len(runbook.machines) else tuple(machine.target.name for machine in machines)
        description = "The newest bundles are missing, expired or unusable, so build others with new certificates."
        builds.build_change(runbook, description, Request(operation="renew", hosts=names))


def _explain_new_ca(runbook: Runbook) -> str:
    """Return the description of the step that replaces the CA, with its reason and any way to avoid it."""
    reason = "The recovery needs new certificates, but the CA has expired or would expire before them."
    if runbook.site.is_passphrase_lost:
        reason = "The key of the CA cannot be used without its passphrase."
    elif runbook.ca_state is CaState.REPLACED:
        reason = (
            "The recovery needs new certificates, but pki.ca no longer holds the CA certificate that the hosts have. "
            "If that has not expired and you still have its files, put them back and run diagnose again instead."
        )
    return f"Replace the CA in one round, which causes downtime. {reason}"


def lacks_keys(runbook: Runbook, machine: Machine) -> bool:
    """Return whether the next change would certify keys that the machine does not hold."""
    name, timeline = machine.target.name, runbook.survey.timeline
    if machine.has_used_enrollment:
        return False
    change = timeline.find_newest_change(name)
    if change is None or machine.report is None:
        return change is None or name in runbook.survey.lost
    site = runbook.site
    needed = site.enrolled_key_ids.get(name) or change.details.bundles[name].key_ids | site.next_key_ids.get(
        name, frozenset()
    )
    return not needed <= machine.report.key_ids


def _list_keyless(runbook: Runbook, machines: Sequence[Machine], excluded: Sequence[Machine] = ()) -> list[Machine]:
    return [machine for machine in machines if lacks_keys(runbook, machine) and machine not in excluded]


def _unpin_ca(runbook: Runbook) -> None:
    """Add the step that lets the CA change, if the specification pins the current one."""
    site = runbook.site
    if site.cluster.pki.ca_fingerprint not in (None, site.external_ca):
        description = f"Delete pki.ca.fingerprint from {site.spec}. Pin the new CA after the recovery."
        runbook.steps.append(runbook.editor.edit_by_hand(description, "The field is gone."))


def _ask_for_external_ca(runbook: Runbook) -> None:
    """Add the step that only the issuer of an external CA can help with, if the CA cannot be used."""
    site = runbook.site
    files = site.cluster.pki.ca_files
    if files is None:
        return
    if site.is_passphrase_lost:
        certificate = "the same certificate" if site.external_ca else "the certificate that the hosts have"
        runbook.add_workstation_step(
            f"Have the issuer of the CA export its key again with a new passphrase and {certificate}, and replace the "
            "files that pki.ca names. If you get another certificate or a new CA instead, put it in their place, and "
            "run diagnose again without --lost-passphrase.",
            None,
            "You know the passphrase of the CA key.",
        )
    if runbook.ca_state is CaState.ENDING:
        runbook.add_workstation_step(
            f"Have the CA certificate renewed, and replace {files.certificate}. It has expired, or would expire before "
            "new certificates do.",
            None,
            "The file holds a CA certificate that outlasts pki.certificateValidityPeriod.",
        )
