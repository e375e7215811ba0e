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
# Many sites keep a backup of the manifest under that name.
PARK_COMMAND: Final = f"mv --backup=numbered {API_SERVER_MANIFEST} {PARKED_MANIFEST}"

_CLIENT_FILES: Final = (f"{API_SERVER_CLIENT_BASE_NAME}.key", f"{API_SERVER_CLIENT_BASE_NAME}.crt")
_CLIENT_ARCHIVE: Final = "etcd-client.tar"
_CA_ARCHIVE: Final = "etcd-ca.tar"
_TARGET_NOTE: Final = "Repeat it with `CONTROL_PLANE` set to the USER@HOST of each one."


def set_endpoints(change: Outline) -> list[Step]:
    """Return the steps that give running API servers and kubeadm the members' addresses, if those change."""
    steps = edit_manifest(change, API_SERVER_MANIFEST)
    return [*steps, *edit_stored_config(change)] if steps else []


def revert_endpoints(change: Outline, opening: str = "Point") -> list[Step]:
    """Return the step that reverts :func:`set_endpoints`. Its description starts with ``opening``."""
    if change.control_planes or not change.has_new_endpoints:
        return []
    return do_at(
        "control-planes",
        f"{opening} the API servers at the previous members' addresses again.",
        kind="set-endpoints",
        note=f"If you have changed them, set `--etcd-servers={','.join(change.previous_endpoints)}` in "
        f"`{API_SERVER_MANIFEST}` on one host at a time, and the same `endpoints` in the ConfigMap `kubeadm-config`.",
    )


def edit_manifest(change: Outline, manifest: str) -> list[Step]:
    """Return the step that sets the members' addresses in the API servers' manifests, if those change."""
    if change.control_planes or not change.has_new_endpoints:
        return []
    return do_at(
        "control-planes",
        "Point the API servers at the members' addresses, if Kubernetes uses this cluster.",
        kind="set-endpoints",
        note=f"On one host at a time, set `--etcd-servers={','.join(change.endpoints)}` in `{manifest}`. Keep a copy "
        f"outside `{layout.STATIC_POD_DIR}`. Do not let kubeadm write the file again, because that drops your edits.",
    )


def edit_stored_config(change: Outline) -> list[Step]:
    """Return the step that sets the members' addresses in kubeadm's configuration, if no bundle does that."""
    if change.control_plane_hosts:
        return []
    return do_at(
        "control-planes",
        "Make sure that kubeadm's configuration names the current members, if Kubernetes uses this cluster.",
        kind="upload-config",
        note="Run `kubectl -n kube-system edit configmap kubeadm-config` once. `etcd` must have only `external`, with "
        f"the API server's certificate files and the `endpoints` `{','.join(change.endpoints)}`. Change nothing else.",
    )


def renew_credentials(change: Outline) -> list[Step]:
    """Return the steps that give the API servers a renewed client certificate."""
    if change.control_planes:
        return []
    note = "The API server needs no restart. `kubeadm certs check-expiration` shows if its other certificates are due."
    return [
        *_send_from_member(change),
        *_install_files([_CLIENT_ARCHIVE], _CLIENT_FILES, note=note),
    ]


def replace_ca(change: Outline) -> list[Step]:
    """Return the steps that give the API servers the new CA certificate and a client certificate from that CA."""
    if change.control_planes:
        return []
    names = ("ca.crt", *(_CLIENT_FILES if change.has_plain_keys else ()))
    archives = [_CA_ARCHIVE] if change.has_plain_keys else [_CA_ARCHIVE, _CLIENT_ARCHIVE]
    deadline = {
        "1": "before the second round",
        "now": "immediately",
        "renewal": "before the previous CA certificate expires",
    }[change.ca_round]
    return [
        *do_at(
            "workstation",
            "Send the API servers' new files to the control planes, if Kubernetes uses this cluster.",
            _format_send_command(layout.CONTROL_PLANE_DIR, names, _CA_ARCHIVE),
            kind="copy-credentials",
            copies_client_key=change.has_plain_keys,
            note=f"{_TARGET_NOTE} They need the new CA certificate and a client certificate {deadline}.",
        ),
        *([] if change.has_plain_keys else _send_from_member(change)),
        *_install_files(archives, (*_CLIENT_FILES, "etcd/ca.crt")),
        *do_at(
            "control-planes",
            "Restart the API servers one at a time, because they read the CA certificate only at startup.",
            f"{PARK_COMMAND} && sleep 30 && mv {PARKED_MANIFEST} {API_SERVER_MANIFEST}",
            kind="restart-api-server",
        ),
    ]


def revert_ca(change: Outline) -> list[Step]:
    """Return the step that reverts :func:`replace_ca` if the members no longer accept the new CA after a rollback."""
    if change.control_planes or change.ca_round != "now":
        return []
    return do_at(
        "control-planes",
        "If you have replaced the API servers' files, put back the previous ones, and restart the API servers.",
        kind="copy-credentials",
        copies_client_key=True,
        note=f"After the rollback, each member has them in `{layout.PKI_DIR}`: `etcd/ca.crt` and "
        f"`{'` and `'.join(_CLIENT_FILES)}`.",
    )


def _format_send_command(directory: str, names: Sequence[str], archive: str) -> str:
    """Return the command that leaves files in an archive that only the SSH user can read, who need not be root."""
    # With :?, the shell reports a variable that is not set.
    return f"tar -C {directory} -cf - {' '.join(names)} | ssh \"${{CONTROL_PLANE:?}}\" 'umask 077; cat > {archive}'"


def _send_from_member(change: Outline) -> list[Step]:
    """Return the step on the last member, where the operator already is."""
    return do_on_hosts(
        change.hosts[-1:],
        "Send the new client certificate and key to the control planes, if Kubernetes uses this cluster.",
        _format_send_command(layout.PKI_DIR, _CLIENT_FILES, _CLIENT_ARCHIVE),
        kind="copy-credentials",
        copies_client_key=True,
        note=_TARGET_NOTE,
    )


def _install_files(archives: Sequence[str], files: Sequence[str], note: str = "") -> list[Step]:
    """Return the step that unpacks the archives, and then replaces each file atomically."""
    staging = f"{layout.PKI_DIR}/new"
    commands = (
        f"mkdir -pm 0700 {staging}",
        *(f"tar -C {staging} -xof {archive}" for archive in archives),
        f"rm {' '.join(archives)}",
        f"cd {layout.PKI_DIR}",
        *(f"mv -f new/{file.rpartition('/')[2]} {file.rpartition('/')[0] or '.'}/" for file in files),
        "rmdir new",
    )
    description = "Install the API server's new certificate files, if Kubernetes uses this cluster."
    note = f"Log in as the user that received them. {note}".strip()
    return do_at("control-planes", description, " && ".join(commands), kind="copy-credentials", note=note)
