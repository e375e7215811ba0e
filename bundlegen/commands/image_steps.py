"""The printed steps that turn the clones of a golden image into members. Every indented line is a command."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from bundlegen import layout
from bundlegen.plan.hints import list_output_options
from bundlegen.plan.model import Plan
from bundlegen.procedure.rolling import format_stop_command
from bundlegen.spec.model import Cluster
from bundlegen.store.entries import Request
from bundlegen.system.invocation import SPEC, Command, get_invocation

MANUAL_POINTER: Final = "bundlegen help golden-images"
_DELIVERY: Final = (
    "Put the bundle on a drive labeled BUNDLEGEN, or in /var/lib/bundlegen-firstboot.",
    f"For cloud-init, and for signed or sealed bundles, see: {MANUAL_POINTER}",
    "If it arrives over five minutes after the boot, run on the clone: sudo systemctl start bundlegen-firstboot",
)


def make_clone_request(request: Request, cluster: Cluster) -> Request:
    """Return ``request`` with thin bundles, if they would otherwise repeat the binaries and images of base.run."""
    if not list_thin_words(cluster) or request.shared_images or request.embed_payload:
        return request
    return request.model_copy(update={"thin": True})


def list_thin_words(cluster: Cluster) -> tuple[str, ...]:
    """Return ``--thin``, unless the cluster has no binaries or images, in which case a build refuses that option."""
    return ("--thin",) if cluster.binaries is not None or cluster.images else ()


def list_key_words(*, is_signed: bool) -> tuple[str, ...]:
    """Return the option that signs a suggested build, unless the user's command line already supplies it."""
    return ("--sign-key", "KEY") if is_signed and "--sign-key" not in get_invocation().options else ()


def list_new_cluster_steps(cluster: Cluster, change_dir: Path) -> list[Sequence[str]]:
    """Return the steps in which clones install the bundles in ``change_dir``."""
    return [
        [f"Boot a clone with each host's address and its bundle from {change_dir}.", *_DELIVERY],
        _format_receipt_step(cluster),
    ]


def list_enrolled_cluster_steps(cluster: Cluster) -> list[Sequence[str]]:
    """Return the steps in which clones generate their keys, and then form a new cluster."""
    build = Command("build", SPEC, *list_thin_words(cluster), *list_key_words(is_signed=cluster.trust is not None))
    return [
        ["Boot a clone with each host's address, and enroll the clones:", f"  {Command('enroll', SPEC)}"],
        ["Build the bundles, and run them as this command prints:", f"  {build}"],
        _format_receipt_step(cluster),
    ]


def list_next_image_steps(cluster: Cluster, *, is_signed: bool) -> list[Sequence[str]]:
    """Return the steps that move one member of a running cluster to a clone."""
    key = list_key_words(is_signed=is_signed)
    boot = ["Boot a clone with the member's address."]
    if cluster.pki.has_host_keys:
        boot = ["Boot a clone with the member's address, and enroll it:", f"  {Command('enroll', SPEC)}"]
    build = [
        "Build its bundle. If the clone has taken over the member's data disk:",
        f"  {Command('renew', SPEC, 'HOST', *key)}",
    ]
    if len(cluster.hosts) > 2:
        build += ["Otherwise:", f"  {Command('replace', SPEC, 'HOST', *list_thin_words(cluster), *key)}"]
    else:
        build.append("With fewer than three members, there is no way to do without that disk. Expect downtime.")
    return [
        [
            "Do the remaining steps for one member at a time. Stop the member, and then switch its machine off:",
            f"  sudo {format_stop_command(cluster.name)}",
        ],
        boot,
        build,
        ["Give the clone its bundle.", *_DELIVERY],
        ["On the clone, wait until the cluster is healthy:", f"  sudo {layout.HEALTH_COMMAND} --cluster --wait 300"],
        _format_receipt_step(cluster),
    ]


def _format_receipt_step(cluster: Cluster) -> list[str]:
    return [
        f"Copy the files in {_get_receipts_dir(cluster)} from each clone to receipts/, and import them.",
        "Then back up the store.",
        f"  {Command('reconcile', SPEC, 'receipts')}",
    ]


def _get_receipts_dir(cluster: Cluster) -> str:
    return f"{layout.state_dir(cluster.name)}/receipts"


def list_image_notes(plan: Plan) -> list[str]:
    """Return the lines that precede the steps of a change if it has a base bundle."""
    if not plan.request.base:
        return []
    lines = ["", "To bake base.run into a golden image, follow the steps of:", f"  {Command('packer', SPEC)}"]
    if plan.prior_history.latest is not None:
        return lines
    if (request := make_clone_request(plan.request, plan.cluster)) != plan.request:
        words = (*list_output_options(request), *list_key_words(is_signed=request.signed), "--replace")
        lines += [
            "Clones have the binaries and images. If no host has run a bundle yet, leave them out of the bundles:",
            f"  {Command('build', SPEC, *words)}",
        ]
    return [
        *lines,
        "A clone runs its bundle by itself, so skip that step below.",
        *_DELIVERY,
        f"Afterward, fetch its receipts from {_get_receipts_dir(plan.cluster)}.",
    ]
