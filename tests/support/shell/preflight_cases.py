"""Preflight test cases, each of which makes exactly one check fail or warn.

This table is the only place where tests assert the wording of these messages.
"""

from collections.abc import Callable
from dataclasses import dataclass

from tests.support.shell.host_keys import with_host_keys
from tests.support.shell.payload import CLUSTER_STATE_DIR, DAY, DROP_IN, PKI, POD_MANIFEST, Payload
from tests.support.shell.sandbox import Sandbox

DROP_IN_DIR = DROP_IN.rsplit("/", 1)[0]


Arrange = Callable[[Sandbox, Payload], None]
"""A function that modifies the host or the payload to cause a problem."""


@dataclass(frozen=True)
class Case:
    """A problem and the verdict that preflight must report for it.

    Attributes:
        check: The name of the only check that must not pass.
        expected_text: Text that must appear in the verdict's message or hint.
        arrange: The function that causes the problem.
        verdict: The expected verdict, ``failed`` or ``warning``.
        mode: The payload's manifest mode, ``rendered`` or ``kubeadm``.
    """

    check: str
    expected_text: str
    arrange: Arrange
    verdict: str = "failed"
    mode: str = "rendered"


def _set_stub(name, text):
    return lambda host, payload: host.set_stub(name, text)


def _remove_command(name):
    return lambda host, payload: host.path(f"/var/stub/bin/{name}").unlink()


def _write_file(path, text="x\n"):
    def arrange(host, payload):
        host.write(path, text)

    return arrange


def _set_conf(**values):
    return lambda host, payload: payload.conf.update(values)


def _edit_containerd_config(old, new):
    def arrange(host, payload):
        file = host.path("/etc/containerd/config.toml")
        text = file.read_text()
        assert old in text
        file.write_text(text.replace(old, new))

    return arrange


def _skew_clock(seconds):
    """Return an arrange function that simulates a host clock that is ahead by ``seconds`` (behind, if negative)."""

    def arrange(host, payload):
        # The sandbox cannot set its clock, so shift the bundle's dates in the opposite direction.
        for key in ("ISSUED_AT", "NOT_BEFORE", "NOT_AFTER"):
            payload.conf[key] = str(int(payload.conf[key]) - seconds)

    return arrange


def enable_swap(host, payload):
    host.set_stub("swaps", "Filename Type Size Used Priority\n/dev/zram0 partition 1 0 100\n")


def _remove_runtime_socket(host, payload):
    host.path("/run/containerd/containerd.sock").unlink()


def occupy_peer_port(host, payload):
    listen = "import socket, time; s = socket.create_server(('10.0.0.6', 2380)); time.sleep(600)"
    host.spawn("python3", "-c", listen)
    host.wait_until(lambda: "0600000A:094C" in host.execute("/bin/cat", "/proc/net/tcp").stdout)


def _connect_from_peer_port(host, payload):
    connect = (
        "import socket, time; server = socket.create_server(('10.0.0.6', 5140)); "
        "client = socket.create_connection(('10.0.0.6', 5140), source_address=('10.0.0.6', 2380)); time.sleep(600)"
    )
    host.spawn("python3", "-c", connect)
    host.wait_until(lambda: "0600000A:094C" in host.execute("/bin/cat", "/proc/net/tcp").stdout)


def _name_missing_oci_runtime(host, payload):
    with host.path("/etc/containerd/config.toml").open("a") as config:
        config.write('  BinaryName = "/opt/oci/runtime"\n')


def _occupy_kubelet_port(host, payload):
    host.spawn("python3", "-c", "import socket, time; s = socket.create_server(('', 10250)); time.sleep(600)")
    host.wait_until(lambda: host.is_listening("0.0.0.0", 10250))


def shrink_disk(host, payload):
    host.execute("/bin/mount", "-o", "remount,size=100m", "/var")


def _make_data_dir_world_readable(host, payload):
    host.write("/var/lib/etcd/lost+found/x", "x")
    host.path("/var/lib/etcd").chmod(0o755)


def _mount_destination_read_only(host, payload):
    host.execute("/bin/mount", "--bind", "/usr/local/bin", "/usr/local/bin")
    host.execute("/bin/mount", "-o", "remount,bind,ro", "/usr/local/bin")


