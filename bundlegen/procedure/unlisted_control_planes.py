"""The steps on control planes that the specification does not list, and that therefore get no bundles."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from bundlegen import layout
from bundlegen.bundle.kubeadm import API_SERVER_CLIENT_BASE_NAME
from bundlegen.procedure.outline import Outline
from bundlegen.procedure.steps import do_at, do_on_hosts
from bundlegen.record.procedure import Step

API_SERVER_MANIFEST: Final = f"{layout.STATIC_POD_DIR}/kube-apiserver.yaml"
PARKED_MANIFEST: Final = f"{layout.KUBERNETES_DIR}/kube-apiserver.yaml"
"""Where the API server's manifest is kept while kubelet must not run the Pod."""

_CLIENT_FILES: Final = (f"{API_SERVER_CLIENT_BASE_NAME}.key", f"{API_SERVER_CLIENT_BASE_NAME}.crt")
_STAGING_DIR: Final = f"{layout.PKI_DIR}/new"
# The braces keep zsh from reading the colon as a modifier, and :? fails if the variable is unset.
_STAGING_TARGET: Final = f'"root@${{CONTROL_PLANE:?}}:{_STAGING_DIR}/"'
_TARGET_NOTE: Final = "Run the command once for each control plane, with its host name in the variable `CONTROL_PLANE`."


def set_endpoints(change: Outline, manifest: str = API_SERVER_MANIFEST) -> list[Step]:
    """Return the step that gives the API servers the members' addresses, if those change."""
    if change.control_planes or not change.has_new_endpoints:
        return []
    return do_at(
        "control-planes",
        "Point the API servers at the members' addresses, if Kubernetes uses this cluster.",
        kind="set-endpoints",
        note=f"Set `--etcd-servers={','.join(change.endpoints)}` in `{manifest}`. When an API server runs again, also "
        "update `etcd.external.endpoints` in kubeadm's ClusterConfiguration.",
    )


def renew_credentials(change: Outline) -> list[Step]:
    """Return the steps that give the API servers a renewed client certificate."""
    if change.control_planes:
        return []
    return [
        *_create_staging_directory("The API servers use a copy of a member's client certificate, which expires too."),
        *_copy_from_member(change),
        *_move_into_place(_CLIENT_FILES, note="kube-apiserver reads them for each connection, and needs no restart."),
    ]


def replace_ca(change: Outline) -> list[Step]:
    """Return the steps that give the API servers the new CA certificate and a client certificate from that CA."""
    if change.control_planes:
        return []
    names = ("ca.crt", *(_CLIENT_FILES if change.has_plain_keys else ()))
    sources = " ".join(f"{layout.CONTROL_PLANE_DIR}/{name}" for name in names)
    deadline = {
        "1": "before the second round",
        "now": "immediately",
        "renewal": "before the previous CA certificate expires",
    }[change.ca_round]
    return [
        *_create_staging_directory(f"The API servers need the new CA certificate and a client certificate {deadline}."),
        *do_at(
            "workstation",
            "Copy the API servers' new files to each control plane.",
            f"scp -p {sources} {_STAGING_TARGET}",
            kind="copy-credentials",
            note=_TARGET_NOTE,
        ),
        *([] if change.has_plain_keys else _copy_from_member(change)),
        *_move_into_place((*_CLIENT_FILES, "etcd/ca.crt")),
        *do_at(
            "control-planes",
            "Restart the API servers one at a time, because they read the CA certificate only at startup.",
            f"mv {API_SERVER_MANIFEST} {PARKED_MANIFEST} && sleep 30 && mv {PARKED_MANIFEST} {API_SERVER_MANIFEST}",
            kind="restart-api-server",
        ),
    ]


def _create_staging_directory(note: str) -> list[Step]:
    description = "Create a staging directory on the control planes, if Kubernetes uses this cluster."
    command = f"mkdir -pm 0700 {_STAGING_DIR}"
    return do_at("control-planes", description, command, kind="copy-credentials", note=note, parallel=True)


def _copy_from_member(change: Outline) -> list[Step]:
    return do_on_hosts(
        change.hosts[:1],
        "Copy the client certificate and key to each control plane.",
        f"scp -p {' '.join(map(layout.pki_path, _CLIENT_FILES))} {_STAGING_TARGET}",
        kind="copy-credentials",
        note=_TARGET_NOTE,
    )


def _move_into_place(files: Sequence[str], note: str = "") -> list[Step]:
    """Return the step that replaces each file atomically."""
    moves = "".join(f" && mv -f new/{file.rpartition('/')[2]} {file}" for file in files)
    command = f"cd {layout.PKI_DIR}{moves} && rmdir new"
    return do_at("control-planes", "Move the files into place.", command, kind="copy-credentials", note=note)
