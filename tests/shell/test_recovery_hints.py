"""Checks that protect the next boot, and recovery hints. The tests follow the hints to prove that they work."""

import json
import re
import shutil

import pytest

from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, replace_payload
from tests.support.shell.etcd_responses import DATABASE, VALID_SNAPSHOT
from tests.support.shell.hints import DIAGNOSE_HINT
from tests.support.shell.members import LOCAL_MEMBER, PEER_NAMES, kill_peers, member_list_json, read_membership_requests
from tests.support.shell.payload import CLUSTER_STATE_DIR, GUARD, HEALTH, KUBELET_CONFIG, PKI, Payload, get_leaf_pair

ETCD, PAUSE = "registry.k8s.io/etcd:3.5.15-0", "registry.k8s.io/pause:3.10"
KERNEL = {"vm/overcommit_memory": 1, "kernel/panic": 10, "kernel/panic_on_oops": 1, "vm/panic_on_oom": 0}


def check_results(host, payload, check):
    """Run preflight and return the ``(verdict, text, hint)`` results of one check."""
    checks = json.loads(host.install(payload, "preflight", "--json").stdout)["checks"]
    return [(entry["verdict"], entry["text"], entry["hint"]) for entry in checks if entry["name"] == check]


@pytest.mark.long("few hosts set protectKernelDefaults")
def test_protect_kernel_defaults_requires_persistent_sysctl_settings(host):
    for name, value in KERNEL.items():
        stub = name.replace("/", ".")
        host.set_stub(stub, f"{value}\n")
        host.execute("/bin/mount", "--bind", f"/var/stub/{stub}", f"/proc/sys/{name}")
    payload = Payload()
    mode, text = payload.files[KUBELET_CONFIG]
    payload.files[KUBELET_CONFIG] = (mode, text + b"protectKernelDefaults: true\n")
    host.set_stub("kernel.panic", "0\n")
    [(verdict, message, hint)] = check_results(host, payload, "kubelet-host")
    assert (verdict, "kernel.panic=10" in message) == ("failed", True)
    host.set_stub("kernel.panic", "10\n")
    [(verdict, _, _)] = check_results(host, payload, "kubelet-host")
    assert verdict == "warning"
    host.path("/etc/sysctl.d").mkdir()
    assert host.execute("/bin/bash", "-c", hint.partition(": ")[2].partition("; sysctl")[0]).returncode == 0
    assert [verdict for verdict, _, _ in check_results(host, payload, "kubelet-host")] == ["ok"]


@pytest.mark.long("a rare problem")
def test_changed_cpu_manager_policy_fails_until_hint_is_followed(host):
    host.write("/var/lib/kubelet/cpu_manager_state", '{"policyName":"static","defaultCpuSet":"0-1","checksum":1}')
    [(verdict, _, hint)] = check_results(host, Payload(), "kubelet-host")
    assert verdict == "failed"
    assert host.execute("/bin/bash", "-c", hint.partition(": ")[2]).returncode == 0
    assert [verdict for verdict, _, _ in check_results(host, Payload(), "kubelet-host")] == ["ok"]


@pytest.mark.long("it checks only a hint or a warning")
def test_boot_check_warns_when_runtime_and_address_are_not_persistent(host):
    assert [verdict for verdict, _, _ in check_results(host, Payload(), "boot")] == ["ok"]
    host.set_stub("at-boot", "ActiveState=active\nWantedBy=\nRequiredBy=\nTriggeredBy=\n")
    host.write("/etc/network/interfaces", "address 10.0.0.66")
    results = check_results(host, Payload(), "boot")
    assert [verdict for verdict, _, _ in results] == ["warning", "warning"]
    assert ["containerd.service" in results[0][1], "10.0.0.6 " in results[1][1]] == [True, True]


@pytest.mark.long("a regression would only cause a needless refusal")
def test_certificates_renewed_by_kubeadm_are_accepted_only_from_the_cluster_ca(host):
    host.ensure_installed(Payload())
    for ca, accepted in (("two", False), ("one", True)):
        for suffix, data in zip(
            ("crt", "key"), get_leaf_pair(ca, "etcd/server", "infra0", "10.0.0.6", 365, 7), strict=True
        ):
            host.path(f"{PKI}/etcd/server.{suffix}").write_bytes(data)
        assert [verdict == "ok" for verdict, _, _ in check_results(host, configure_payload(), "leftovers")] == [
            accepted
        ]
    report = json.loads(host.execute(HEALTH, "--json").stdout)
    [files] = [entry for entry in report["checks"] if entry["name"] == "files"]
    assert (files["verdict"], "server.crt" in files["text"], "again" in files["hint"]) == ("warning", True, False)
    assert host.install(configure_payload()).returncode == 0
    assert re.search(r"^  ok +files ", host.execute(HEALTH).stdout, re.MULTILINE)


@pytest.mark.long("it waits for timeouts, and a regression would affect only a hint")
def test_health_refers_to_diagnose_when_quorum_is_lost(host):
    payload = Payload(members=THREE_MEMBERS)
    host.ensure_installed(payload)
    host.set_stub("etcd-mode", "waiting")
    host.set_stub("members", member_list_json(LOCAL_MEMBER))
    result = host.execute(HEALTH, "--json")
    report = json.loads(result.stdout)
    assert (result.returncode, report["level"]) == (14, "down")
    [hint] = [entry["hint"] for entry in report["checks"] if entry["name"] == "member"]
    assert DIAGNOSE_HINT in host.expect_exit(14, payload)
    assert DIAGNOSE_HINT in hint