def _add_oversized_image(host, payload):
    """Add a 40 MiB image archive, for which the disk check requires three times that size in the image store."""
    host.execute("/bin/mount", "-o", "remount,size=100m", "/var")
    payload.add_image("images/zeros.tar", "registry.k8s.io/zeros:1", padding=40 << 20)


def _hide_systemd(host, payload):
    host.path("/run/systemd/system").rmdir()


def _hide_sort_command(host, payload):
    host.execute("/bin/mount", "--bind", "/dev/null", "/usr/bin/sort")


def _use_kubelet_1_26(host, payload):
    host.set_stub("kubelet-version", "Kubernetes v1.26.3")
    payload.conf["KUBERNETES_VERSION"] = "v1.26.3"


def _enforce_selinux(host, payload):
    host.write("/sys/fs/selinux/enforce", "1")
    _edit_containerd_config("  sandbox_image", "  enable_selinux = true\n  sandbox_image")(host, payload)


def _require_cgroup_v2(host, payload):
    host.set_stub("kubelet-version", "Kubernetes v1.35.0")
    payload.conf |= {"KUBERNETES_VERSION": "v1.35.0", "KUBELET_FAIL_CGROUP_V1": "true"}


def _leave_interrupted_journal(host, payload):
    host.write(f"{CLUSTER_STATE_DIR}/transaction/journal", f"begin install {'0' * 64} 1\n")


def _add_unreachable_peer(host, payload):
    payload.conf |= {"MEMBERS": "infra0=10.0.0.6 infra1=10.9.0.7"}


def _route_from_second_address(host, payload):
    """Route to infra1 from a second local address, as happens when a host gets a new address and keeps the old one."""
    host.execute("/bin/ip", "address", "add", "10.0.0.99/32", "dev", "lo")
    host.execute("/bin/ip", "route", "add", "local", "10.8.0.0/24", "dev", "lo", "src", "10.0.0.99")
    payload.conf |= {"MEMBERS": "infra0=10.0.0.6 infra1=10.8.0.7"}


