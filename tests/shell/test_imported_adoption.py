"""``init --from`` against the comparison that an adoption makes on the host."""

import copy
import json
import re
from functools import cache

import pytest
import yaml

from bundlegen import layout
from bundlegen.bundle.bundle_plan import build_configuration_entries
from bundlegen.bundle.install_script import build_install_script
from bundlegen.bundle.render import Renderer
from bundlegen.spec.load import load_spec
from tests.support.builds import make_spec_data
from tests.support.cli import run_bundlegen
from tests.support.shell.change_payloads import adopt_payload
from tests.support.shell.functions import run_with_functions
from tests.support.shell.payload import POD_MANIFEST
from tests.support.specs import parse_spec

VERSION = "v1.31.4"
COMPARISON = r"""
fail_adoption_check() { printf '%s\n' "${case_name} $1"; }
cd "$1"
for case_name in *; do
  CONF[PEER_PORT]=$(< "${case_name}/peer-port")
  compare_etcd_flags "self/cwd/${case_name}" "${case_name}/expected.yaml" _
done
"""


def render_manifest(cluster):
    cluster = cluster.model_copy(update={"manifest": "rendered"})
    host = next(host for host in cluster.hosts if host.address == "10.0.0.6")
    entries = build_configuration_entries(host, Renderer(cluster, "token"))
    return next(entry.content.decode() for entry in entries if entry.destination == layout.STATIC_POD_MANIFEST)


@cache
def load_default_pod():
    return yaml.safe_load(render_manifest(parse_spec(make_spec_data(kubernetesVersion=VERSION))))


def make_pod(*added, without="", env=None):
    """Return the manifest of infra0 with further arguments, which replace the flags of the same names."""
    pod = copy.deepcopy(load_default_pod())
    [container] = pod["spec"]["containers"]
    replaced = {word.lstrip("-").partition("=")[0] for word in added} | {without, "initial-cluster-token"}
    kept = [word for word in container["command"] if word.lstrip("-").partition("=")[0] not in replaced]
    container["command"] = [*kept, *added]
    container["env"] = [{"name": name, "value": value} for name, value in (env or {}).items()]
    return pod


def import_pod(directory, pod):
    """Return the manifest that the adoption expects, the peer port, and the edits that init asks for."""
    directory.mkdir(parents=True)
    (directory / "etcd.yaml").write_text(json.dumps(pod))
    words = ("--from", "etcd.yaml", "--kubernetes-version", VERSION, "--file", "cluster.yaml")
    output = run_bundlegen(directory, "init", *words).stderr
    edits = re.findall(r"\* (.*)", output.partition("before an adoption")[2])
    assert "bundlegen adopt" in output
    assert ("restart" in output) == bool(edits)
    cluster = load_spec(directory / "cluster.yaml", is_adoption=True).cluster
    return render_manifest(cluster), cluster.ports.peer, edits


def write_process(directory, pod, expected, peer_port):
    """Write what the host reads of a running etcd, and what it compares that with."""
    [container] = pod["spec"]["containers"]
    directory.mkdir(parents=True)
    (directory / "cmdline").write_text("".join(f"{word}\0" for word in container["command"]))
    (directory / "environ").write_text("".join(f"{item['name']}={item['value']}\0" for item in container["env"]))
    (directory / "expected.yaml").write_text(expected)
    (directory / "peer-port").write_text(str(peer_port))


def apply_edits(pod, edits):
    """Edit a manifest as init says."""
    [container] = pod["spec"]["containers"]
    command = container["command"]
    for edit in edits:
        if match := re.match(r"(?:set|remove) --([\w-]+)(=[^;]*)?", edit):
            command[:] = [word for word in command if word.lstrip("-").partition("=")[0] != match[1]]
            command += [f"--{match[1]}{match[2]}"] if match[2] else []
        elif match := re.match(r"remove the variable (\w+)", edit):
            container["env"] = [item for item in container["env"] if item["name"] != match[1]]
        elif match := re.match(r"write --([\w-]+)=VALUE", edit):
            index = next(index for index, word in enumerate(command) if word.lstrip("-").startswith(match[1]))
            word = command.pop(index).lstrip("-")
            command.append(f"--{word}" if "=" in word else f"--{word}={command.pop(index)}")


