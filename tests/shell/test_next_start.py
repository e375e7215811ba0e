"""What the next start of a host needs, and where a cluster does not come back: hints are taken as the next step."""

import json
import re
import shutil

import pytest

from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, replace_payload
from tests.support.shell.etcd_responses import DATABASE, VALID_SNAPSHOT, snapshot_response
from tests.support.shell.members import LOCAL_MEMBER, PEER_NAMES, member_list_json, read_membership_requests
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, KUBELET_CONFIG, PKI, Payload, get_leaf_pair

ETCD, PAUSE = "registry.k8s.io/etcd:3.5.15-0", "registry.k8s.io/pause:3.10"
KERNEL = {"vm/overcommit_memory": 1, "kernel/panic": 10, "kernel/panic_on_oops": 1, "vm/panic_on_oom": 0}


def said(host, payload, check):
    """What the preflight says of it: verdict, text and hint."""
    found = json.loads(host.install(payload, "preflight", "--json").stdout)["checks"]
    return [(each["verdict"], each["text"], each["hint"]) for each in found if each["name"] == check]


def test_a_kernel_that_a_hardened_kubelet_refuses(host):
    """What the hint says to write is what the next boot needs."""
    for name, value in KERNEL.items():
        stub = name.replace("/", ".")
        host.set_stub(stub, f"{value}\n")
        host.execute("/bin/mount", "--bind", f"/var/stub/{stub}", f"/proc/sys/{name}")
    payload = Payload()
    mode, text = payload.files[KUBELET_CONFIG]
    payload.files[KUBELET_CONFIG] = (mode, text + b"protectKernelDefaults: true\n")
    host.set_stub("kernel.panic", "0\n")
    [(verdict, text_, hint)] = said(host, payload, "kubelet-host")
    assert (verdict, "kernel.panic=10" in text_) == ("failed", True)
    host.set_stub("kernel.panic", "10\n")
    [(verdict, _, _)] = said(host, payload, "kubelet-host")
    assert verdict == "warning"
    host.path("/etc/sysctl.d").mkdir()
    assert host.execute("/bin/bash", "-c", hint.partition(": ")[2].partition("; sysctl")[0]).returncode == 0
    assert [verdict for verdict, _, _ in said(host, payload, "kubelet-host")] == ["ok"]


def test_another_policy_than_the_kubelet_of_before_had(host):
    host.write("/var/lib/kubelet/cpu_manager_state", '{"policyName":"static","defaultCpuSet":"0-1","checksum":1}')
    [(verdict, _, hint)] = said(host, Payload(), "kubelet-host")
    assert verdict == "failed"
    assert host.execute("/bin/bash", "-c", hint.partition(": ")[2]).returncode == 0
    assert [verdict for verdict, _, _ in said(host, Payload(), "kubelet-host")] == ["ok"]


def test_what_was_set_by_hand_is_gone_after_a_boot(host):
    assert [verdict for verdict, _, _ in said(host, Payload(), "boot")] == ["ok"]
    host.set_stub("at-boot", "ActiveState=active\nWantedBy=\nRequiredBy=\nTriggeredBy=\n")
    host.write("/etc/network/interfaces", "address 10.0.0.66")
    found = said(host, Payload(), "boot")
    assert [verdict for verdict, _, _ in found] == ["warning", "warning"]
    assert ["containerd.service" in found[0][1], "10.0.0.6 " in found[1][1]] == [True, True]


@pytest.mark.long("it would refuse too much")
def test_certificates_that_kubeadm_has_renewed(host):
    """Those of another CA are still somebody else's."""
    host.ensure_installed(Payload())
    for ca, free in (("two", False), ("one", True)):
        for end, data in zip(
            ("crt", "key"), get_leaf_pair(ca, "etcd/server", "infra0", "10.0.0.6", 365, 7), strict=True
        ):
            host.path(f"{PKI}/etcd/server.{end}").write_bytes(data)
        assert [verdict == "ok" for verdict, _, _ in said(host, configure_payload(), "leftovers")] == [free]
    report = json.loads(host.execute(HEALTH, "--json").stdout)
    [files] = [each for each in report["checks"] if each["name"] == "files"]
    assert (files["verdict"], "server.crt" in files["text"], "again" in files["hint"]) == ("warning", True, False)
    assert host.install(configure_payload()).returncode == 0
    assert json.loads(host.execute(HEALTH, "--json").stdout)["checks"][0]["verdict"] == "ok"


def test_two_of_three_disks_are_lost(host):
    """From the survivor's health to the snapshot that a restore begins with; every other bundle leads there."""
    payload = Payload(members=THREE_MEMBERS)
    host.ensure_installed(payload)
    host.set_stub("etcd-mode", "waiting")
    host.set_stub("members", member_list_json(LOCAL_MEMBER))
    told = host.execute(HEALTH, "--json")
    report = json.loads(told.stdout)
    assert (told.returncode, report["level"]) == (14, "down")
    [hint] = [each["hint"] for each in report["checks"] if each["name"] == "member"]
    again = host.install(payload)
    assert (again.returncode, "snapshot --output" in again.stderr) == (14, True)
    [step] = [line.partition("On this host: ")[2] for line in hint.splitlines() if "snapshot --output" in line]
    host.set_stub("snapshot", snapshot_response())
    host.path("/root").mkdir(exist_ok=True)
    assert host.execute("/bin/bash", "-c", step).returncode == 0
    assert host.path("/root/test.db").exists()


