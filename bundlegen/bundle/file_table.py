"""The files that bundles install, each with its restart effect.

``plan``, ``build``, ``verify``, ``diff``, the change record and the installer all derive from these declarations. To
add a file, add it to ``FILES`` and make sure that the allow-list in ``templates/shared/effects/allowed_paths.sh``
covers its destination.

The restart effects rest on these facts:

* The UID of a static Pod is a hash of its manifest, so a changed manifest is a new Pod
  (kubernetes/pkg/kubelet/config/common.go). kubelet starts it 10 to 15 seconds after it has stopped the old one.
* containerd runs one shim process per Pod sandbox, which outlives restarts of containerd and of the Pod's containers
  (containerd core/runtime/v2/README.md).
* etcd reads its leaf certificates at each TLS handshake, but its CA only at startup (etcd/client/pkg/transport).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from bundlegen import layout
from bundlegen.bundle import kubeadm
from bundlegen.bundle.file_declaration import FileDeclaration, PlannedFile, RenderContext, Restart
from bundlegen.pki import catalog

if TYPE_CHECKING:
    from bundlegen.spec.model import AnyHostSpec, Cluster

NOT_READ_BY_SERVICES: Final = Restart("none", "neither kubelet nor etcd reads this file")
_ALL_ROLES: Final[tuple[layout.Role, ...]] = (layout.ROLE_MEMBER, layout.ROLE_CONTROL_PLANE)


def from_template(name: str) -> Callable[[RenderContext], str]:
    """Return a function that renders the template ``name``. The template of a per-host file can use ``host``."""

    def render(context: RenderContext) -> str:
        values: dict[str, object] = {}
        if context.host is not None:
            values["host"] = context.host
        if context.role == layout.ROLE_CONTROL_PLANE:
            values |= {"subject": "the API server", "health_options": ""}
        if context.renderer.cluster.binaries is not None:
            values["sandbox_image"] = kubeadm.get_sandbox_image(context.renderer.cluster, context.role)
        return context.renderer.render_template(name, **values)

    return render


def _render_firstboot_service(context: RenderContext) -> str:
    return context.renderer.render_template("firstboot/bundlegen-firstboot.service.j2", state_dir=context.state_dir)


def _render_allowed_signers(context: RenderContext) -> str:
    trust = context.renderer.cluster.trust
    return "" if trust is None else "".join(f"{line}\n" for line in trust.signers)


def _has_backup(cluster: Cluster) -> bool:
    return cluster.backup is not None


def _requires_signatures(cluster: Cluster) -> bool:
    return cluster.trust is not None


def _has_binaries(cluster: Cluster) -> bool:
    return cluster.binaries is not None


def _declare_binary(name: str, restart: Restart) -> FileDeclaration:
    """Declare one of the binaries. ``select_files`` leaves it out for the hosts that do not need it."""
    return FileDeclaration(
        destination=layout.binary_path(name),
        mode=layout.MODE_EXECUTABLE,
        description=name,
        restart=restart,
        render=None,
        roles=_ALL_ROLES,
        is_enabled=_has_binaries,
    )


def _declare_wrapper(name: str, roles: tuple[layout.Role, ...]) -> FileDeclaration:
    """Declare the script that makes one of the binaries available on the PATH."""
    return FileDeclaration(
        destination=f"{layout.WRAPPERS_DIR}/{name}",
        mode=layout.MODE_EXECUTABLE,
        description=f"{name} command",
        restart=NOT_READ_BY_SERVICES,
        render=lambda context: context.renderer.render_template("binaries/wrapper.sh.j2", name=name),
        roles=roles,
        is_enabled=_has_binaries,
    )


_RESTARTS_RUNTIME: Final = Restart(
    "pod", "containerd and kubelet restart too, and must be able to start etcd", with_runtime=True
)
BINARY_FILES: Final[tuple[FileDeclaration, ...]] = (
    *(
        _declare_binary(name, _RESTARTS_RUNTIME)
        for name in ("kubelet", "containerd", "containerd-shim-runc-v2", "runc")
    ),
    _declare_binary("kubeadm", Restart("pod", "kubeadm generates the static Pod manifest", manifest_mode="kubeadm")),
    _declare_binary("kubectl", NOT_READ_BY_SERVICES),
    _declare_binary("ctr", NOT_READ_BY_SERVICES),
    _declare_wrapper("ctr", _ALL_ROLES),
    _declare_wrapper("kubeadm", (layout.ROLE_CONTROL_PLANE,)),
    _declare_wrapper("kubectl", (layout.ROLE_CONTROL_PLANE,)),
    *(
        FileDeclaration(
            destination=destination,
            mode=layout.MODE_PLAIN,
            is_private_with_profile=destination == layout.KUBELET_SERVICE,
            description=description,
            restart=_RESTARTS_RUNTIME,
            render=from_template(f"binaries/{destination.rpartition('/')[2]}.j2"),
            roles=_ALL_ROLES,
            is_enabled=_has_binaries,
        )
        for destination, description in (
            (layout.CONTAINERD_CONFIG, "containerd configuration"),
            (layout.CONTAINERD_SERVICE, "containerd service"),
            (layout.KUBELET_SERVICE, "kubelet service"),
        )
    ),
    # This is not part of containerd.service, because any edit to that file restarts etcd on the existing hosts.
    FileDeclaration(
        destination=layout.CONTAINERD_DROPIN,
        mode=layout.MODE_PLAIN,
        description="drop-in for containerd.service",
        restart=Restart("none", "it only orders the units at boot and shutdown"),
        render=from_template("binaries/containerd-order.conf.j2"),
        roles=_ALL_ROLES,
        is_enabled=_has_binaries,
    ),
    FileDeclaration(
        destination=layout.KUBEADM_DROPIN,
        mode=layout.MODE_PLAIN,
        description="kubeadm's drop-in for kubelet.service",
        restart=Restart("none", "control plane bundles never restart a service"),
        render=from_template("binaries/10-kubeadm.conf.j2"),
        roles=(layout.ROLE_CONTROL_PLANE,),
        is_enabled=_has_binaries,
    ),
)
"""The files that the ``binaries`` section adds."""

FILES: Final[tuple[FileDeclaration, ...]] = (
    *BINARY_FILES,
    FileDeclaration(
        destination=layout.KUBELET_DROPIN,
        conf_key="KUBELET_DROPIN",
        mode=layout.MODE_PLAIN,
        is_private_with_profile=True,
        description="drop-in for kubelet.service",
        restart=Restart("kubelet", "this file sets the kubelet command line"),
        render=from_template("kubelet/20-etcd-service-manager.conf.j2"),
    ),
    FileDeclaration(
        destination=lambda cluster: cluster.kubelet.config_file,
        conf_key="KUBELET_CONFIG",
        mode=layout.MODE_PLAIN,
        is_private_with_profile=True,
        description="kubelet configuration",
        restart=Restart("kubelet", "kubelet reads its configuration at startup"),
        render=from_template("kubelet/kubelet.conf.j2"),
    ),
    FileDeclaration(
        destination=layout.PROFILE_SYSCTL_FILE,
        mode=layout.MODE_PLAIN,
        description="kernel parameters that kubelet requires",
        restart=Restart("kubelet", "kubelet checks the kernel parameters at startup"),
        render=from_template("kubelet/sysctl.conf.j2"),
        is_enabled=lambda cluster: cluster.profile is not None,
    ),
    FileDeclaration(
        destination=layout.STATIC_POD_MANIFEST,
        conf_key="STATIC_POD_MANIFEST",
        mode=layout.MODE_SECRET,
        description="etcd static Pod manifest",
        restart=Restart("pod", "kubelet replaces the Pod when its manifest changes"),
        render=lambda context: context.renderer.render_static_pod(context.require_host()),
        per_host=True,
        is_enabled=lambda cluster: cluster.manifest == "rendered",
    ),
    FileDeclaration(
        destination=layout.KUBEADM_CONFIG,
        conf_key="KUBEADM_CONFIG",
        mode=layout.MODE_SECRET,
        description="kubeadm configuration",
        restart=Restart("pod", "kubeadm generates the static Pod manifest from this file", manifest_mode="kubeadm"),
        render=lambda context: context.renderer.render_kubeadm_config(context.require_host()),
        per_host=True,
        roles=_ALL_ROLES,
    ),
    FileDeclaration(
        destination=layout.GUARD_COMMAND,
        mode=layout.MODE_EXECUTABLE,
        description="guard that keeps etcd from starting without its data",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("guard.sh.j2"),
    ),
    FileDeclaration(
        destination=layout.JOIN_COMMAND,
        mode=layout.MODE_EXECUTABLE,
        description="command for joining control planes",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("control-plane/join-command.sh.j2"),
        roles=(layout.ROLE_CONTROL_PLANE,),
    ),
    FileDeclaration(
        destination=layout.HEALTH_COMMAND,
        mode=layout.MODE_EXECUTABLE,
        description="health check command",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("health-command.sh.j2"),
        roles=_ALL_ROLES,
    ),
    FileDeclaration(
        destination=layout.HEALTH_SERVICE,
        mode=layout.MODE_PLAIN,
        description="health check service",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("bundlegen-health.service.j2"),
        roles=_ALL_ROLES,
    ),
    FileDeclaration(
        destination=layout.HEALTH_TIMER,
        mode=layout.MODE_PLAIN,
        description="health check timer (see health.timer)",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("bundlegen-health.timer.j2"),
        roles=_ALL_ROLES,
    ),
    FileDeclaration(
        destination=layout.ETCDCTL_COMMAND,
        mode=layout.MODE_EXECUTABLE,
        description="etcdctl command",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("etcdctl-command.sh.j2"),
    ),
    FileDeclaration(
        destination=layout.MAINTAIN_COMMAND,
        mode=layout.MODE_EXECUTABLE,
        description="database maintenance command",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("maintain-command.sh.j2"),
    ),
    FileDeclaration(
        destination=layout.MAINTAIN_SERVICE,
        mode=layout.MODE_PLAIN,
        description="database maintenance service",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("bundlegen-maintain.service.j2"),
    ),
    FileDeclaration(
        destination=layout.MAINTAIN_TIMER,
        mode=layout.MODE_PLAIN,
        description="database maintenance timer (see maintenance.timer)",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("bundlegen-maintain.timer.j2"),
    ),
    FileDeclaration(
        destination=layout.SHUTDOWN_SERVICE,
        mode=layout.MODE_PLAIN,
        description="service that hands over leadership at shutdown",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("bundlegen-shutdown.service.j2"),
    ),
    *(
        FileDeclaration(
            destination=destination,
            mode=layout.MODE_PLAIN,
            description="drop-in that stops containers after the handover",
            restart=Restart("none", "it only orders the units at shutdown"),
            render=from_template("container-scope.conf.j2"),
        )
        for destination in layout.SCOPE_DROPINS
    ),
    FileDeclaration(
        destination=layout.SNAPSHOT_COMMAND,
        mode=layout.MODE_EXECUTABLE,
        description="snapshot command",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("snapshot-command.sh.j2"),
        is_enabled=_has_backup,
    ),
    FileDeclaration(
        destination=layout.SNAPSHOT_SERVICE,
        mode=layout.MODE_PLAIN,
        description="snapshot service",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("bundlegen-snapshot.service.j2"),
        is_enabled=_has_backup,
    ),
    FileDeclaration(
        destination=layout.SNAPSHOT_TIMER,
        mode=layout.MODE_PLAIN,
        description="snapshot timer",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("bundlegen-snapshot.timer.j2"),
        is_enabled=_has_backup,
    ),
    FileDeclaration(
        destination=layout.ALLOWED_SIGNERS,
        mode=layout.MODE_PLAIN,
        description="public keys that may sign bundles for this host",
        restart=NOT_READ_BY_SERVICES,
        render=_render_allowed_signers,
        roles=_ALL_ROLES,
        is_enabled=_requires_signatures,
    ),
    FileDeclaration(
        destination=layout.APPLY_COMMAND,
        mode=layout.MODE_EXECUTABLE,
        description="command that verifies and runs signed bundles",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("apply.sh.j2"),
        roles=_ALL_ROLES,
    ),
    FileDeclaration(
        destination=layout.FIRSTBOOT_SERVICE,
        mode=layout.MODE_PLAIN,
        description="first-boot service",
        restart=NOT_READ_BY_SERVICES,
        render=_render_firstboot_service,
    ),
    FileDeclaration(
        destination=layout.FIRSTBOOT_CONF,
        mode=layout.MODE_PLAIN,
        description="first-boot settings",
        restart=NOT_READ_BY_SERVICES,
        render=from_template("firstboot/firstboot.conf.j2"),
    ),
)
"""Every file that is generated from the specification."""

RUNTIME_FILES: Final = frozenset(str(file.destination) for file in FILES if file.restart.with_runtime)
"""The destinations of the files that take effect only when containerd and kubelet restart."""


def _declare_pki_restarts() -> dict[str, Restart]:
    """Return the restart for the certificate and the key of each catalog entry, by destination."""
    read_at_startup = Restart("etcd", "etcd reads its CA at startup")
    read_at_handshake = Restart("none", "the file is reloaded for each TLS handshake")
    restarts = {}
    for spec in catalog.CATALOG:
        path = layout.pki_path(spec.base_name)
        restarts[f"{path}.crt"] = read_at_startup if spec.is_ca else read_at_handshake
        restarts[f"{path}.key"] = NOT_READ_BY_SERVICES if spec.is_ca else read_at_handshake
    return restarts


PKI_RESTARTS: Final[Mapping[str, Restart]] = _declare_pki_restarts()
"""The restart for each certificate and key, by destination. Their content comes from the PKI store."""


def select_files(cluster: Cluster, role: layout.Role) -> list[FileDeclaration]:
    """Return the declarations of the files that hosts with ``role`` receive in ``cluster``."""
    files = [file for file in FILES if role in file.roles and file.is_enabled(cluster)]
    if not cluster.has_binaries(role):
        return [file for file in files if file not in BINARY_FILES]
    binaries = set(map(layout.binary_path, cluster.list_binary_names(role)))
    return [file for file in files if file.render is not None or file.destination in binaries]


def list_installed_files(cluster: Cluster, host: AnyHostSpec) -> tuple[PlannedFile, ...]:
    """Return every file that the bundle of ``host`` installs, sorted by destination. Nothing is rendered."""
    files = [
        (file.resolve_destination(cluster), file.resolve_mode(cluster, host.role), file.description, file.restart)
        for file in select_files(cluster, host.role)
    ]
    for pki_file in catalog.host_pki_files(cluster, host):
        path = layout.pki_path(pki_file.path)
        files.append((path, pki_file.mode, pki_file.description, PKI_RESTARTS[path]))

    planned = []
    for destination, mode, description, restart in files:
        if destination.startswith("/"):
            effect = restart.effect if _applies(restart, cluster, host) else "none"
            planned.append(PlannedFile(destination, mode, description, effect))
    return tuple(sorted(planned))


def _applies(restart: Restart, cluster: Cluster, host: AnyHostSpec) -> bool:
    """Return whether ``restart`` applies on ``host``. The bundle of a control plane never restarts anything."""
    return host.role == layout.ROLE_MEMBER and restart.manifest_mode in (None, cluster.manifest)