def choose_other_value(value):
    if value in ("true", "false"):
        return "false" if value == "true" else "true"
    if value.startswith("http"):
        return re.sub(r"//[0-9.]+", "//0.0.0.0", value)
    return {"10000": "5000", "5s": "9s"}.get(value, f"{value}X")


def list_pods():
    """Yield a name and a manifest for each flag of kubeadm, changed and missing, and for other habits."""
    for word in make_pod()["spec"]["containers"][0]["command"][1:]:
        name, _, value = word.removeprefix("--").partition("=")
        if name != "initial-cluster":
            yield f"changed-{name}", make_pod(f"--{name}={choose_other_value(value)}")
            yield f"without-{name}", make_pod(without=name)
    yield from {
        "unchanged": make_pod(),
        "metrics-on-ipv6-wildcard": make_pod("--listen-metrics-urls=http://[::]:2381"),
        "metrics-in-other-order": make_pod("--listen-metrics-urls=http://10.0.0.6:9,http://127.0.0.1:9"),
        "metrics-only-on-address": make_pod("--listen-metrics-urls=http://10.0.0.6:2381"),
        "metrics-with-tls": make_pod("--listen-metrics-urls=https://0.0.0.0:2381"),
        "clients-on-localhost": make_pod("--listen-client-urls=https://localhost:2379,https://10.0.0.6:2379"),
        "peers-on-ipv6-wildcard": make_pod("--listen-peer-urls=https://[::]:2380"),
        "tuning": make_pod("--quota-backend-bytes=8589934592"),
        "unknown": make_pod("--no-such-flag=1"),
        "managed": make_pod("--auto-tls=false"),
        "bare-boolean": make_pod("--client-cert-auth"),
        "two-arguments": make_pod("--max-wals", "7"),
        "one-dash": make_pod("-max-wals=7"),
        "variable": make_pod(env={"ETCD_MAX_WALS": "7"}),
        "overridden-variable": make_pod(env={"ETCD_SNAPSHOT_COUNT": "7", "ETCD_UNSUPPORTED_ARCH": "arm64"}),
    }.items()


def test_init_asks_for_edits_exactly_if_the_host_refuses_and_the_edits_suffice(tmp_path):
    announced = set()
    for name, pod in list_pods():
        expected, peer_port, edits = import_pod(tmp_path / "workstation" / name, pod)
        write_process(tmp_path / "hosts" / name, pod, expected, peer_port)
        if edits:
            announced.add(name)
            apply_edits(pod, edits)
            write_process(tmp_path / "hosts" / f"edited-{name}", pod, expected, peer_port)
    refusals = run_with_functions(build_install_script(), COMPARISON, tmp_path / "hosts")
    assert {line.split()[0] for line in refusals} == announced
    assert {"changed-name", "changed-cert-file", "without-snapshot-count", "variable"} <= announced
    assert announced.isdisjoint({"unchanged", "changed-listen-metrics-urls", "metrics-on-ipv6-wildcard", "tuning"})


@pytest.mark.parametrize(
    "flag",
    [
        "--listen-metrics-urls=http://0.0.0.0:2381",
        *(
            pytest.param(flag, marks=pytest.mark.long("the test above compares these flags without a sandbox"))
            for flag in ("--listen-client-urls=https://0.0.0.0:2379", "--quota-backend-bytes=8589934592")
        ),
    ],
)
def test_imported_member_is_adopted_without_a_restart(by_hand, tmp_path, flag):
    pod, first_pid = make_pod(flag), by_hand.read_stub("etcd-pid")
    expected, _, edits = import_pod(tmp_path / "workstation", pod)
    assert edits == []
    by_hand.path(POD_MANIFEST).write_text(yaml.safe_dump(pod, width=1000))
    by_hand.wait_until(
        lambda: by_hand.read_stub("etcd-pid") not in ("", first_pid) and by_hand.is_listening("10.0.0.6", 2380)
    )
    pid, etcd = by_hand.read_stub("etcd-pid"), load_spec(tmp_path / "workstation/cluster.yaml").cluster.etcd
    payload = adopt_payload(conf={"METRICS_ON": etcd.metrics_on, "LISTEN_ON": etcd.listen_on})
    payload.files[POD_MANIFEST] = ("0600", expected.encode())
    by_hand.expect_exit(0, payload)
    assert by_hand.read_stub("etcd-pid") == pid
