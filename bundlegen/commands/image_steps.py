"""The printed steps that bake a golden image and turn its clones into members.

Each step can be repeated, and none has to follow another within a certain time. With host keys, the operator has to
visit each clone to enroll it, so a clone is treated like any other machine. Otherwise, it installs at its first boot.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from bundlegen import layout, packer
from bundlegen.plan.hints import list_output_options, make_withdraw_command
from bundlegen.plan.model import Plan
from bundlegen.plan.protections import keep_protections
from bundlegen.procedure.preparation import describe_copy_program, describe_member_ports
from bundlegen.procedure.rolling import format_stop_command
from bundlegen.record.formatting import join_with_and
from bundlegen.spec.model import Cluster, HostSpec
from bundlegen.steps import OperatorStep, format_steps
from bundlegen.store.entries import Request
from bundlegen.store.history import History
from bundlegen.system.invocation import SPEC, Command, get_invocation, quote_path
from bundlegen.system.prose import Remark, mark_command

_MANUAL_POINTER: Final = "bundlegen help golden-images"
_VARIABLES_FILE: Final = "mine.pkrvars.hcl"
_IMPORT_FIRST: Final = (
    "If hosts have run them, import their receipts and start again, for the steps that move a running cluster."
)
_SKIP_DRIVE: Final = "The printed steps with a USB drive do not apply, so continue here."
_BACK_UP: Final = Remark("Then back up the store.")
_START_FIRSTBOOT: Final = "sudo systemctl start bundlegen-firstboot"
_DROP_DIR: Final = "/var/lib/bundlegen-firstboot"
_DESTINATIONS: Final = f"on a drive labeled BUNDLEGEN, or in {_DROP_DIR}"
_UNLOCK_FILE: Final = f"{_DROP_DIR}/unlock-code"
_CODES_FILE: Final = "~/unlock-codes.txt"


def format_image_steps(cluster: Cluster, history: History, directory: Path, *, has_base: bool) -> list[str]:
    """Return the introduction and the numbered steps.

    Args:
        cluster: The specification.
        history: The history, which shows whether the clones form a new cluster or take the place of members.
        directory: The directory of the templates.
        has_base: Whether this run has written the base bundle.
    """
    is_signed = cluster.trust is not None or (history.latest is not None and history.latest.request.signed)
    key = _list_key_words(is_signed=is_signed)
    steps = [] if has_base else [OperatorStep("Write the base bundle:", [f"{Command('packer', SPEC, '--base', *key)}"])]
    first = len(steps) + 1
    if _is_running(history):
        clone_steps = _list_next_image_steps(cluster, history, is_signed=is_signed)
    elif cluster.pki.has_host_keys:
        clone_steps = _list_enrollment_steps(history)
    else:
        clone_steps = _list_first_boot_steps(cluster, history, directory.parent, is_signed=is_signed)
    builders = ", ".join(builder.name for builder in packer.BUILDERS)
    lines = [
        *([f"The base bundle is in {directory / layout.BASE_BUNDLE_NAME}."] if has_base else []),
        f"The templates are in {directory}, with one subdirectory per builder: {builders}.",
        "These steps are for qemu. For another builder, use its subdirectory and skip seed.sh.",
        f"The null builder has no plugin, so it also skips step {first + 1}.",
        f"For your own template, replace steps {first} to {first + 2} with the provisioners in: {_MANUAL_POINTER}",
    ]
    return [*lines, *format_steps([*steps, *_list_baking_steps(directory), *clone_steps])]


def _is_running(history: History) -> bool:
    """Return whether the history shows that the cluster's hosts are past their first install."""
    return len(history.changes) > 1 or any(
        change.operation == "adopt" or history.hosts_touched_by(change) for change in history.changes
    )


def _list_baking_steps(directory: Path) -> list[OperatorStep]:
    """Return the steps that build an image with the qemu builder."""
    # These options override the variable file, which may still name the directory of an earlier change.
    variables = f"-var change_folder=../{layout.BASE_BUNDLE_NAME} -var name_suffix=-$(date +%Y%m%d-%H%M%S)"
    return [
        OperatorStep(
            "Create an SSH key for the build and a file for your variables, unless they exist:",
            [
                f"cd {quote_path(directory / 'qemu')}",
                "bash scripts/seed.sh seed",
                f"test -e {_VARIABLES_FILE} || cp {layout.PACKER_EXAMPLE} {_VARIABLES_FILE}",
            ],
        ),
        OperatorStep("With Packer 1.7 or later, install the builder's plugin:", ["packer init plugins"]),
        OperatorStep(
            f"Edit {_VARIABLES_FILE}, then build the image. The suffix keeps it apart from earlier images:",
            [f"packer build -var-file={_VARIABLES_FILE} {variables} .", "cd -"],
        ),
    ]


