"""The ``report`` command."""

from __future__ import annotations

from functools import partial
from typing import Literal

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.change.saved_stub import obtain_stub
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.drive import list_script_lines, make_copy_step
from bundlegen.errors import EXIT_OK, SpecError
from bundlegen.host_files.enroll_script import list_signature_warnings, write_enroll_script
from bundlegen.output.directory import require_output_outside_store
from bundlegen.payload.downloads import read_downloads
from bundlegen.record.visit import name_drive_directory
from bundlegen.spec.load import load_spec
from bundlegen.spec.model import Cluster
from bundlegen.steps import OperatorStep, format_steps
from bundlegen.store import history_file, signing_keys
from bundlegen.store.store import load_recorded_specs
from bundlegen.store.stored_payload import StoredArchive
from bundlegen.system import clock
from bundlegen.system.console import Console
from bundlegen.system.invocation import SPEC, Command
from bundlegen.system.prose import Remark
from bundlegen.verify.signature import list_refusal_warnings


class ReportOutput(TypedDict):
    """The script that writes a report on any machine, and its checksum."""

    format: Literal[1]
    cluster: str
    script: str
    sha256: str


JsonOutput = ReportOutput


def run(arguments: Arguments, console: Console) -> int:
    """Write ``report.run``. It needs neither the store nor the downloads, because they may be what is lost."""
    cluster, archives = _load_cluster(arguments)
    directory = arguments.output / cluster.name / layout.REPORT_DIR
    require_output_outside_store(directory, arguments.pki)
    stub = obtain_stub(arguments.pki / cluster.name)
    warnings = list_signature_warnings(cluster, directory, arguments.sign_key, "report")
    keys = signing_keys.load_keys(arguments.pki / cluster.name)
    checksum = write_enroll_script(cluster, directory, stub, clock.now(), keys, arguments.sign_key, "report", archives)
    warnings += list_refusal_warnings(directory, arguments.sign_key, cluster.trust)
    for warning in warnings:
        console.warn(warning)
    script = directory / layout.REPORT_SCRIPT
    if arguments.json:
        output: ReportOutput = {"format": 1, "cluster": cluster.name, "script": str(script), "sha256": checksum}
        console.print_json(output)
        return EXIT_OK

    drive = name_drive_directory(cluster.name, layout.REPORT_DIR)
    script_lines = list_script_lines(
        layout.REPORT_SCRIPT,
        drive,
        checksum,
        has_signer=cluster.trust is not None,
        can_be_applied=not warnings if cluster.trust else bool(keys),
    )
    if cluster.pki.has_host_keys:
        script_lines.append(Remark("Write down the key fingerprint that it prints, because a recovery may need it."))
    steps = [
        make_copy_step(directory, drive),
        OperatorStep(
            "Run it on every member and control plane that you can reach, and on each new machine.", script_lines
        ),
        OperatorStep(
            "Diagnose the cluster from the drive. Add --lost HOST for each host whose machine is gone:",
            [f"{Command('diagnose', SPEC, drive)}"],
        ),
    ]
    heading = f"Wrote {script}. It is the same for all machines and contains no secrets."
    console.print_summary([heading, f"SHA-256: {checksum}", *format_steps(steps)])
    console.print_closing(f"{layout.REPORT_SCRIPT} is ready in {directory}.")
    return EXIT_OK


def _load_cluster(arguments: Arguments) -> tuple[Cluster, tuple[StoredArchive, ...] | None]:
    """Load the specification, and identify its payload from the downloads or the history if either is left.

    With the image archives, ``snapshot`` can take etcd from ``payload.tar.gz`` on a host that has no runtime.
    """
    recorded = partial(load_recorded_specs, arguments.pki)
    load = partial(load_spec, arguments.spec, recorded=recorded, may_be_running=True, needs_ca=False)
    cluster = load(with_images=False).cluster
    if cluster.binaries is None:
        return cluster, None
    latest = history_file.load_history(arguments.pki / cluster.name).latest
    try:
        loaded = load(defer_download_problems=True)
        downloads = read_downloads(loaded, latest, arguments.output / cluster.name, are_optional=True)
    except SpecError:
        # The facts come from the installed bundle. Only the checks of an enrollment use the binaries.
        return cluster.model_copy(update={"binaries": None}), None
    return downloads.spec.cluster, downloads.archives
