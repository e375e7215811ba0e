"""The types that declare a file of a bundle. The declarations themselves are in ``file_table``."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple, Self, TypeAlias

from bundlegen import layout
from bundlegen.errors import BundlegenError

if TYPE_CHECKING:
    from bundlegen.bundle.render import Renderer
    from bundlegen.spec.model import AnyHostSpec, Cluster

RestartEffect: TypeAlias = Literal["none", "kubelet", "etcd", "pod"]
"""What the installer restarts when a file changes.

``none``: nothing. ``kubelet``: kubelet, while etcd keeps running. ``etcd``: the etcd container, in the same Pod.
``pod``: the whole Pod, which kubelet replaces when the static Pod manifest changes. With ``manifest: kubeadm``, the
files with this effect are the only ones in /etc/kubernetes that kubeadm can read, and a change to any of them generates
the manifest again.
"""

RESTART_HINT: Final = (
    'add restart=Restart("none", "kubelet", "etcd" or "pod", REASON) to its declaration in '
    "bundlegen/bundle/file_table.py"
)


class FileDeclarationError(BundlegenError, ValueError):
    """A bundle would contain a file that has no restart effect, or that the installer would refuse to write."""


class Restart(NamedTuple):
    """The restart that a change to a file requires.

    Attributes:
        effect: What is restarted.
        reason: Why that restart is needed, or why none is. ``diff`` and the change record print it.
        manifest_mode: If set, the restart is needed only when the specification's ``manifest`` has this value.
        with_runtime: Whether containerd and kubelet restart first, and the Pod is re-created although its manifest is
            the same. The effect is then ``pod``.
    """

    effect: RestartEffect
    reason: str
    manifest_mode: str | None = None
    with_runtime: bool = False


class RenderContext(NamedTuple):
    """The inputs for rendering a file.

    Attributes:
        renderer: The renderer of the cluster.
        role: The role of the hosts that receive the file.
        state_dir: The directory that holds the copy of the bundle used at first boot.
        host: The host that receives the file, or None if the file is the same on every host.
    """

    renderer: Renderer
    role: layout.Role
    state_dir: str
    host: AnyHostSpec | None = None

    def require_host(self) -> AnyHostSpec:
        """Return the host, or raise FileDeclarationError if the file is shared by all hosts."""
        if self.host is None:
            raise FileDeclarationError(
                "a file shared by all hosts uses host-specific data", hint="declare it with per_host=True"
            )
        return self.host


@dataclass(frozen=True, kw_only=True)
class FileDeclaration:
    """A file that is generated from the specification.

    Attributes:
        destination: The absolute path on the host, or a relative path for a file that stays in the payload. If the
            specification chooses the path, a function that returns it; ``conf_key`` is then required.
        mode: The permission bits.
        is_private_with_profile: Whether members get the file with mode 0600 if the cluster has a hardening profile.
        description: A short phrase for ``plan`` and the change record.
        restart: The restart that a change to the file requires. It has no default, so that a new file cannot be
            reported as harmless by accident.
        render: A function that returns the content, or None for one of the binaries, which are not generated.
        per_host: Whether the content differs between hosts. Such a file is left out of the base bundle.
        roles: The roles of the hosts that receive the file.
        is_enabled: A predicate that tells whether a cluster needs the file.
        conf_key: The key of bundle.conf that holds the destination, if there is one.
    """

    destination: str | Callable[[Cluster], str]
    mode: int
    description: str
    restart: Restart
    render: Callable[[RenderContext], str] | None
    is_private_with_profile: bool = False
    per_host: bool = False
    roles: tuple[layout.Role, ...] = (layout.ROLE_MEMBER,)
    is_enabled: Callable[[Cluster], bool] = lambda _cluster: True
    conf_key: str = ""

    def __new__(cls, **fields: Any) -> Self:
        """Reject a declaration without a restart effect, with a more helpful message than Python's TypeError."""
        if "restart" not in fields:
            raise FileDeclarationError(f"{fields.get('destination')} has no restart effect", hint=RESTART_HINT)
        return super().__new__(cls)

    def __post_init__(self) -> None:
        if callable(self.destination) and not self.conf_key:
            raise FileDeclarationError(
                f"the installer cannot find the destination of {self.description!r}",
                hint="write the path to bundle.conf and add conf_key=KEY to the declaration",
            )
        is_pod_input = self.restart.effect == "pod" and not self.restart.with_runtime and self.render is not None
        if is_pod_input and not str(self.destination).startswith(f"{layout.KUBERNETES_DIR}/"):
            raise FileDeclarationError(
                f"{self.description!r} has the restart effect pod, but is not in {layout.KUBERNETES_DIR}",
                hint='move it there if kubeadm reads it, or use the effect "etcd" if etcd does',
            )

    def resolve_destination(self, cluster: Cluster) -> str:
        """Return the path of the file on the hosts of ``cluster``."""
        return self.destination(cluster) if callable(self.destination) else self.destination

    def resolve_mode(self, cluster: Cluster, role: layout.Role) -> int:
        """Return the permission bits of the file on the hosts of ``cluster`` that have ``role``."""
        if self.is_private_with_profile and cluster.profile is not None and role == layout.ROLE_MEMBER:
            return layout.MODE_SECRET
        return self.mode


class PlannedFile(NamedTuple):
    """A file that a bundle installs on its host, without its content."""

    destination: str
    mode: int
    description: str
    restart_effect: RestartEffect
