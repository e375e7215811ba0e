"""A real control plane through `kubeadm upgrade`, and through settings with which its components do not start."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.rig import binaries, etcd_image, images, kubernetes, systems
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.support.builds import run_cli
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, copy_bundle_to_host, run_bundle
from tests.support.e2e.control_planes import ETCD_SUITE
from tests.support.e2e.running_cluster import HEALTH, wait_until

pytestmark = pytest.mark.long("takes 15 minutes; shell/test_apply_config.py covers the same with a fake kubelet")

OLDER_VERSION = "v1.33.4"
ETCD_TAG = "3.5.30-0"
KUBECTL = ("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf")
INSTALLER = ("env", "--default-signal", "bash", "/var/lib/bundlegen/shop/bundle/install.sh")
COMPONENTS = {
    "apiServer": "kube-apiserver",
    "controllerManager": "kube-controller-manager",
    "scheduler": "kube-scheduler",
}
# The test hosts have no Pod network, so the add-ons cannot run. `kubeadm upgrade` refuses a cluster without CoreDNS, so
# its Pods exist, but are never scheduled.
SETTINGS = {"encryptionAlgorithm": "ECDSA-P256", "proxy": {"disabled": True}}
LOOPBACK_NETWORK = {"cniVersion": "0.3.1", "name": "none", "plugins": [{"type": "loopback"}]}


@dataclass
class Site:
    """One member and one control plane, and the latest change."""

    change: BuiltCluster
    hosts: dict[str, Host]

    def follow_steps(self, before_step: Callable[[dict[str, Any]], None] = lambda _: None) -> None:
        """Run the commands on the hosts that the record requires, and import the receipts."""
        for name, host in self.hosts.items():
            if self.change.bundle(name).exists():
                copy_bundle_to_host(host, self.change.bundle(name))
        for step in json.loads((self.change.change_dir / "change.json").read_text())["procedure"]["implementation"]:
            before_step(step)
            for action in step["actions"]:
                self.hosts[action["host"]].exec(["sh", "-c", f"cd {USB_DIR} && {action['command']}"], timeout=600)

    def reconcile(self) -> str:
        """Return what ``reconcile`` makes of the hosts' receipts."""
        directory = self.change.directory / "collected"
        for host in self.hosts.values():
            shutil.copytree(host.path("/var/lib/bundlegen/shop/receipts"), directory, dirs_exist_ok=True)
        return run_cli(self.change.directory, "reconcile", "cluster.yaml", str(directory)).stdout

    def install_flag(self, section: str, name: str, value: str = "2") -> None:
        """Build and install a change that gives a component a flag."""
        settings = SETTINGS | {section: {"extraArgs": [{"name": name, "value": value}]}}
        self.change = self.change.edit_and_build(controlPlane=make_section(settings))
        run_bundle(self.hosts["cp0"], self.change.bundle("cp0"))

    def read_manifest(self, component: str) -> str:
        return self.hosts["cp0"].read(f"/etc/kubernetes/manifests/{component}.yaml")

    def assert_working(self) -> None:
        report = json.loads(self.hosts["cp0"].exec([HEALTH, "--json", "--wait", "420"], timeout=500).stdout)
        verdicts = {(check["name"], check["verdict"], check["state"]) for check in report["checks"]}
        assert {("api-server", "ok", "checked"), ("components", "ok", "checked")} <= verdicts, report


def make_section(settings: dict[str, Any]) -> dict[str, Any]:
    return {"hosts": [{"name": "cp0", "address": "10.0.0.21"}], "clusterConfiguration": settings}


def make_images(version: str) -> Path:
    command = [binaries.of_version(version).kubeadm, "config", "images", "list", f"--kubernetes-version={version}"]
    tags = re.findall(r".*/(?:kube-|coredns:).*", subprocess.check_output(command, text=True))
    return images.control_plane_archive(tags, kubernetes.control_plane_programs(version))


def install_package(host: Host, program: Path) -> None:
    host.put(program, f"/usr/bin/{program.name}.new")
    host.exec(["bash", "-c", f"chmod 755 /usr/bin/{program.name}.new && mv /usr/bin/{program.name}{{.new,}}"])


@pytest.fixture(scope="module")
def site(session: Session, tmp_path_factory: pytest.TempPathFactory) -> Site:
    older, newer = binaries.of_version(OLDER_VERSION), binaries.of_version(kubernetes.NEWEST)
    cluster = BuiltCluster.make(
        tmp_path_factory.mktemp("shop"), "shop", OLDER_VERSION, addresses=["10.0.0.6"], manifest="rendered",
        pki={"encryptionAlgorithm": "ECDSA-P256"}, etcd={"imageTag": ETCD_TAG}, controlPlane=make_section(SETTINGS),
    )  # fmt: skip
    pause = [images.pause_archive(name) for name in dict.fromkeys((older.pause_image, newer.pause_image))]
    etcd = etcd_image.archive(f"registry.k8s.io/etcd:{ETCD_TAG}", ETCD_SUITE)
    components = map(make_images, (OLDER_VERSION, kubernetes.NEWEST))
    layers = (older.layer(), *systems.layers_from_environment())
    (member,) = session.boot([HostSpec("infra0", ("10.0.0.6/24",))], layers, (etcd, *pause))
    (plane,) = session.boot([HostSpec("cp0", ("10.0.0.21/24",))], layers, (*components, *pause))
    install_package(plane, kubernetes.kubectl(kubernetes.NEWEST) / "kubectl")
    plane.exec(["sysctl", "-w", "net.ipv4.ip_forward=1"])
    site = Site(cluster, {"infra0": member, "cp0": plane})
    site.follow_steps()
    return site


