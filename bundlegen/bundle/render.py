"""Rendering of the configuration files and helper scripts in a bundle from templates."""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from bundlegen import kubernetes, layout
from bundlegen.bundle import conf, kubeadm, member
from bundlegen.bundle.member import build_kubelet_configuration
from bundlegen.bundle.metadata import BundleMetadata
from bundlegen.spec import canonical
from bundlegen.spec.sections import ControlPlaneHost
from bundlegen.system.jinja import get_jinja_environment
from bundlegen.system.resources import read_template

if TYPE_CHECKING:
    from bundlegen.bundle.entry import BundleEntry
    from bundlegen.bundle.member import BootstrapConfig
    from bundlegen.spec.model import AnyHostSpec, Cluster


class Renderer:
    """Renders the templates for one cluster.

    Args:
        cluster: The specification.
        token: etcd's initial cluster token.
        bootstrap_configs: The bootstrap settings of the members of an existing cluster, by host name. Any other host
            is treated as a member of a new cluster.

    Attributes:
        cluster: The specification.
        specification_text: The specification in canonical form.
        shared_entries: A cache for bundle entries that are the same for several hosts.
    """

    def __init__(
        self, cluster: Cluster, token: str, bootstrap_configs: Mapping[str, BootstrapConfig] | None = None
    ) -> None:
        self.cluster = cluster
        self._token = token
        self._bootstrap_configs = bootstrap_configs or {}
        self._new_cluster_bootstrap = member.build_new_cluster_bootstrap(cluster)
        self._host_lists = conf.format_host_lists(cluster)
        self.specification_text = canonical.CanonicalSpec(cluster)
        self._release = cluster.kubernetes
        self.shared_entries: Final[dict[str, tuple[BundleEntry, ...]]] = {}

    def with_bootstrap_configs(self, bootstrap_configs: Mapping[str, BootstrapConfig]) -> Renderer:
        """Return a copy of this renderer that uses different bootstrap settings and shares its caches."""
        renderer = copy(self)
        renderer._bootstrap_configs = bootstrap_configs
        return renderer

    @cached_property
    def _common_variables(self) -> Mapping[str, Any]:
        """The variables that are available to every template."""
        cluster, state_dir = self.cluster, layout.state_dir(self.cluster.name)
        # Drop the first line of each, which is a shellcheck directive.
        log_functions = "\n".join(
            read_template(name).partition("\n")[2]
            for name in ("install/facts/wal.sh", "install/facts/vote_state.sh", "shared/facts/fstab.sh")
        )
        return {
            "cluster": cluster,
            "kube": self._release,
            "pki_dir": layout.PKI_DIR,
            "state_dir": state_dir,
            "config": build_kubelet_configuration(cluster),
            "flags": self._kubelet_flags(),
            "subject": "the etcd member",
            "metrics": cluster.metrics_file,
            "timer": cluster.health_timer,
            "often": cluster.metrics_file is not None,
            "health_command": layout.HEALTH_COMMAND,
            "health_options": " --cluster --scheduled",
            "guard_command": layout.GUARD_COMMAND,
            "snapshot_command": layout.SNAPSHOT_COMMAND,
            "maintain_command": layout.MAINTAIN_COMMAND,
            "binaries_dir": layout.BINARIES_DIR,
            "containerd_config": layout.CONTAINERD_CONFIG,
            "log_functions": log_functions,
            "wrapping_functions": read_template("shared/core/wrapping.sh").partition("\n")[2],
            "signer": cluster.trust.signer if cluster.trust else "",
            "allowed_signers": layout.ALLOWED_SIGNERS,
            "known": (layout.BASE_DIR, state_dir),
        }

    def _kubelet_flags(self) -> list[str]:
        """Return the command-line flags that this version of the kubelet needs."""
        flags = [f"--config={self.cluster.kubelet.config_file}"]
        if self._release.needs_remote_runtime_flag:
            flags.append("--container-runtime=remote")
        if not self._release.has_runtime_endpoint_field:
            flags.append(f"--container-runtime-endpoint={self.cluster.kubelet.container_runtime_endpoint}")
        return flags

    def render_template(self, template: str, **values: Any) -> str:
        """Render the named template. ``values`` add to or override the variables available to every template."""
        return get_jinja_environment().get_template(template).render({**self._common_variables, **values})

    def _get_bootstrap_config(self, host: AnyHostSpec) -> BootstrapConfig:
        """Return the settings with which the member on ``host`` is, or was, first started."""
        return self._bootstrap_configs.get(host.name, self._new_cluster_bootstrap)

    def render_specification(self, host: AnyHostSpec | None) -> bytes:
        """Return cluster.json, the specification embedded in the bundle of ``host`` (None for the base bundle)."""
        if host is None:
            return canonical.serialize_spec(canonical.filter_for_base(self.specification_text.full_spec))
        return self.specification_text.serialize_for_host(host.name)

    def render_kubeadm_config(self, host: AnyHostSpec) -> str:
        """Render the kubeadm configuration for ``host``, pinning every value that kubeadm would otherwise detect."""
        if isinstance(host, ControlPlaneHost):
            return self._render_control_plane_config(host)
        return self.render_template(
            "kubeadmcfg.yaml.j2",
            host=host,
            sans=tuple(dict.fromkeys((host.address, *host.extra_sans))),
            names_algorithm=self._release.supports_algorithm(self.cluster.pki.encryption_algorithm),
            extra_args=member.build_kubeadm_extra_args(
                self.cluster, host, self._token, self._get_bootstrap_config(host)
            ),
        )

    def _render_control_plane_config(self, host: ControlPlaneHost) -> str:
        """Render the kubeadm configuration for a control plane that uses this cluster as its external etcd."""
        section = self.cluster.control_plane
        if section is None:
            raise ValueError("the specification has no control planes")
        return self.render_template(
            "control-plane/kubeadm.yaml.j2",
            host=host,
            initial=kubeadm.build_init_configuration(self.cluster, host),
            configuration=kubeadm.build_cluster_configuration(self.cluster, section),
        )

    def render_static_pod(self, host: AnyHostSpec) -> str:
        """Render etcd.yaml for ``manifest: rendered``. It is equivalent to the manifest that kubeadm generates."""
        return self.render_template(
            "manifests/etcd.yaml.j2",
            advertise_client_urls=member.client_url(self.cluster, host),
            flags=member.build_etcd_flags(self.cluster, host, self._token, self._get_bootstrap_config(host)),
            image=member.etcd_image(self.cluster),
            metrics_host=member.get_probe_address(self.cluster, host),
            probes=self._release.probes,
            probe_port="probe-port" if self._release.has_named_probe_port else self.cluster.ports.metrics,
            priority=kubernetes.PRIORITY_NODE_CRITICAL,
        )

    def build_conf_values(self, host: AnyHostSpec, metadata: BundleMetadata) -> dict[str, str]:
        """Return the values of bundle.conf for ``host``."""
        bootstrap = self._get_bootstrap_config(host)
        return conf.build_host_conf(self.cluster, host, self._token, bootstrap, metadata, self._host_lists)

    def render_bundle_conf(self, host: AnyHostSpec | None, metadata: BundleMetadata) -> str:
        """Render bundle.conf for ``host``, or for the base bundle if ``host`` is None."""
        values = (
            conf.build_base_conf(self.cluster, metadata) if host is None else self.build_conf_values(host, metadata)
        )
        return self.render_template("bundle.conf.j2", values=dict(sorted(values.items())))