def _list_enrollment_steps(history: History) -> list[OperatorStep]:
    """Return the steps in which clones with host keys form a new cluster. ``enroll`` prints the rest."""
    latest = history.latest
    remarks = [Remark(f"The bundles of {latest.name} are already built. {_IMPORT_FIRST}")] if latest else []
    return [
        OperatorStep("Boot a clone with each host's address.", remarks),
        OperatorStep(
            "Enroll the clones, and continue with the steps that this prints:", [f"{Command('enroll', SPEC)}"]
        ),
    ]


def _list_first_boot_steps(
    cluster: Cluster, history: History, cluster_output: Path, *, is_signed: bool
) -> list[OperatorStep]:
    """Return the steps in which clones form a new cluster at their first boot."""
    key, first = _list_key_words(is_signed=is_signed), history.latest
    is_sealed = _is_sealed(cluster) if first is None else first.request.seal
    if first is None:
        withdrawn = history.last_withdrawn
        command = "restore" if withdrawn and withdrawn.request.operation == "restore" else "build"
        heading = f"Build the bundles. {_SKIP_DRIVE}" if command == "restore" else "Build the bundles."
        build = OperatorStep(heading, [f"{Command(command, SPEC, *_list_thin_words(cluster), *key)}"])
    else:
        lines: list[str] = [Remark(_IMPORT_FIRST)]
        if rebuild := _list_thin_rebuild_commands(first.name, first.request, cluster):
            lines += [Remark("Otherwise, leave out the binaries and images, which the clones have:"), *rebuild]
        build = OperatorStep(f"The bundles are in {cluster_output / first.name}.", lines)
    return [
        OperatorStep("Boot a clone with each host's address."),
        build,
        *([_make_code_step(cluster, cluster.hosts, "each clone")] if is_sealed else []),
        _make_delivery_step("each clone", is_signed=is_signed),
        _make_receipt_step(cluster, (), _BACK_UP),
    ]


def _list_next_image_steps(cluster: Cluster, history: History, *, is_signed: bool) -> list[OperatorStep]:
    """Return the steps that move one member of a running cluster to a clone."""
    key = _list_key_words(is_signed=is_signed)
    has_verifier = history.latest is not None and bool(history.latest.spec.get("trust"))
    stop = OperatorStep(
        "Do the remaining steps for one member at a time. Stop the member, and then switch its machine off:",
        [f"sudo {format_stop_command(cluster.name, has_verifier=has_verifier)}"],
    )
    health_command = f"sudo {layout.HEALTH_COMMAND} --cluster --wait 300"
    wait = OperatorStep("On the clone, wait until the cluster is healthy:", [health_command])
    if cluster.pki.has_host_keys:
        return [
            stop,
            OperatorStep("Boot a clone with the member's address, and enroll it:", [f"{Command('enroll', SPEC)}"]),
            OperatorStep("Build its bundle, and follow the printed steps.", _list_member_builds(cluster, key, thin=())),
            wait,
        ]
    code_step = _make_code_step(cluster, cluster.hosts, "the clone", "Run only the line for its member.")
    return [
        stop,
        OperatorStep("Boot a clone with the member's address."),
        OperatorStep("Build its bundle.", _list_member_builds(cluster, key, thin=_list_thin_words(cluster))),
        *([code_step] if _is_sealed(cluster) else []),
        _make_delivery_step("the clone", is_signed=is_signed),
        wait,
        _make_receipt_step(cluster, (), _BACK_UP),
    ]


def _list_member_builds(cluster: Cluster, key: Sequence[str], *, thin: Sequence[str]) -> list[str]:
    """Return the commands that build the bundle of a clone with the member's data, and of one without it."""
    lines = [Remark("If the clone has taken over the member's data disk:"), f"{Command('renew', SPEC, 'HOST', *key)}"]
    if len(cluster.hosts) > 2:
        return [*lines, Remark("Otherwise:"), f"{Command('replace', SPEC, 'HOST', *thin, *key)}"]
    return [*lines, Remark("With fewer than three members, there is no way to do without that disk. Expect downtime.")]


def _is_sealed(cluster: Cluster) -> bool:
    """Return whether the next change is sealed."""
    return keep_protections(Request(), None, cluster).seal


def _make_code_step(cluster: Cluster, hosts: Sequence[HostSpec], clones: str, note: str = "") -> OperatorStep:
    """Return the step with one complete command for each host, so that no code can go to another host."""
    deliveries = (
        f"grep '^{host.name} ' {_CODES_FILE} | ssh {host.address} sudo dd status=none of={_UNLOCK_FILE}"
        for host in hosts
    )
    return OperatorStep(
        f"Give {clones} its unlock code, for example over SSH. Keep the code off the bundle's drive. {note}".rstrip(),
        [
            mark_command(f"{Command('unlock-codes', cluster.name)!s} --file {_CODES_FILE}"),
            *deliveries,
            f"rm {_CODES_FILE}",
        ],
    )


