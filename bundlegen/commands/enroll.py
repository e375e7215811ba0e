"""The ``enroll`` command."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final, Literal

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.addresses import API_SERVER_PORT
from bundlegen.change.saved_stub import obtain_stub
from bundlegen.change.store_location import list_enrollment_warnings, require_expected_store
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.drive import list_script_lines, make_copy_step
from bundlegen.commands.options import OPTIONS
from bundlegen.errors import EXIT_OK, Problem, SpecError, UsageError
from bundlegen.host_files import enrollment_import
from bundlegen.host_files.enroll_script import list_signature_warnings, write_enroll_script
from bundlegen.output.directory import require_output_outside_store
from bundlegen.payload.downloads import read_downloads
from bundlegen.pki.host_keys import fingerprint_key_set
from bundlegen.plan.host_keys import list_host_keys
from bundlegen.record.visit import name_drive_directory
from bundlegen.spec.load import load_spec
from bundlegen.spec.model import AnyHostSpec, Cluster
from bundlegen.steps import OperatorStep, format_steps
from bundlegen.store import history_file, signing_keys
from bundlegen.store.entries import HistoryEntry, Request
from bundlegen.store.history import History
from bundlegen.store.store import load_recorded_specs
from bundlegen.store.stored_payload import StoredArchive
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.files import get_path_variable
from bundlegen.system.invocation import SPEC, Command, get_invocation
from bundlegen.system.prose import Remark
from bundlegen.system.text import format_table, pluralize, truncate_list
from bundlegen.verify.signature import list_refusal_warnings

_STATE_DESCRIPTIONS: Final = {
    "missing": "not enrolled",
    "enrolled": "enrolled, no certificates yet",
    "certified": "has certificates",
}
_REPLACEMENT_NOTE: Final = "A machine that does not have its address yet asks which host it will be."


class EnrollHostOutput(TypedDict):
    """The keys of one host. ``imported`` is true if this run added them to the store."""

    name: str
    state: Literal["missing", "enrolled", "certified"]
    fingerprint: str | None
    imported: bool


class EnrollOutput(TypedDict):
    """The enrollment state of a cluster. ``script`` and its ``sha256`` are null if files were imported instead."""

    format: Literal[1]
    cluster: str
    script: str | None
    sha256: str | None
    hosts: list[EnrollHostOutput]


JsonOutput = EnrollOutput


def run(arguments: Arguments, console: Console) -> int:
    """Write ``enroll.run`` or, if files are given, import the public keys that hosts wrote with it."""
    if arguments.paths and arguments.sign_key is not None:
        raise UsageError(f"--sign-key signs {layout.ENROLL_SCRIPT}, but this command imports files", hint="remove it")
    if arguments.paths and arguments.stolen:
        raise UsageError("--stolen cannot be used when importing files", hint="report the theft first, without PATH")
    cluster, archives = _load_cluster(arguments)
    for urgent_warning in list_enrollment_warnings(cluster, arguments.pki):
        console.warn(urgent_warning)
    directory = arguments.output / cluster.name / layout.ENROLL_DIR
    checksum, imported, is_signed = None, set(), False
    if arguments.paths:
        files, unused = enrollment_import.read_enrollments(arguments.paths)
        for file in unused:
            console.info(f"skipped {file.name}: it {file.reason}")
        files, outdated = enrollment_import.separate_outdated(
            files, history_file.load_history(arguments.pki / cluster.name)
        )
        for outdated_file in outdated:
            console.info(f"skipped {outdated_file.name}: it is from an earlier enrollment")
        results = enrollment_import.import_enrollments(arguments.pki, cluster, files)
        imported = {result.host for result in results if result.is_new}
        known_note = f"; the store already had {len(results) - len(imported)}" if len(results) > len(imported) else ""
        console.info(f"imported {pluralize(len(imported), 'new enrollment')}{known_note}")
    else:
        require_output_outside_store(directory, arguments.pki)
        stub = obtain_stub(arguments.pki / cluster.name)
        if stolen := list(dict.fromkeys(arguments.stolen.replace(",", " ").split())):
            enrollment_import.record_stolen_keys(arguments.pki, cluster.name, stolen)
            console.info(f"marked the keys of {', '.join(stolen)} as stolen; they work until you rotate the CA")
        warnings = list_signature_warnings(cluster, directory, arguments.sign_key, "enroll")
        keys = signing_keys.load_keys(arguments.pki / cluster.name)
        checksum = write_enroll_script(
            cluster, directory, stub, clock.now(), keys, arguments.sign_key, archives=archives
        )
        warnings += list_refusal_warnings(directory, arguments.sign_key, cluster.trust)
        is_signed = not warnings if cluster.trust else bool(keys)
        for warning in warnings:
            console.warn(warning)

    history = history_file.load_history(arguments.pki / cluster.name)
    hosts = [_describe_host(host.name, history, imported=host.name in imported) for host in cluster.all_hosts]
    if arguments.json:
        script = None if checksum is None else str(directory / layout.ENROLL_SCRIPT)
        output: EnrollOutput = {
            "format": 1,
            "cluster": cluster.name,
            "script": script,
            "sha256": checksum,
            "hosts": hosts,
        }
        console.print_json(output)
    elif checksum is None:
        console.print_summary("\n".join([_format_hosts(hosts), "", *_list_build_steps(cluster, hosts, history)]))
    else:
        missing = [spec for spec, host in zip(cluster.all_hosts, hosts, strict=True) if host["state"] == "missing"]
        can_be_applied = is_signed and _may_have_verifier(history, directory.parent)
        steps = _list_enrollment_steps(cluster, missing, directory, checksum, history, can_be_applied=can_be_applied)
        console.print_summary([_format_hosts(hosts), "", *steps])
        console.print_closing(f"{layout.ENROLL_SCRIPT} is ready in {directory}.")
    return EXIT_OK


def _load_cluster(arguments: Arguments) -> tuple[Cluster, Sequence[StoredArchive] | None]:
    """Load the specification, and check that it uses host keys and that its store is where it is expected.

    Returns:
        The specification, and its image archives if they are needed and can be identified.
    """
    # The cluster may be adopted next. If it is not, the build applies the stricter rules.
    load = partial(load_spec, arguments.spec, recorded=partial(load_recorded_specs, arguments.pki), may_be_running=True)
    loaded = load(with_images=False)
    archives = None
    if not arguments.paths:
        # enroll.run carries neither binaries nor images, but it checks the host against them.
        latest_change = history_file.load_history(arguments.pki / loaded.cluster.name).latest
        cluster_output = arguments.output / loaded.cluster.name
        try:
            downloads = read_downloads(
                load(defer_download_problems=True), latest_change, cluster_output, are_optional=True
            )
            loaded, archives = downloads.spec, downloads.archives
        except SpecError:
            # Hosts may enroll before the images have been downloaded.
            if loaded.cluster.binaries is not None:
                raise
    cluster = loaded.cluster
    if not cluster.pki.has_host_keys:
        message = "is not host, so the workstation generates the keys and hosts do not enroll"
        hint = "to generate the keys on the hosts, set pki.keys to host"
        raise SpecError([Problem(loaded.locate_field(("pki", "keys")), "pki.keys", message, hint)])
    request = Request(operation="" if cluster.pki.ca_files is None else "adopt")
    history = history_file.load_history(arguments.pki / cluster.name)
    require_expected_store(arguments.spec, cluster, arguments.pki, arguments.output, request, history, existing=False)
    return cluster, archives


def _describe_host(name: str, history: History, *, imported: bool) -> EnrollHostOutput:
    keys = list_host_keys(name, history, history.key_offers_by_host.get(name, ()))
    if keys.enrolled:
        return {
            "name": name,
            "state": "enrolled",
            "fingerprint": fingerprint_key_set(keys.enrolled),
            "imported": imported,
        }
    if keys.current and not history.is_stolen(keys.current):
        return {
            "name": name,
            "state": "certified",
            "fingerprint": fingerprint_key_set(keys.current),
            "imported": imported,
        }
    return {"name": name, "state": "missing", "fingerprint": None, "imported": False}


def _format_hosts(hosts: Sequence[EnrollHostOutput]) -> str:
    rows = [(host["name"], host["fingerprint"] or "-", _STATE_DESCRIPTIONS[host["state"]]) for host in hosts]
    return format_table(("HOST", "KEY FINGERPRINT", "STATE"), rows)


def _may_have_verifier(history: History, cluster_output: Path) -> bool:
    """Return whether a change, an enrollment or an image may have given a host the command that verifies a script."""
    has_image = any((cluster_output / layout.PACKER_DIR).rglob(layout.bundle_name(layout.BASE_BUNDLE_NAME)))
    has_trust = history.latest is not None and bool(history.latest.spec.get("trust"))
    return has_trust or has_image or any(offer.verifier for offer in history.key_offers)


def _list_enrollment_steps(
    cluster: Cluster,
    hosts: Sequence[AnyHostSpec],
    directory: Path,
    checksum: str,
    history: History,
    *,
    can_be_applied: bool,
) -> list[str]:
    """Return the steps that enroll ``hosts``. Every indented line is a command."""
    drive = name_drive_directory(cluster.name, layout.ENROLL_DIR)
    targets = "each host that is not enrolled" if hosts else "each host that needs new keys, such as a replaced machine"
    lines = list_script_lines(
        layout.ENROLL_SCRIPT, drive, checksum, has_signer=cluster.trust is not None, can_be_applied=can_be_applied
    )
    lines += [Remark(_REPLACEMENT_NOTE)] if history.latest else []
    lines += map(
        Remark, ("It also checks the host. Fix any failed check while you are there.", _describe_ports(cluster))
    )
    steps = [
        make_copy_step(directory, drive),
        OperatorStep(f"Run it on {targets}, and write down the key fingerprint that it prints.", lines),
        OperatorStep(
            "Import the public keys from the drive, and compare the fingerprints:",
            [f"{Command('enroll', SPEC, drive, without=('--sign-key',))}"],
        ),
    ]
    heading = f"Wrote {directory / layout.ENROLL_SCRIPT}. It is the same for all hosts and contains no secrets."
    return [heading, f"SHA-256: {checksum}", *format_steps(steps)]


def _describe_ports(cluster: Cluster) -> str:
    """Return the preparation that no check of a single host can confirm."""
    text = (
        f"It cannot check the firewall: on a member, open TCP port {cluster.ports.client} to the members and the "
        f"control planes, and port {cluster.ports.peer} to the members."
    )
    return f"{text} On a control plane, open port {API_SERVER_PORT}." if cluster.control_planes else text


def _list_build_steps(cluster: Cluster, hosts: Sequence[EnrollHostOutput], history: History) -> list[str]:
    """Return what to do after an import. Every indented line is a command."""
    # With its report, a host that has certificates prints the fingerprint of spare keys, which the table lacks.
    others = " Ignore the hosts that have certificates." if any(host["state"] == "certified" for host in hosts) else ""
    lines = [
        f"Compare each fingerprint with the one that its host printed.{others}",
        "If they differ, this is not the file that the host wrote: do not build, and enroll that host again.",
    ]
    existing = {host["name"] for host in hosts if history.latest_change_for(host["name"]) is not None}
    missing = [host["name"] for host in hosts if host["state"] == "missing" and host["name"] not in existing]
    enrolled = [host["name"] for host in hosts if host["state"] == "enrolled"]
    if missing:
        return [*lines, "", f"These hosts still have to enroll: {', '.join(truncate_list(missing, 7))}"]
    if history.latest is not None and history.latest.public_keys and (again := [n for n in enrolled if n in existing]):
        lines += ["", *_list_certification_steps(again, history.latest, history)]
        if history.latest.operation == "create" and not history.hosts_touched_by(history.latest):
            lines.append("If the cluster is not installed yet, withdraw its change and build again instead:")
            lines += [f"  {Command('withdraw', SPEC, without=('--sign-key',))}", f"  {Command('build', SPEC)}"]
        if any(history.is_stolen(keys) for keys in history.latest.public_keys.values()):
            lines.append("The stolen keys work until you rotate the CA, which also certifies the new keys:")
            lines.append(f"  {Command('rotate-ca', SPEC)}")
        enrolled = [name for name in enrolled if name not in existing]
    if enrolled:
        lines += ["", "Then build the bundles:", f"  {Command('build', SPEC)}"]
    has_key = get_path_variable(OPTIONS["--sign-key"].variable) or "--sign-key" in get_invocation().options
    if cluster.trust is not None and not has_key and any(host["state"] == "enrolled" for host in hosts):
        lines.append("The hosts require signatures, so add --sign-key KEY, or set BUNDLEGEN_SIGN_KEY.")
    if enrolled and history.latest is None:
        if cluster.pki.ca_files is None and not cluster.pki.encrypt_ca_key:
            lines.append("To protect the new CA key with a passphrase, add --encrypt-ca-key.")
        lines += [
            f"That creates an empty cluster. To move the data of an existing etcd in, run: {Command('restore', SPEC)}",
            "To take over a cluster that is already running on these hosts, use adopt instead of build.",
        ]
    return lines


def _list_certification_steps(hosts: Sequence[str], latest: HistoryEntry, history: History) -> list[str]:
    """Return the commands that certify the keys of hosts that have enrolled again, the likeliest first."""
    members = [name for name in hosts if name in latest.members_by_name]
    finished = history.hosts_that_completed(latest)
    lines = []
    if members and latest.operation == "restore" and not set(members) <= set(finished):
        lines.append(f"If the cluster of {latest.name} has no quorum yet, build the restore again:")
        lines.append(f"  {Command('restore', SPEC, '--snapshot', f'sha256:{latest.request.snapshot}', '--new')}")
    elif len(members) == 1 and len(latest.members_by_name) > 1:
        lines.append(f"If {members[0]} has a new machine or address, and all other members are healthy, run:")
        lines.append(f"  {Command('replace', SPEC, members[0])}")
    lines.append("To certify the new keys of control planes, and of members that still have their data, run:")
    lines.append(f"  {Command('renew', SPEC, *hosts)}")
    if members:
        lines += ["After any other failure, find out what to build:", f"  {Command('diagnose', SPEC)}"]
    return lines