def test_last_line_of_health_is_one_line_that_names_the_check_with_the_remedy(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    kill_peers(three, "infra1")
    for options, exit_code, start in (((), 0, "This member is healthy; 2 of 3"), (("--cluster",), 14, "The cluster")):
        result = three.execute(HEALTH, *options)
        last_line = result.stdout.splitlines()[-1]
        assert (result.returncode, last_line.startswith(start)) == (exit_code, True), result.stdout
        assert last_line.endswith('See the check "members".')
        assert DIAGNOSE_HINT in result.stdout


@pytest.mark.long("tests only a hint")
def test_guard_refers_to_diagnose_when_the_data_is_lost(host):
    host.ensure_installed(Payload())
    shutil.rmtree(host.path("/var/lib/etcd/member"))
    result = host.execute("/bin/bash", "-p", GUARD)
    assert result.returncode == 1
    assert DIAGNOSE_HINT in result.stderr


@pytest.mark.long("it checks only a message")
def test_health_identifies_unnamed_members_by_address(host):
    """After a restore, etcd lists a member's name only once that member has started."""
    host.ensure_installed(Payload(members=THREE_MEMBERS))
    host.set_stub("etcd-mode", "waiting")
    nameless = [
        {"ID": str(number), "peerURLs": [f"https://{THREE_MEMBERS[name]}:2380"]}
        for number, name in enumerate(THREE_MEMBERS, 1)
    ]
    host.set_stub("members", json.dumps({"header": {}, "members": nameless}))
    assert "run the change on infra1 (10.0.0.7) next" in host.execute(HEALTH, "--json").stdout


@pytest.mark.parametrize("payload", [Payload(members=THREE_MEMBERS), replace_payload()], ids=["create", "replace"])
def test_install_without_data_or_quorum_refers_to_diagnose(host, payload):
    host.start_peer("infra1", THREE_MEMBERS["infra1"])
    host.set_stub("infra1/mode", "waiting")
    host.set_stub("members", member_list_json(LOCAL_MEMBER))
    assert not host.path(CLUSTER_STATE_DIR).exists()
    result = host.install(payload)
    assert result.returncode == 11
    assert DIAGNOSE_HINT in result.stderr


def change_firewall_rules(host, verb, *ports):
    """Add or delete (``verb``) the rules that block the given ports of the other members."""
    selectors = [f"to {THREE_MEMBERS[name]} ipproto 6 dport {port}" for name in PEER_NAMES for port in ports]
    rules = "\n".join(f"ip rule {verb} pref 10 {entry} prohibit" for entry in selectors)
    result = host.execute("/bin/sh", "-ec", rules)
    assert result.returncode == 0, result.stderr
    host.set_stub("etcd-mode", "mute" if verb == "add" else "healthy")


@pytest.mark.long("tests only a hint")
def test_install_and_health_name_the_ports_that_firewalls_block(beside_two):
    """Opening the ports named in the hint makes the same command succeed."""
    host, payload = beside_two, Payload(members=THREE_MEMBERS)
    # By default, the rule for local addresses has the highest priority and would bypass the firewall rules.
    host.execute("/bin/sh", "-ec", "ip rule add pref 100 lookup local; ip rule delete pref 0")
    for command, exit_code in ((lambda: host.install(payload), 0), (lambda: host.execute(HEALTH), 14)):
        change_firewall_rules(host, "add", 2379, 2380)
        result = command()
        assert (result.returncode, "all members answer" in result.stdout) == (exit_code, False), (
            result.stdout + result.stderr
        )
        change_firewall_rules(host, "delete", *re.search(r"open TCP ports (\d+) and (\d+)", result.stdout).groups())
        result = command()
        assert (result.returncode, "all members answer" in result.stdout) == (0, True), result.stdout + result.stderr
        host.set_stub("members", member_list_json(LOCAL_MEMBER))


@pytest.mark.long("tests only a hint")
def test_changed_address_refers_to_diagnose_and_replace_updates_the_peer_url(three):
    three.set_stub("members", member_list_json(LOCAL_MEMBER))
    new_members = THREE_MEMBERS | {"infra0": "10.0.0.16"}
    add_addresses = "; ".join(f"ip address add {address}/32 dev lo" for address in new_members.values())
    assert three.execute("/bin/sh", "-ec", f"ip address flush dev lo scope global; {add_addresses}").returncode == 0
    for result, code in ((three.execute(HEALTH), 14), (three.install(Payload(members=THREE_MEMBERS)), 10)):
        output = result.stdout + result.stderr
        assert (result.returncode, "If the address has changed, write a report" in output) == (code, True), output
    before = " ".join(f"{name}={address}" for name, address in THREE_MEMBERS.items())
    result = three.install(replace_payload(members=new_members, conf={"MEMBERS_BEFORE": before}))
    assert (result.returncode, read_membership_requests(three)) == (0, ["update"]), result.stderr


@pytest.mark.long("integration/test_move_in.py covers the build, and test_restore.py the installation")
def test_restore_with_empty_store_starts_a_new_cluster_from_the_snapshot(host, tmp_path):
    runtime = "unix:///run/containerd/containerd.sock"
    kubelet = {"binary": "/usr/local/sbin/kubelet", "containerRuntimeEndpoint": runtime}
    write_spec(tmp_path, make_spec_data(1, manifest="rendered", kubelet=kubelet))
    (tmp_path / "snap.db").write_bytes(VALID_SNAPSHOT)
    result = run_bundlegen(tmp_path, "restore", "cluster.yaml", "--snapshot", "snap.db")
    for path in (tmp_path / "snap.db", tmp_path / "out/prod/1-restore/infra0.run"):
        host.put(path)
    result = host.execute("/bin/sh", "/media/infra0.run")
    assert result.returncode == 0, result.stdout + result.stderr
    assert host.path("/var/lib/etcd/member/snap/db").read_bytes() == DATABASE
