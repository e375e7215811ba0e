"""Texts from templates: everything a bundle holds besides keys, certificates and the installer. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from bundlegen import kubernetes, layout
from bundlegen.addresses import loopback_for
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
    """Renders the texts of one cluster. ``token``: etcd's initial cluster token. ``first_starts``: by name, those of
    existing members; all others belong to a new cluster."""

    def __init__(self, cluster: Cluster, token: str, first_starts: Mapping[str, BootstrapConfig] | None = None) -> None:
        self.cluster = cluster
        self._token = token
        self._first_starts = first_starts or {}
        self._founding = member.build_new_cluster_bootstrap(cluster)
        self.specification_text = canonical.CanonicalSpec(cluster)
        self._kube = cluster.kubernetes
        self.shared_entries: Final[dict[str, tuple[BundleEntry, ...]]] = {}

    def with_bootstrap_configs(self, first_starts: Mapping[str, BootstrapConfig]) -> Renderer:
        """The same where members were born otherwise."""
        other = copy(self)
        other._first_starts = first_starts
        return other

    @cached_property
    def _values(self) -> Mapping[str, Any]:
        """What templates may name."""
        cluster, state_dir = self.cluster, layout.state_dir(self.cluster.name)
        # without the line that tells shellcheck its dialect
        _, _, log_functions = read_template("install/facts/wal.sh").partition("\n")
        return {
            "cluster": cluster,
            "kube": self._kube,
            "pki_dir": layout.PKI_DIR,
            "state_dir": state_dir,
            "config": build_kubelet_configuration(cluster),
            "flags": self._kubelet_flags(),
            "subject": "the etcd member",
            "metrics": cluster.metrics_file,
            "often": cluster.metrics_file is not None,
            "health_command": layout.HEALTH_COMMAND,
            "guard_command": layout.GUARD_COMMAND,
            "snapshot_command": layout.SNAPSHOT_COMMAND,
            "log_functions": log_functions,
            "signer": cluster.trust and cluster.trust.signer,
            "allowed_signers": layout.ALLOWED_SIGNERS,
            "known": (layout.BASE_DIR, state_dir),
        }

    def _kubelet_flags(self) -> list[str]:
        """The flags that this kubelet needs, and no other."""
        flags = [f"--config={self.cluster.kubelet.config_file}"]
        if self._kube.needs_remote_runtime_flag:
            flags.append("--container-runtime=remote")
        if not self._kube.has_runtime_endpoint_field:
            flags.append(f"--container-runtime-endpoint={self.cluster.kubelet.container_runtime_endpoint}")
        return flags

    def render_template(self, template: str, **values: Any) -> str:
        """The text that the template becomes. ``values``: what it names beside what all may, or in place of that."""
        return get_jinja_environment().get_template(template).render({**self._values, **values})

    def first_start(self, host: AnyHostSpec) -> BootstrapConfig:
        """With what the member of ``host`` is started for the first time."""
        return self._first_starts.get(host.name, self._founding)

    def render_specification(self, host: AnyHostSpec | None) -> bytes:
        """``cluster.json``: the specification that the files of ``host`` are made from; None: those of images."""
        if host is None:
            return canonical.serialize_spec(canonical.filter_for_base(self.specification_text.full_spec))
        return self.specification_text.serialize_for_host(host.name)

    def render_kubeadm_config(self, host: AnyHostSpec) -> str:
        """``kubeadmcfg.yaml``: kubeadm's two documents, with everything pinned that it would look for elsewhere."""
        if isinstance(host, ControlPlaneHost):
            return self._control_plane_config(host)
        return self.render_template(
            "kubeadmcfg.yaml.j2",
            host=host,
            sans=tuple(dict.fromkeys((host.address, *host.extra_sans))),
            names_algorithm=self._kube.supports_algorithm(self.cluster.pki.encryption_algorithm),
            extra_args=member.build_kubeadm_extra_args(self.cluster, host, self._token, self.first_start(host)),
        )

    def _control_plane_config(self, host: ControlPlaneHost) -> str:
        """The same for a control plane, whose etcd is this cluster."""
        section = self.cluster.control_plane
        if section is None:
            raise ValueError("the specification names no control planes")
        return self.render_template(
            "control-plane/kubeadm.yaml.j2",
            host=host,
            initial=kubeadm.build_init_configuration(self.cluster, host),
            configuration=kubeadm.build_cluster_configuration(self.cluster, section),
        )

    def render_static_pod(self, host: AnyHostSpec) -> str:
        """``etcd.yaml`` for ``manifest: rendered``: what kubeadm of this version would write, equal in meaning."""
        return self.render_template(
            "manifests/etcd.yaml.j2",
            advertise_client_urls=member.client_url(self.cluster, host),
            flags=member.build_etcd_flags(self.cluster, host, self._token, self.first_start(host)),
            image=member.etcd_image(self.cluster),
            metrics_host=loopback_for(host.address),
            probes=self._kube.probes,
            probe_port="probe-port" if self._kube.has_named_probe_port else self.cluster.ports.metrics,
            priority=kubernetes.PRIORITY_NODE_CRITICAL,
        )

    def build_conf_values(self, host: AnyHostSpec, bundle: BundleMetadata) -> dict[str, str]:
        """Everything install.sh has to know about ``host``."""
        return conf.build_host_conf(self.cluster, host, self._token, self.first_start(host), bundle)

    def render_bundle_conf(self, host: AnyHostSpec | None, bundle: BundleMetadata) -> str:
        """``bundle.conf`` of ``host``; None: of the bundle for images."""
        values = conf.build_base_conf(self.cluster, bundle) if host is None else self.build_conf_values(host, bundle)
        return self.render_template("bundle.conf.j2", values=dict(sorted(values.items())))
