"""The steps for the binaries and images that a change needs and does not contain."""

from __future__ import annotations

from bundlegen.kubernetes import DEFAULT_REPOSITORIES, is_mirror
from bundlegen.procedure.outline import BundleHost, Outline
from bundlegen.procedure.steps import do_on_hosts
from bundlegen.record.procedure import Step


def ask_for_missing_payload(change: Outline) -> list[Step]:
    """Return the step that a thin change without its shared file needs before anything is stopped."""
    return do_on_hosts(
        [host for host in change.hosts if host.needs_shared_file and not change.payload_file],
        "Find the binaries and images, which this change lacks because the workstation had no downloads.",
        kind="confirm",
        note="Unless the host still has them, it needs one of these next to its bundle: your stored copy of the "
        "payload file, base.run, or an earlier bundle that embeds them.",
        parallel=True,
    )


def describe_mirror(change: Outline, host: BundleHost) -> str:
    """Return what a mirror means for the images that a new machine pulls, as further sentences."""
    mirror, text = change.etcd_repository, ""
    if not is_mirror(mirror):
        return text
    if any(image.partition("/")[0] in DEFAULT_REPOSITORIES for image in host.host_images):
        text += (
            f" If the host reaches only the mirror, pull each image from `{mirror}` instead, and add the name above "
            "with `sudo ctr -n k8s.io images tag IMAGE NAME` or `sudo podman tag IMAGE NAME`."
        )
    if not host.has_binaries and any(image.startswith(f"{mirror}/pause:") for image in host.host_images):
        text += " Configure that pause image as the runtime's sandbox image."
    return text