def _make_delivery_step(clones: str, host: str = "HOST", *, is_signed: bool) -> OperatorStep:
    signature = f", along with {layout.CHECKSUMS_FILE} and {layout.SIGNATURE_FILE}" if is_signed else ""
    return OperatorStep(
        f"Give {clones} its bundle, {layout.bundle_name(host)} in the change directory{signature}.",
        [
            Remark(f"Put it {_DESTINATIONS}."),
            Remark(f"For the commands, and for cloud-init, see: {_MANUAL_POINTER}"),
            Remark("A clone looks for its bundle for five minutes. Run this on it, which works at any time:"),
            _START_FIRSTBOOT,
        ],
    )


def _make_receipt_step(cluster: Cluster, drives: Sequence[str], *remarks: Remark) -> OperatorStep:
    return OperatorStep(
        f"Copy the files in {layout.state_dir(cluster.name)}/receipts from each clone to receipts/, and import them.",
        [f"{Command('reconcile', SPEC, 'receipts', *drives)}", *remarks],
    )


def _list_thin_rebuild_commands(change: str, request: Request, cluster: Cluster) -> list[str]:
    """Return the commands that build a change again without the payload of base.run, if it has one to drop."""
    if not _list_thin_words(cluster) or request.thin or request.embed_payload:
        return []
    options = list_output_options(request.model_copy(update={"thin": True}))
    build = Command("build", SPEC, *options, *_list_key_words(is_signed=request.signed))
    return [f"{make_withdraw_command(change)}", f"{build}"]


def _list_thin_words(cluster: Cluster) -> tuple[str, ...]:
    """Return ``--thin``, unless the cluster has no binaries or images, in which case a build refuses that option."""
    return ("--thin",) if cluster.binaries is not None or cluster.images else ()


def _list_key_words(*, is_signed: bool) -> tuple[str, ...]:
    """Return the option that signs a suggested build, unless the user's command line already supplies it."""
    return ("--sign-key", "KEY") if is_signed and "--sign-key" not in get_invocation().options else ()


def list_clones(plan: Plan, change_directory: Path) -> list[str]:
    """Return the new members of a change that install their bundles at their first boot.

    They do if the cluster has a golden image, which its Packer templates or a base bundle show. A first boot can
    neither enroll a host, join the parts of a bundle, nor fetch a snapshot.
    """
    has_image = plan.request.base or (change_directory.parent / layout.PACKER_DIR).is_dir()
    if not has_image or plan.cluster.pki.has_host_keys or plan.request.split:
        return []
    if plan.operation.name not in ("create", "add", "replace") or (plan.operation.replaces_member and plan.differences):
        return []
    previous = plan.prior_history.latest
    kept = set() if previous is None else previous.members_by_name.keys() - plan.new_members
    return [host.name for host in plan.cluster.hosts if host.name not in kept]


def make_clone_step(kind: str, plan: Plan, clones: Sequence[str], drives: Sequence[str]) -> OperatorStep | None:
    """Return what takes the place of a kind of step for ``clones``, or nothing if they do not need it.

    ``drives`` has the directory with the receipts of the other hosts, if there are any.
    """
    cluster, names = plan.cluster, join_with_and(clones)
    subject = names if len(clones) == 1 else f"each of {names}"
    if kind == "prepare-hosts":
        ports = describe_member_ports(cluster.ports.client, cluster.ports.peer)
        program = describe_copy_program(cluster.backup.after_snapshot if cluster.backup else None)
        boot = f"For {subject}, boot a clone of the golden image with that host's address."
        return OperatorStep(f"{boot} Open {ports}.{program}")
    if kind == "unlock-codes" and plan.request.seal:
        return _make_code_step(cluster, [host for host in cluster.hosts if host.name in clones], subject)
    if kind == "bundle":
        return _make_delivery_step(subject, clones[0] if len(clones) == 1 else "HOST", is_signed=plan.request.signed)
    return _make_receipt_step(cluster, drives) if kind == "import-receipts" else None


def list_image_notes(plan: Plan) -> list[str]:
    """Return the lines that precede the steps of a change if it has a base bundle."""
    if not plan.request.base:
        return []
    lines = [
        "",
        f"To bake base.run into a golden image, follow these steps from step 2, with change_folder=../../{plan.name}:",
        f"  {Command('packer', SPEC)}",
    ]
    if plan.prior_history.latest is not None or plan.cluster.pki.has_host_keys:
        return lines
    if rebuild := _list_thin_rebuild_commands(plan.name, plan.request, plan.cluster):
        lines += [
            "Clones have the binaries and images. If no host has run a bundle yet, leave them out of the bundles:",
            *(f"  {command}" for command in rebuild),
        ]
    return lines
