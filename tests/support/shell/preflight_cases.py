"""Hosts on which one preflight check alone objects."""

from collections.abc import Callable
from dataclasses import dataclass

from tests.support.shell.payload import CLUSTER_STATE_DIR, DAY, DROP_IN, PKI, POD_MANIFEST, Payload
from tests.support.shell.sandbox import Sandbox

DROP_INS = DROP_IN.rsplit("/", 1)[0]


Arrange = Callable[[Sandbox, Payload], None]


@dataclass(frozen=True)
class Case:
    check: str
    says: str
    """In its text or in what it advises."""
    arrange: Arrange
    verdict: str = "failed"
    mode: str = "rendered"


def _stub(name, text):
    return lambda host, payload: host.set_stub(name, text)


def _without(name):
    return lambda host, payload: host.path(f"/var/stub/bin/{name}").unlink()


def _file(path, text="x\n"):
    def arrange(host, payload):
        host.write(path, text)

    return arrange


def _conf(**values):
    return lambda host, payload: payload.conf.update(values)


def _containerd(old, new):
    def arrange(host, payload):
        file = host.path("/etc/containerd/config.toml")
        text = file.read_text()
        assert old in text
        file.write_text(text.replace(old, new))

    return arrange


def clock_off(seconds):
    """A host whose clock is off by this much."""

    def arrange(host, payload):
        # as seen from that clock, all dates of the bundle are off the other way
        for key in ("ISSUED_AT", "NOT_BEFORE", "NOT_AFTER"):
            payload.conf[key] = str(int(payload.conf[key]) - seconds)

    return arrange


def enable_swap(host, payload):
    host.set_stub("swaps", "Filename Type Size Used Priority\n/dev/zram0 partition 1 0 100\n")


def _no_socket(host, payload):
    host.path("/run/containerd/containerd.sock").unlink()


def occupy_peer_port(host, payload):
    listen = "import socket, time; s = socket.create_server(('10.0.0.6', 2380)); time.sleep(600)"
    host.spawn("python3", "-c", listen)
    host.wait_until(lambda: "0600000A:094C" in host.execute("/bin/cat", "/proc/net/tcp").stdout)


def _busy_kubelet_port(host, payload):
    host.spawn("python3", "-c", "import socket, time; s = socket.create_server(('', 10250)); time.sleep(600)")
    host.wait_until(lambda: host.is_listening("0.0.0.0", 10250))


def shrink_disk(host, payload):
    host.execute("/bin/mount", "-o", "remount,size=100m", "/var")


def _open_data_folder(host, payload):
    host.write("/var/lib/etcd/lost+found/x", "x")
    host.path("/var/lib/etcd").chmod(0o755)


def _read_only(host, payload):
    host.execute("/bin/mount", "--bind", "/usr/local/bin", "/usr/local/bin")
    host.execute("/bin/mount", "-o", "remount,bind,ro", "/usr/local/bin")


def _no_room_for_images(host, payload):
    """What they unpack to counts: three times as much, and that three times."""
    host.execute("/bin/mount", "-o", "remount,size=300m", "/var")
    payload.add_image("images/zeros.tar", "registry.k8s.io/zeros:1", padding=40 << 20)


def _no_systemd(host, payload):
    host.path("/run/systemd/system").rmdir()


def _no_sort(host, payload):
    host.execute("/bin/mount", "--bind", "/dev/null", "/usr/bin/sort")


def _old_kubelet(host, payload):
    host.set_stub("kubelet-version", "Kubernetes v1.26.3")
    payload.conf["KUBERNETES_VERSION"] = "v1.26.3"


def _selinux(host, payload):
    host.write("/sys/fs/selinux/enforce", "1")


def _cgroup_v1(host, payload):
    host.set_stub("kubelet-version", "Kubernetes v1.35.0")
    payload.conf |= {"KUBERNETES_VERSION": "v1.35.0", "KUBELET_FAIL_CGROUP_V1": "true"}


def _interrupted(host, payload):
    host.write(f"{CLUSTER_STATE_DIR}/transaction/journal", f"begin install {'0' * 64} 1\n")


def _silent_peer(host, payload):
    payload.conf |= {"MEMBERS": "infra0=10.0.0.6 infra1=10.9.0.7"}


def _other_source(host, payload):
    """As where a new address was added beside the old one."""
    host.execute("/bin/ip", "address", "add", "10.0.0.99/32", "dev", "lo")
    host.execute("/bin/ip", "route", "add", "local", "10.8.0.0/24", "dev", "lo", "src", "10.0.0.99")
    payload.conf |= {"MEMBERS": "infra0=10.0.0.6 infra1=10.8.0.7"}


SWITCH_OFF = 'disabled_plugins = ["cri"]'


