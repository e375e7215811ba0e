"""A year of changes to etcd on a site with every feature, while someone else keeps changing Kubernetes."""

import base64
import json
import re
import shutil
import textwrap

import pytest
import yaml

from bundlegen.layout import STATIC_POD_DIR
from bundlegen.record.bundle_commands import SIGNERS_FILE
from tests.support.company_pki import ROOT_CA, make_ca, write_pkcs12
from tests.support.e2e.bare_hosts import boot_bare_hosts
from tests.support.e2e.control_planes import SKIP_ADDONS
from tests.support.e2e.move import ETCDCTL, SECRET, Move, describe_site_with_every_feature
from tests.support.e2e.old_cluster import ENCRYPTION_SETTINGS, OldCluster
from tests.support.e2e.running_cluster import HEALTH, assert_clean, wait_until

pytestmark = pytest.mark.long("tests/shell/test_link.py and test_apply_config.py cover the same rule every day")

MANIFEST = f"{STATIC_POD_DIR}/kube-apiserver.yaml"
INSTALLER = "bash /var/lib/bundlegen/moved/bundle/install.sh"


def on_control_plane(move, command):
    return move.old.on("cp0", command)


def provide_members(move, **addresses):
    """Boot and enroll new machines, and put them into the specification."""
    move.session.discard([move.members[name] for name in addresses if name in move.members])
    machines = boot_bare_hosts(move.session, list(addresses.items()))
    for host in machines.values():
        host.write(SIGNERS_FILE, (move.directory / "signers").read_text())
    move.members |= machines
    move.operator.edit(hosts=[{"name": name, "address": host.address} for name, host in move.members.items()])
    move.operator.enroll(*machines)


def carry_out(move, *command):
    operator = move.operator
    change = operator.build(*command)
    operator.follow(change)
    operator.import_receipts(change)


def change_etcd(move, *command):
    """Carry out a change, and assert that it has changed the link to etcd and nothing else."""
    manifests, stored = read_manifests(move), read_stored(move)
    carry_out(move, *command)
    endpoints = [f"https://{host.address}:2379" for host in move.members.values()]
    assert read_manifests(move) == re.sub(r"(?<=--etcd-servers=)\S+", ",".join(endpoints), manifests)
    stored["etcd"]["external"]["endpoints"] = endpoints
    assert read_stored(move) == stored
    assert_secret_is_readable(move)
    proposal = on_control_plane(move, f"kubeadm upgrade diff {stored['kubernetesVersion']} --context-lines 1000")
    assert set(re.findall(r"--etcd-servers=(\S+)", proposal)) == {",".join(endpoints)}


def assert_secret_is_readable(move):
    assert base64.b64decode(move.kubectl("get secret kept -o jsonpath={.data.key}")).decode() == SECRET


def read_manifests(move):
    return on_control_plane(move, f"tail -n +1 {STATIC_POD_DIR}/*")


def read_stored(move):
    query = "get configmap kubeadm-config -n kube-system -o jsonpath={.data.ClusterConfiguration}"
    return yaml.safe_load(move.kubectl(query))


def read_revision(move):
    output = move.members["infra0"].exec([ETCDCTL, "get", "x", "--write-out", "json"], timeout=120).stdout
    return json.loads(output)["header"]["revision"]


def edit_manifest(move, flags=(), directory=None, env=()):
    """Edit the API server's manifest with a YAML tool, and wait for its restart."""
    pod = yaml.safe_load(move.hosts["cp0"].read(MANIFEST))
    (container,) = pod["spec"]["containers"]
    container["command"] += flags
    if env:
        container["env"] = env
    if directory:
        name = directory.rpartition("/")[2]
        container["volumeMounts"].append({"name": name, "mountPath": directory})
        pod["spec"]["volumes"].append({"name": name, "hostPath": {"path": directory, "type": "DirectoryOrCreate"}})
    move.hosts["cp0"].write("/etc/kubernetes/edited", yaml.safe_dump(pod))
    on_control_plane(
        move,
        f"pid=$(pgrep -x kube-apiserver); mv /etc/kubernetes/edited {MANIFEST}; "
        f"tail --pid $pid -f /dev/null; {HEALTH} --wait 400",
    )


@pytest.fixture(scope="module")
def move(session, binaries, layers, tmp_path_factory):
    """One control plane and its members. The operator follows the records, and a colleague does the rest."""
    old = OldCluster.boot(session, binaries, layers, tmp_path_factory.mktemp("kubectl"), 1)
    move = Move(old, {}, session, tmp_path_factory.mktemp("site"))
    describe_site_with_every_feature(move, binaries, {})
    provide_members(move, infra0="10.0.0.6", infra1="10.0.0.7")
    move.operator.enroll("cp0")
    carry_out(move, "build")
    return move


