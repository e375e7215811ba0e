"""Generated configuration files, read by the real kubeadm and kubelet."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from bundlegen.bundle.install_script import build_install_script
from bundlegen.kubernetes import get_release
from bundlegen.system import jinja
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.support.go_yaml import make_tricky_strings
from tests.support.shell.functions import run_with_functions


def test_kubeadm_reads_every_string_as_it_was_given(binaries: Binaries, tmp_path: Path) -> None:
    release = get_release(binaries.version)
    arguments: Any = {f"a{number}": text for number, text in enumerate(make_tricky_strings(3000))}
    if release.has_extra_args_list:
        arguments = [{"name": name, "value": value} for name, value in arguments.items()]
    init = {
        "kind": "InitConfiguration",
        "nodeRegistration": {"name": "089", "criSocket": f"unix://{tmp_path}/none.sock"},
        "localAPIEndpoint": {"advertiseAddress": "10.0.0.6"},
    }
    cluster = {
        "kind": "ClusterConfiguration",
        "kubernetesVersion": binaries.version,
        "apiServer": {"extraArgs": arguments},
    }
    documents = (jinja.format_yaml_block({"apiVersion": release.api_version, **part}) for part in (init, cluster))
    (tmp_path / "kubeadm.yaml").write_text("---\n".join(documents))
    output = run([binaries.kubeadm, "config", "migrate", "--old-config", tmp_path / "kubeadm.yaml"]).stdout
    _, migrated = yaml.load_all(output, yaml.CBaseLoader)
    assert migrated["apiServer"]["extraArgs"] == arguments


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"providerID": "0123456789"}, ""),
        ({"tlsCertFile": "a", "tlsPrivateKeyFile": "b"}, ""),
        ({"tlsCertFile": "a", "tlsPrivateKeyFile": "b", "authentication": {"x509": {"clientCAFile": "c"}}}, ""),
        ({"featureGates": {"Removed": True}}, "unrecognized feature gate: Removed"),
        ({"maxPods": -1, "logging": {"format": "json"}}, "maxPods"),
    ],
)
def test_trial_start_of_kubelet_reports_only_rejected_settings(
    binaries: Binaries, tmp_path: Path, settings: dict[str, Any], error: str
) -> None:
    config = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", **settings}
    (tmp_path / "config").write_text(jinja.format_yaml_block(config))
    command = (binaries.kubelet, f"--config={tmp_path}/config", f"--container-runtime-endpoint=unix://{tmp_path}/none")
    output = "".join(run_with_functions(build_install_script(), 'find_kubelet_settings_error "$@" || true', *command))
    assert (error in output, bool(output)) == (True, bool(error)), output