CASES = [
    Case("tools", "do less than is needed: sort", _no_sort),
    Case("architecture", "the images in the bundle are for z80", _conf(ARCHITECTURE="z80")),
    Case("systemd", "systemd does not run this machine", _no_systemd),
    Case("hostname", "this host is called infra0, the bundle is for other", lambda h, p: None, "warning"),
    Case("kubelet", "there is no working /opt/kubelet", _conf(KUBELET_BINARY="/opt/kubelet")),
    Case("kubelet", "systemd has no kubelet.service", _stub("load", "not-found")),
    Case("kubelet", "or cannot read it", _stub("load", "bad-setting")),
    Case("kubelet", "there is no working", _stub("kubelet-version", "segmentation fault")),
    Case(
        "kubelet",
        "kubelet is v1.30.2, the bundle was made for v1.31.4",
        _stub("kubelet-version", "Kubernetes v1.30.2"),
        "warning",
    ),
    Case("kubelet-flags", "kubelet 1.26 does not take the flags", _old_kubelet),
    Case("kubeadm", "kubeadm is not installed", _without("kubeadm"), mode="kubeadm"),
    Case(
        "kubeadm",
        "kubeadm is v1.33.0, and cannot be used for v1.31.4",
        _stub("kubeadm-version", "v1.33.0"),
        mode="kubeadm",
    ),
    Case(
        "kubeadm",
        "kubeadm is v1.30.9, and cannot be used for v1.31.4",
        _stub("kubeadm-version", "v1.30.9"),
        mode="kubeadm",
    ),
    Case(
        "kubeadm",
        'does not accept /etc/kubernetes/kubeadmcfg.yaml: unknown field "x"',
        _stub("fail-validate", ""),
        mode="kubeadm",
    ),
    Case("runtime", "does not answer on /run/containerd/containerd.sock", _no_socket),
    Case("cri", "containerd's configuration disables CRI", _containerd("disabled_plugins = []", SWITCH_OFF)),
    Case(
        "cri",
        "disables CRI",
        _containerd("disabled_plugins = []", "disabled_plugins = [\n  'io.containerd.grpc.v1.cri',\n]"),
    ),
    Case(
        "cri",
        "containerd is older than 1.6, which kubelet 1.31 needs",
        _stub("containerd-version", "1.4.13~ds1 1.4.13~ds1-1"),
    ),
    Case(
        "cgroup-driver",
        "uses the cgroup driver cgroupfs, kubelet would use systemd",
        _containerd("SystemdCgroup = true", "SystemdCgroup = false"),
    ),
    Case("cgroup-driver", "uses the cgroup driver cgroupfs", _containerd("SystemdCgroup = true", "")),
    Case(
        "cgroup-driver", "uses the cgroup driver systemd, kubelet would use cgroupfs", _conf(CGROUP_DRIVER="cgroupfs")
    ),
    Case("cgroup-version", "kubelet 1.35 refuses to start there", _cgroup_v1),
    Case("swap", "swap is on", enable_swap),
    Case("ports", "these ports are in use: 2380 by python", occupy_peer_port),
    Case("ports", "these ports are in use: 10250 by python", _busy_kubelet_port),
    Case("source", "so that they refuse it: infra1 (from 10.0.0.99)", _other_source, "warning"),
    Case("clock", "the clock is behind", clock_off(-3 * DAY)),
    Case("clock", "the clock is ahead", clock_off(730 * DAY)),
    Case("clock", "behind the one that made the bundle", clock_off(-DAY - 7200), "warning"),
    Case("images", "does not have registry.k8s.io/etcd:3.5.15-0", _stub("images", "registry.k8s.io/pause:3.10\n")),
    Case(
        "sandbox-image",
        "does not have registry.k8s.io/pause:3.9, which the runtime needs",
        _containerd("pause:3.10", "pause:3.9"),
    ),
    Case("disk", "too little disk space for /var/lib/etcd", shrink_disk),
    Case("data-dir", "holds the data of another etcd member", _file("/var/lib/etcd/member/snap/db")),
    Case("data-dir", "/var/lib/etcd is not a folder", _file("/var/lib/etcd")),
    Case("data-dir", "/var/lib/etcd has the mode 0755", _open_data_folder, "warning"),
    Case("disk", "/var/lib/containerd", _no_room_for_images),
    Case("destinations", "nothing can be written to: /usr/local/bin", _read_only),
    Case("disk", "may grow by 8192 MiB", _conf(QUOTA_BYTES=str(8 * 1024**3)), "warning"),
    Case("leftovers", f"{PKI}/etcd/ca.crt is not of this cluster", _file(f"{PKI}/etcd/ca.crt")),
    Case("leftovers", "is there already", _file(POD_MANIFEST)),
    Case(
        "leftovers",
        "/etc/kubernetes/manifests/kube-apiserver.yaml is a static Pod of something else",
        _file("/etc/kubernetes/manifests/kube-apiserver.yaml"),
    ),
    Case("node", "this host belongs to a Kubernetes cluster", _file("/etc/kubernetes/kubelet.conf")),
    Case(
        "drop-ins",
        f"would override ours: {DROP_INS}/99-local.conf",
        _file(f"{DROP_INS}/99-local.conf", "[Service]\nExecStart=/bin/true\n"),
    ),
    Case("unfinished", "a run of another bundle, of create, was interrupted here", _interrupted),
    Case("selinux", "SELinux is enforcing", _selinux, "warning"),
    Case("peers", "no answer from: infra1 (10.9.0.7)", _silent_peer, "warning"),
]