def test_addition_keeps_the_encryption_of_secrets(move):
    (flag,), (volume,) = ENCRYPTION_SETTINGS["extraArgs"], ENCRYPTION_SETTINGS["extraVolumes"]
    edit_manifest(move, [f"--{flag['name']}={flag['value']}"], volume["hostPath"])
    move.kubectl(f'create secret generic kept --from-literal key="{SECRET}"')
    provide_members(move, infra2="10.0.0.8")
    with move.writing():
        change_etcd(move, "build")


def test_replacement_keeps_an_edited_config_map_an_upgrade_and_an_audit_log(move):
    config = yaml.safe_dump(read_stored(move) | {"apiServer": ENCRYPTION_SETTINGS})
    move.hosts["cp0"].write("/root/patch", json.dumps({"data": {"ClusterConfiguration": config}}))
    move.kubectl("patch configmap kubeadm-config -n kube-system --patch-file /root/patch")
    # Only one patch release is available, so its images get a second tag. The node has no network, and is never Ready.
    old = move.old.version
    new = f"{old.rpartition('.')[0]}.99"
    for name in ("apiserver", "controller-manager", "scheduler", "proxy"):
        on_control_plane(move, f"ctr -n k8s.io images tag registry.k8s.io/kube-{name}:{{{old},{new}}}")
    on_control_plane(move, f"kubeadm upgrade apply {new} --force {SKIP_ADDONS} --ignore-preflight-errors=all")
    assert read_stored(move)["kubernetesVersion"] == new

    policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata", "verbs": ["delete"]}]}
    move.hosts["cp0"].write("/var/log/audit/policy", json.dumps(policy))
    edit_manifest(
        move, ["--audit-policy-file=/var/log/audit/policy", "--audit-log-path=/var/log/audit/log"], "/var/log/audit"
    )
    member = move.members["infra0"]
    member.exec(["sh", "-c", f"{INSTALLER} snapshot --output /root/spring.db"], timeout=300)
    shutil.copy(member.path("/root/spring.db"), move.directory)
    provide_members(move, infra2="10.0.0.9")
    change_etcd(move, "replace", "infra2")
    assert_clean(move.members.values())


def test_renewal_and_rotation_keep_proxy_variables(move):
    edit_manifest(
        move, env=[{"name": "HTTPS_PROXY", "value": "http://127.0.0.1:9"}, {"name": "NO_PROXY", "value": "*"}]
    )
    change_etcd(move, "renew")
    next_ca = write_pkcs12(move.directory / "next.p12", make_ca("next etcd CA", ROOT_CA))
    pki = move.operator.spec["pki"]
    move.operator.edit(pki=pki | {"ca": next_ca | {"previous": pki["ca"]}})
    change_etcd(move, "rotate-ca")
    assert "has not loaded" in on_control_plane(move, HEALTH)
    change_etcd(move, "rotate-ca")
    # The scheduler restarts if the API server was away for longer than its lease.
    wait_until(lambda: "warning" not in on_control_plane(move, HEALTH))


def test_restore_of_a_snapshot_that_names_a_retired_host(move):
    revision = read_revision(move)
    change_etcd(move, "restore", "--snapshot", "spring.db")
    assert read_revision(move) > revision
    assert_clean(move.members.values())


def test_edit_of_the_settings_succeeds_with_the_lines_that_its_refusal_prints(move):
    def configure(settings):
        section = move.operator.spec["controlPlane"]
        section["clusterConfiguration"]["apiServer"] = settings
        move.operator.edit(controlPlane=section)

    manifests, wanted = read_manifests(move), {"certSANs": ["api.example.test"]}
    configure(wanted)
    move.build("build")
    move.run("cp0", "install")
    refusal = move.refuse("cp0", "apply-config")
    print(refusal)
    assert read_manifests(move) == manifests
    lines = re.search(r"^( +)controlPlane:\n(\1 .*\n)+", refusal, re.MULTILINE)[0]
    wanted |= yaml.safe_load(textwrap.dedent(lines))["controlPlane"]["clusterConfiguration"]["apiServer"]
    wanted["extraArgs"].append({"name": "profiling", "value": "false"})
    configure(wanted)
    carry_out(move, "build")
    # kubeadm has its own order and quotes.
    before, after = (set(text.replace("'", '"').split()) for text in (manifests, read_manifests(move)))
    assert before ^ after == {"--profiling=false"}
    assert move.kubectl("--tls-server-name api.example.test get --raw /readyz") == "ok"
    assert_secret_is_readable(move)
