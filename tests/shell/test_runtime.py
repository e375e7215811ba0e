"""What is in force on the host counts: what containerd was started with, kubelet's files, openssl's policy."""

import json

import pytest

from tests.support.parametrization import LONG, mark_long_except_sample
from tests.support.shell.payload import KUBELET_CONFIG, PKI, Payload

USUAL = "/etc/containerd/config.toml"
PLUGIN = '[plugins."io.containerd.grpc.v1.cri"'
NEW_PLUGIN = "[plugins.'io.containerd.cri.v1.runtime'"


def config(default, *runtimes, plugin=PLUGIN, quote=""):
    lines = ["version = 2", f"{plugin}]", f'  sandbox_image = "registry.k8s.io/pause:3.10"\n{plugin}.containerd]']
    lines += [f'  default_runtime_name = "{default}"'] if default else []
    for name, set_to in runtimes:
        lines += [f"{plugin}.containerd.runtimes.{quote}{name}{quote}.options]", f"  SystemdCgroup = {set_to}"]
    return "\n".join(lines) + "\n"


def driver(host):
    done = host.install(Payload(), "preflight", "--json")
    (found,) = [each for each in json.loads(done.stdout)["checks"] if each["name"] == "cgroup-driver"]
    return found


def kubelet_files(host, field):
    payload = Payload()
    payload.files[KUBELET_CONFIG] = ("0644", f"kind: KubeletConfiguration\n{field}\n".encode())
    done = host.install(payload, "preflight", "--json")
    (found,) = [each for each in json.loads(done.stdout)["checks"] if each["name"] == "kubelet-files"]
    return found


def listening(host, *arguments, name="containerd"):
    """A program of this name holds the runtime's socket, started with these arguments."""
    host.path("/run/containerd/containerd.sock").unlink()
    code = (
        f"import socket, time; open('/proc/self/comm', 'w').write('{name}'); s = socket.socket(socket.AF_UNIX); "
        "s.bind('/run/containerd/containerd.sock'); s.listen(); time.sleep(600)"
    )
    host.spawn(name, "-c", code, *arguments)
    host.wait_until(lambda: host.path("/run/containerd/containerd.sock").exists())


@pytest.mark.long("test_the_file_in_force_counts")
@pytest.mark.parametrize(
    ("text", "verdict"),
    [
        (config("nvidia", ("nvidia", "false"), ("runc", "true")), "failed"),
        (config("nvidia", ("nvidia", "true"), ("runc", "false")), "ok"),
        (config("nvidia", ("runc", "false"), ("nvidia", "true # set by hand")), "ok"),
        (config("nvidia-cdi", ("nvidia", "false"), ("nvidia-cdi", "true"), quote='"'), "ok"),
        (config("", ("nvidia", "false"), ("runc", "true")), "ok"),
        (config("runc", ("runc", "false"), ("nvidia", "true"), plugin=NEW_PLUGIN), "failed"),
        (config("nvidia", ("runc", "true"), plugin=NEW_PLUGIN), "failed"),
    ],
)
def test_the_default_runtime_is_judged(host, text, verdict):
    host.write(USUAL, text)
    assert driver(host)["verdict"] == verdict


@pytest.mark.parametrize("words", [["--config", "/opt/c.toml"], ["--config=/opt/c.toml", "--log-level=warn"]])
@pytest.mark.parametrize("good", mark_long_except_sample([True, False], 1))
def test_the_file_in_force_counts(host, words, good):
    """As on Flatcar, where the usual file is another one's or not there."""
    host.write("/opt/c.toml", config("", ("runc", str(good).lower())))
    host.write(USUAL, config("", ("runc", str(not good).lower())))
    listening(host, *words)
    found = driver(host)
    assert found["verdict"] == ("ok" if good else "failed")
    assert good or "In /opt/c.toml," in found["hint"]


@pytest.mark.parametrize(
    ("field", "said"),
    [
        pytest.param("maxPods: 10", "/etc/resolv.conf (resolvConf)", marks=LONG),
        ("resolvConf: /run/x/resolv.conf", "/run/x/resolv.conf (resolvConf)"),
        pytest.param(
            "authentication:\n  x509:\n    clientCAFile: '/etc/ca.pem'", "/etc/ca.pem (clientCAFile)", marks=LONG
        ),
        pytest.param("tlsPrivateKeyFile: /etc/k.pem", "/etc/k.pem (tlsPrivateKeyFile)", marks=LONG),
    ],
)
def test_files_that_kubelet_needs(host, field, said):
    host.path("/etc/resolv.conf").unlink()
    host.path("/etc/resolv.conf").symlink_to("../run/systemd/resolve/stub-resolv.conf")
    found = kubelet_files(host, field)
    assert found["verdict"] == "failed"
    assert said in found["text"]


@pytest.mark.long("it would refuse too much")
@pytest.mark.parametrize("field", ['resolvConf: ""', f"authentication:\n  x509:\n    clientCAFile: {PKI}/etcd/ca.crt"])
def test_files_that_need_not_be_there_before(host, field):
    """None at all, and one that the bundle brings itself."""
    if "resolv" in field:
        host.path("/etc/resolv.conf").unlink()
    assert kubelet_files(host, field)["verdict"] == "ok"


@pytest.mark.long("Debian has one policy")
@pytest.mark.parametrize(("level", "verdict"), [(2, "ok"), (3, "ok"), (4, "failed")])
def test_the_policy_of_openssl(host, level, verdict):
    """P-256 counts for 128 bits, which level 3 asks for; RHEL's FUTURE does so, and RSA-2048 counts for 112."""
    text = "openssl_conf = i\n[i]\nssl_conf = m\n[m]\nsystem_default = p\n[p]\nCipherString = DEFAULT@SECLEVEL="
    host.write("/etc/ssl/openssl.cnf", f"{text}{level}\n")
    done = host.install(Payload(), "preflight", "--json")
    (found,) = [each for each in json.loads(done.stdout)["checks"] if each["name"] == "openssl"]
    assert found["verdict"] == verdict