def test_members_without_a_name_are_known_by_their_address(host):
    """After a restore, etcd lists names only of members that have served since."""
    host.ensure_installed(Payload(members=THREE_MEMBERS))
    host.set_stub("etcd-mode", "waiting")
    nameless = [
        {"ID": str(number), "peerURLs": [f"https://{THREE_MEMBERS[name]}:2380"]}
        for number, name in enumerate(THREE_MEMBERS, 1)
    ]
    host.set_stub("members", json.dumps({"header": {}, "members": nameless}))
    assert "run infra1.run on infra1 (10.0.0.7) next" in host.execute(HEALTH, "--json").stdout


@pytest.mark.parametrize("payload", [Payload(members=THREE_MEMBERS), replace_payload()], ids=["create", "replace"])
def test_a_host_without_its_data_names_who_knows_the_way(host, payload):
    host.start_peer("infra1", THREE_MEMBERS["infra1"])
    host.set_stub("infra1/mode", "waiting")
    host.set_stub("members", member_list_json(LOCAL_MEMBER))
    assert not host.path(CLUSTER_STATE_DIR).exists()
    done = host.install(payload)
    assert done.returncode == 11
    assert f"run this on infra1 (10.0.0.7): {HEALTH}" in done.stderr


def firewalls(host, verb, *ports):
    """Whether anybody gets through to these ports of the other members."""
    there = [f"to {THREE_MEMBERS[name]} ipproto 6 dport {port}" for name in PEER_NAMES for port in ports]
    rules = "\n".join(f"ip rule {verb} pref 10 {each} prohibit" for each in there)
    done = host.execute("/bin/sh", "-ec", rules)
    assert done.returncode == 0, done.stderr
    host.set_stub("etcd-mode", "mute" if verb == "add" else "healthy")


@pytest.mark.long("it is about a hint")
def test_firewalls_closed_on_all_hosts(beside_two):
    """On the first day, and later: what is said leads to the ports, and then the same command ends well."""
    host, payload = beside_two, Payload(members=THREE_MEMBERS)
    # that of a machine's own addresses comes first otherwise
    host.execute("/bin/sh", "-ec", "ip rule add pref 100 lookup local; ip rule delete pref 0")
    for command, code in ((lambda: host.install(payload), 0), (lambda: host.execute(HEALTH), 14)):
        firewalls(host, "add", 2379, 2380)
        told = command()
        assert (told.returncode, "all members answer" in told.stdout) == (code, False), told.stdout + told.stderr
        firewalls(host, "delete", *re.search(r"open TCP ports (\d+) and (\d+)", told.stdout).groups())
        done = command()
        assert (done.returncode, "all members answer" in done.stdout) == (0, True), done.stdout + done.stderr
        host.set_stub("members", member_list_json(LOCAL_MEMBER))


@pytest.mark.long("it is about a hint")
def test_an_address_that_has_changed(three):
    """Health and the bundle name `replace`, whose bundle goes on with the data that is here."""
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    now = THREE_MEMBERS | {"infra0": "10.0.0.16"}
    added = "; ".join(f"ip address add {address}/32 dev lo" for address in now.values())
    assert three.execute("/bin/sh", "-ec", f"ip address flush dev lo scope global; {added}").returncode == 0
    for done, code in ((three.execute(HEALTH), 14), (three.install(Payload(members=THREE_MEMBERS)), 10)):
        said = done.stdout + done.stderr
        assert (done.returncode, "bundlegen replace cluster.yaml infra0" in said) == (code, True), said
    before = " ".join(f"{name}={address}" for name, address in THREE_MEMBERS.items())
    done = three.install(replace_payload(members=now, conf={"MEMBERS_BEFORE": before}))
    assert (done.returncode, read_membership_requests(three)) == (0, ["update"]), done.stderr


@pytest.mark.long("it is about a hint")
def test_a_snapshot_of_a_cluster_that_was_made_elsewhere(host, tmp_path):
    """The refusal is the next command; after it the same one makes the bundle that begins with the snapshot."""
    runtime = "unix:///run/containerd/containerd.sock"
    kubelet = {"binary": "/usr/local/sbin/kubelet", "containerRuntimeEndpoint": runtime}
    write_spec(tmp_path, make_spec_data(1, manifest="rendered", kubelet=kubelet))
    (tmp_path / "snap.db").write_bytes(VALID_SNAPSHOT)
    restore = ("restore", "cluster.yaml", "--snapshot", "snap.db")
    refused = run_cli_in_process(tmp_path, *restore)
    assert refused.returncode == 4, refused.stderr
    first = re.search(r"bundlegen (build \S+)", refused.stderr)[1].replace("SPEC", "cluster.yaml")
    for again in (first.split(), restore):
        done = run_cli_in_process(tmp_path, *again)
        assert done.returncode == 0, done.stderr
    for path in (tmp_path / "snap.db", tmp_path / "out/prod/2-restore/infra0.run"):
        shutil.copy(path, host.path("/media"))
    done = host.execute("/bin/sh", "/media/infra0.run")
    assert done.returncode == 0, done.stdout + done.stderr
    assert host.path("/var/lib/etcd/member/snap/db").read_bytes() == DATABASE