def test_printed_steps_upgrade_kubernetes_to_the_next_minor_version(site: Site) -> None:
    plane, newer = site.hosts["cp0"], binaries.of_version(kubernetes.NEWEST)
    # Without a schedulable node, kubeadm skips its trial Job, which would need a Pod network.
    plane.exec([*KUBECTL, "cordon", "cp0"])
    # kubeadm upgrades only nodes that are ready, which they are once containerd has a network configuration.
    plane.write("/etc/cni/net.d/none.conflist", json.dumps(LOOPBACK_NETWORK))
    plane.exec([*KUBECTL, "wait", "--for=condition=Ready", "node/cp0", "--timeout=180s"], timeout=200)
    site.change = site.change.edit_and_build(kubernetesVersion=kubernetes.NEWEST)

    def install_kubeadm(step: dict[str, Any]) -> None:
        if step["kind"] == "apply-config":
            assert "Missing on cp0: Upgrade the control planes" in site.reconcile()
            install_package(plane, newer.kubeadm)

    site.follow_steps(install_kubeadm)
    assert all(f":{kubernetes.NEWEST}" in site.read_manifest(component) for component in COMPONENTS.values())
    version = json.loads(plane.exec([*KUBECTL, "version", "--output=json"]).stdout)["serverVersion"]
    assert version["minor"].startswith("34")
    site.assert_working()
    assert site.reconcile().endswith("The change is complete.\n")


@pytest.mark.parametrize("section", COMPONENTS)
def test_misspelled_flag_ends_with_a_working_control_plane(site: Site, section: str) -> None:
    manifest = site.read_manifest(COMPONENTS[section])
    site.install_flag(section, "verbosety")
    result = run_bundle(site.hosts["cp0"], site.change.bundle("cp0"), "apply-config", expect=13)
    assert "unknown flag: --verbosety" in result.stderr
    assert site.read_manifest(COMPONENTS[section]) == manifest
    site.assert_working()
    assert "NOT complete" in site.reconcile()


@pytest.mark.parametrize(("name", "value"), [("anonymous-auth", "false"), ("authorization-mode", "Node")])
def test_api_server_that_fails_its_probes_gets_its_previous_manifest(site: Site, name: str, value: str) -> None:
    manifest = site.read_manifest("kube-apiserver")
    site.install_flag("apiServer", name, value)
    result = run_bundle(site.hosts["cp0"], site.change.bundle("cp0"), "apply-config", expect=13)
    assert re.search(r"Probe gets status 40[13]", result.stderr)
    assert site.read_manifest("kube-apiserver") == manifest
    site.assert_working()


def test_api_server_that_refuses_kubelet_gets_its_previous_manifest(site: Site) -> None:
    manifest = site.read_manifest("kube-apiserver")
    site.install_flag("apiServer", "client-ca-file", "/etc/kubernetes/pki/front-proxy-ca.crt")
    result = run_bundle(site.hosts["cp0"], site.change.bundle("cp0"), "apply-config", expect=13)
    assert "kube-apiserver works with its previous manifest" in result.stdout + result.stderr
    assert site.read_manifest("kube-apiserver") == manifest
    site.assert_working()


def test_link_repairs_an_api_server_that_kubelet_has_never_reached(site: Site) -> None:
    plane, manifest = site.hosts["cp0"], site.read_manifest("kube-apiserver")
    plane.exec(["sh", "-c", "systemctl stop kubelet && pkill -KILL --exact kube-apiserver"])
    plane.write("/etc/kubernetes/manifests/kube-apiserver.yaml", manifest.replace("//10.0.0.6:", "//10.0.0.7:"))
    plane.exec(["systemctl", "start", "kubelet"])
    wait_until(lambda: plane.exec(["pgrep", "--full", "etcd-servers=https://10.0.0.7"], check=False).returncode == 0)
    plane.exec([*INSTALLER, "link"], timeout=500)
    site.assert_working()


def test_health_reports_a_kubeconfig_with_a_wrong_address(site: Site) -> None:
    plane, path = site.hosts["cp0"], "/etc/kubernetes/scheduler.conf"
    kubeconfig = plane.read(path)
    plane.write(path, kubeconfig.replace("10.0.0.21", "10.0.0.6"))
    result = plane.exec([HEALTH], check=False)
    plane.write(path, kubeconfig)
    assert re.search(r"failed +components +kube-scheduler", result.stdout)
    site.assert_working()


@pytest.mark.parametrize("signal", ["INT", "HUP", "KILL"])
def test_interruption_ends_with_a_working_control_plane(site: Site, signal: str) -> None:
    plane, manifest = site.hosts["cp0"], site.read_manifest("kube-apiserver")
    site.install_flag("apiServer", f"misspelled-{signal.lower()}")
    # By the first crash, the restarted kubelet has taken over the Pod with the misspelled flag.
    find_crash = ["grep", "--recursive", "--quiet", f"unknown flag: --misspelled-{signal.lower()}", "/var/log/pods"]
    with plane.start([*INSTALLER, "apply-config"]) as process:
        while plane.exec(find_crash, check=False).returncode != 0:
            assert process.poll() is None
            time.sleep(0.1)
        plane.exec(["sh", "-c", f"kill -{signal} $(cat /run/bundlegen/lock)"])
    if signal == "KILL":
        assert site.read_manifest("kube-apiserver") != manifest
        plane.exec(["flock", "/run/bundlegen/lock", "true"])
        plane.exec([*INSTALLER, "link"], timeout=900)
    assert site.read_manifest("kube-apiserver") == manifest
    site.assert_working()