CASES = [
    Case("tools", "missing or lack required features: sort", _hide_sort_command),
    Case("architecture", "the bundled images are for z80", _set_conf(ARCHITECTURE="z80")),
    Case("volatile-data", "/var/lib/etcd is in memory (tmpfs)", _set_stub("fstype", "tmpfs")),
    Case("systemd", "systemd is not running on this host", _hide_systemd),
    Case("hostname", "the hostname is infra0, but the bundle is for other", lambda host, payload: None, "warning"),
    Case("kubelet", "/opt/kubelet is missing or does not run", _set_conf(KUBELET_BINARY="/opt/kubelet")),
    Case("kubelet", "kubelet.service does not exist", _set_stub("load", "not-found")),
    Case("kubelet", "systemd cannot load it", _set_stub("load", "bad-setting")),
    Case("kubelet", "is missing or does not run", _set_stub("kubelet-version", "segmentation fault")),
    Case(
        "kubelet",
        "kubelet is v1.30.2, but the bundle was built for v1.31.4",
        _set_stub("kubelet-version", "Kubernetes v1.30.2"),
        "warning",
    ),
    Case("kubelet-flags", "kubelet 1.26 does not work with the flags", _use_kubelet_1_26),
    Case("kubeadm", "kubeadm is not installed", _remove_command("kubeadm"), mode="kubeadm"),
    Case(
        "kubeadm",
        "kubeadm is v1.33.0, but version 1.31 or 1.32 is required",
        _set_stub("kubeadm-version", "v1.33.0"),
        mode="kubeadm",
    ),
    Case(
        "kubeadm",
        "kubeadm is v1.30.9, but version 1.31 or 1.32 is required",
        _set_stub("kubeadm-version", "v1.30.9"),
        mode="kubeadm",
    ),
    Case(
        "kubeadm",
        'does not accept /etc/kubernetes/kubeadmcfg.yaml: unknown field "x"',
        _set_stub("fail-validate", ""),
        mode="kubeadm",
    ),
    Case("runtime", "does not respond on /run/containerd/containerd.sock", _remove_runtime_socket),
    Case("cri", "containerd is running without its CRI plugin", _set_stub("cri", "disabled")),
    Case("cri", "containerd is running without its CRI plugin", _set_stub("cri", "error")),
    Case("cri", "config.toml has changed since containerd.service started", _set_stub("runtime-started", "2020-01-01")),
    Case(
        "cri",
        "kubelet 1.31 requires containerd 1.6 or later",
        _set_stub("containerd-version", "1.4.13~ds1 1.4.13~ds1-1"),
    ),
    Case(
        "cgroup-driver",
        "sets the cgroupfs cgroup driver, but kubelet would use systemd",
        _edit_containerd_config("SystemdCgroup = true", "SystemdCgroup = false"),
    ),
    Case("cgroup-driver", "sets the cgroupfs cgroup driver", _edit_containerd_config("SystemdCgroup = true", "")),
    Case(
        "cgroup-driver",
        "sets the systemd cgroup driver, but kubelet would use cgroupfs",
        _set_conf(CGROUP_DRIVER="cgroupfs"),
    ),
    Case("cgroup-version", "kubelet 1.35 would refuse to start", _require_cgroup_v2),
    Case("swap", "swap is enabled", enable_swap),
    Case("ports", "these ports are in use: 2380 by python", occupy_peer_port),
    Case("ports", "in use by connections: 2380 by python", _connect_from_peer_port),
    Case("cri", "cannot start a Pod without /opt/oci/runtime", _name_missing_oci_runtime),
    Case("ports", "these ports are in use: 10250 by python", _occupy_kubelet_port),
    Case("source", "is not in its certificate: infra1 (from 10.0.0.99)", _route_from_second_address, "warning"),
    Case("clock", "the certificates are not valid before", _skew_clock(-3 * DAY)),
    Case("clock", "the certificates expired at", _skew_clock(730 * DAY)),
    Case("clock", "before the bundle was built", _skew_clock(-DAY - 7200), "warning"),
    Case("images", "does not have registry.k8s.io/etcd:3.5.15-0", _set_stub("images", "registry.k8s.io/pause:3.10\n")),
    Case(
        "sandbox-image",
        "does not have registry.k8s.io/pause:3.9, which every Pod needs",
        _edit_containerd_config("pause:3.10", "pause:3.9"),
    ),
    Case("disk", "not enough disk space for /var/lib/etcd", shrink_disk),
    Case("data-dir", "holds another etcd member's data", _write_file("/var/lib/etcd/member/snap/db")),
    Case("data-dir", "/var/lib/etcd is not a directory", _write_file("/var/lib/etcd")),
    Case(
        "data-dir", "/var/lib/etcd is accessible to other users (mode 0755)", _make_data_dir_world_readable, "warning"
    ),
    Case("disk", "/var/lib/containerd", _add_oversized_image),
    Case("destinations", "these paths are not writable: /usr/local/bin", _mount_destination_read_only),
    Case("disk", "grow by another 8192 MiB", _set_conf(QUOTA_BYTES=str(8 * 1024**3)), "warning"),
    Case("leftovers", f"{PKI}/etcd/ca.crt is not from this bundle", _write_file(f"{PKI}/etcd/ca.crt")),
    Case("leftovers", "already exists", _write_file(POD_MANIFEST)),
    Case(
        "leftovers",
        "/etc/kubernetes/manifests/kube-apiserver.yaml is an unrelated static Pod",
        _write_file("/etc/kubernetes/manifests/kube-apiserver.yaml"),
    ),
    Case("node", "this host belongs to a Kubernetes cluster", _write_file("/etc/kubernetes/kubelet.conf")),
    Case(
        "drop-ins",
        f"would override the bundle's kubelet command line: {DROP_IN_DIR}/99-local.conf",
        _write_file(f"{DROP_IN_DIR}/99-local.conf", "[Service]\nExecStart=/bin/true\n"),
    ),
    Case("unfinished", "another bundle (change create) was interrupted", _leave_interrupted_journal),
    Case("host-keys", "does not have the private keys", lambda _, payload: with_host_keys(payload)),
    Case("selinux", "SELinux is enforcing", _enforce_selinux, "warning"),
    Case("peers", "these hosts do not respond: infra1 (10.9.0.7)", _add_unreachable_peer, "warning"),
]
