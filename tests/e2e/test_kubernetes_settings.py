"""A real control plane through `kubeadm upgrade`, and through settings with which its components do not start."""

from __future__ import annotations

import json
import re
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.rig import binaries, etcd_image, images, kubernetes, systems
from tests.e2e.rig.host import Host, HostSpec
from tests.e2e.rig.session import Session
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.control_planes import ETCD_SUITE
from tests.support.e2e.running_cluster import HEALTH, wait_until
from tests.support.operator import INCOMPLETE, Operator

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


def install_flag(operator: Operator, section: str, name: str, value: str = "2") -> str:
    """Build and install a change that gives a component a flag, and return its name."""
    operator.edit(controlPlane=make_section(SETTINGS | {section: {"extraArgs": [{"name": name, "value": value}]}}))
    change = operator.build()
    operator.run_bundle(change, host="cp0")
    return change


def read_manifest(plane: Host, component: str) -> str:
    return plane.read(f"/etc/kubernetes/manifests/{component}.yaml")


def assert_working(plane: Host) -> None:
    report = json.loads(plane.exec([HEALTH, "--json", "--wait", "420"], timeout=500).stdout)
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
def operator(session: Session, tmp_path_factory: pytest.TempPathFactory) -> Operator:
    """The operator of one member and one control plane."""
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
    operator = Operator(cluster.directory, [member, plane], cluster.name)
    operator.follow("create")
    return operator


@pytest.fixture
def plane(operator: Operator) -> Host:
    return operator.machines["cp0"]


def test_printed_steps_upgrade_kubernetes_to_the_next_minor_version(operator: Operator, plane: Host) -> None:
    # Without a schedulable node, kubeadm skips its trial Job, which would need a Pod network.
    plane.exec([*KUBECTL, "cordon", "cp0"])
    # kubeadm upgrades only nodes that are ready, which they are once containerd has a network configuration.
    plane.write("/etc/cni/net.d/none.conflist", json.dumps(LOOPBACK_NETWORK))
    plane.exec([*KUBECTL, "wait", "--for=condition=Ready", "node/cp0", "--timeout=180s"], timeout=200)
    operator.edit(kubernetesVersion=kubernetes.NEWEST)
    change = operator.build()
    steps = operator.read_procedure(change).steps
    upgrade = [step.kind for step in steps].index("apply-config")
    operator.do_steps(change, steps[:upgrade])
    assert "Missing on cp0: Upgrade the control planes" in operator.import_receipts(change, INCOMPLETE)
    install_package(plane, binaries.of_version(kubernetes.NEWEST).kubeadm)
    operator.do_steps(change, steps[upgrade:])
    assert all(f":{kubernetes.NEWEST}" in read_manifest(plane, component) for component in COMPONENTS.values())
    version = json.loads(plane.exec([*KUBECTL, "version", "--output=json"]).stdout)["serverVersion"]
    assert version["minor"].startswith("34")
    assert_working(plane)
    assert " is complete.\n" in operator.import_receipts(change)


@pytest.mark.parametrize("section", COMPONENTS)
def test_misspelled_flag_ends_with_a_working_control_plane(operator: Operator, plane: Host, section: str) -> None:
    manifest = read_manifest(plane, COMPONENTS[section])
    change = install_flag(operator, section, "verbosety")
    result = operator.run_bundle(change, "apply-config", host="cp0", expect=13)
    assert "unknown flag: --verbosety" in result.stderr
    assert read_manifest(plane, COMPONENTS[section]) == manifest
    assert_working(plane)
    assert "NOT complete" in operator.import_receipts(change, INCOMPLETE)


@pytest.mark.parametrize(("name", "value"), [("anonymous-auth", "false"), ("authorization-mode", "Node")])
def test_api_server_that_fails_its_probes_gets_its_previous_manifest(
    operator: Operator, plane: Host, name: str, value: str
) -> None:
    manifest = read_manifest(plane, "kube-apiserver")
    change = install_flag(operator, "apiServer", name, value)
    result = operator.run_bundle(change, "apply-config", host="cp0", expect=13)
    assert re.search(r"Probe gets status 40[13]", result.stderr)
    assert read_manifest(plane, "kube-apiserver") == manifest
    assert_working(plane)


def test_api_server_that_refuses_kubelet_gets_its_previous_manifest(operator: Operator, plane: Host) -> None:
    manifest = read_manifest(plane, "kube-apiserver")
    change = install_flag(operator, "apiServer", "client-ca-file", "/etc/kubernetes/pki/front-proxy-ca.crt")
    result = operator.run_bundle(change, "apply-config", host="cp0", expect=13)
    assert "kube-apiserver works with its previous manifest" in result.stdout + result.stderr
    assert read_manifest(plane, "kube-apiserver") == manifest
    assert_working(plane)


def test_link_repairs_an_api_server_that_kubelet_has_never_reached(plane: Host) -> None:
    manifest = read_manifest(plane, "kube-apiserver")
    plane.exec(["sh", "-c", "systemctl stop kubelet && pkill -KILL --exact kube-apiserver"])
    plane.write("/etc/kubernetes/manifests/kube-apiserver.yaml", manifest.replace("//10.0.0.6:", "//10.0.0.7:"))
    plane.exec(["systemctl", "start", "kubelet"])
    wait_until(lambda: plane.exec(["pgrep", "--full", "etcd-servers=https://10.0.0.7"], check=False).returncode == 0)
    plane.exec([*INSTALLER, "link"], timeout=500)
    assert_working(plane)


def test_health_reports_a_kubeconfig_with_a_wrong_address(plane: Host) -> None:
    path = "/etc/kubernetes/scheduler.conf"
    kubeconfig = plane.read(path)
    plane.write(path, kubeconfig.replace("10.0.0.21", "10.0.0.6"))
    result = plane.exec([HEALTH], check=False)
    plane.write(path, kubeconfig)
    assert re.search(r"failed +components +kube-scheduler", result.stdout)
    assert_working(plane)


@pytest.mark.parametrize("signal", ["INT", "HUP", "KILL"])
def test_interruption_ends_with_a_working_control_plane(operator: Operator, plane: Host, signal: str) -> None:
    manifest = read_manifest(plane, "kube-apiserver")
    install_flag(operator, "apiServer", f"misspelled-{signal.lower()}")
    # By the first crash, the restarted kubelet has taken over the Pod with the misspelled flag.
    find_crash = ["grep", "--recursive", "--quiet", f"unknown flag: --misspelled-{signal.lower()}", "/var/log/pods"]
    with plane.start([*INSTALLER, "apply-config"]) as process:
        while plane.exec(find_crash, check=False).returncode != 0:
            assert process.poll() is None
            time.sleep(0.1)
        plane.exec(["sh", "-c", f"kill -{signal} $(cat /run/bundlegen/lock)"])
    if signal == "KILL":
        assert read_manifest(plane, "kube-apiserver") != manifest
        plane.exec(["flock", "/run/bundlegen/lock", "true"])
        plane.exec([*INSTALLER, "link"], timeout=900)
    assert read_manifest(plane, "kube-apiserver") == manifest
    assert_working(plane)
