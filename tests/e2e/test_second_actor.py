"""A year of changes to etcd on a site with every feature, while someone else keeps changing Kubernetes."""

import base64
import json
import re
import shutil
import textwrap
from dataclasses import replace

import pytest
import yaml

from bundlegen.layout import STATIC_POD_DIR
from bundlegen.record.bundle_commands import SIGNERS_FILE
from bundlegen.record.procedure import Procedure
from tests.support.company_pki import ROOT_CA, make_ca, write_pkcs12
from tests.support.e2e.bare_hosts import boot_bare_hosts
from tests.support.e2e.clusters import USB_DIR
from tests.support.e2e.control_planes import SKIP_ADDONS
from tests.support.e2e.move import ETCDCTL, SECRET, Move, describe_site_with_every_feature, enroll
from tests.support.e2e.old_cluster import ENCRYPTION_SETTINGS, OldCluster
from tests.support.e2e.running_cluster import HEALTH, assert_clean, wait_until

pytestmark = pytest.mark.long("tests/shell/test_link.py and test_apply_config.py cover the same rule every day")

MANIFEST = f"{STATIC_POD_DIR}/kube-apiserver.yaml"
INSTALLER = "bash /var/lib/bundlegen/moved/bundle/install.sh"


class Site:
    """One control plane and its members. The operator follows the records, and a colleague does the rest."""

    def __init__(self, move, binaries):
        self.move, self.control_plane, self.addresses = move, move.old.hosts["cp0"], {}
        self.secrets = describe_site_with_every_feature(move, binaries, {})

    def on(self, command):
        return self.move.old.on("cp0", command)

    def edit_spec(self, edit):
        file = self.move.directory / "cluster.yaml"
        spec = yaml.safe_load(file.read_text())
        edit(spec)
        file.write_text(yaml.safe_dump(spec))

    def provide_members(self, **addresses):
        """Boot and enroll new machines, and put them into the specification."""
        move, is_first = self.move, not self.addresses
        move.session.discard([move.members[name] for name in addresses if name in move.members])
        machines = boot_bare_hosts(move.session, list(addresses.items()))
        for host in machines.values():
            host.write(SIGNERS_FILE, (move.directory / "signers").read_text())
        move.members |= machines
        self.addresses |= addresses
        hosts = [{"name": name, "address": address} for name, address in self.addresses.items()]
        self.edit_spec(lambda spec: spec.update(hosts=hosts))
        enroll(move if is_first else replace(move, members=machines, old=replace(move.old, hosts={})))

    def follow(self, *command):
        """Build a change, run the commands that its record has for the hosts, and import the receipts."""
        move = self.move
        move.build(*command, *self.secrets)
        procedure = Procedure.model_validate(json.loads((move.change / "change.json").read_text())["procedure"])
        for step in procedure.steps:
            for action in step.actions if step.place == "host" and step.bundle_verb != "preflight" else ():
                host = move.hosts[action.host]
                if action.copy_snapshot:
                    host.put(move.directory / "spring.db", f"{USB_DIR}/{action.copy_snapshot}")
                if action.command:
                    options = SKIP_ADDONS if step.kind == "init-control-plane" else ""
                    host.exec(["sh", "-c", f"{action.command} {options}"], cwd=USB_DIR, timeout=600)
        for host in move.hosts.values():
            shutil.copytree(
                host.path("/var/lib/bundlegen/moved/receipts"), move.directory / "receipts", dirs_exist_ok=True
            )
        move.bundlegen("reconcile", str(move.change), "receipts", "--pki", "pki")

    def change_etcd(self, *command):
        """Follow a change, and assert that it has changed the link to etcd and nothing else."""
        manifests, stored = self.read_manifests(), self.read_stored()
        self.follow(*command)
        endpoints = [f"https://{address}:2379" for address in self.addresses.values()]
        assert self.read_manifests() == re.sub(r"(?<=--etcd-servers=)\S+", ",".join(endpoints), manifests)
        stored["etcd"]["external"]["endpoints"] = endpoints
        assert self.read_stored() == stored
        self.assert_secret_is_readable()
        proposal = self.on(f"kubeadm upgrade diff {stored['kubernetesVersion']} --context-lines 1000")
        assert set(re.findall(r"--etcd-servers=(\S+)", proposal)) == {",".join(endpoints)}

    def assert_secret_is_readable(self):
        assert base64.b64decode(self.move.kubectl("get secret kept -o jsonpath={.data.key}")).decode() == SECRET

    def read_manifests(self):
        return self.on(f"tail -n +1 {STATIC_POD_DIR}/*")

    def read_stored(self):
        query = "get configmap kubeadm-config -n kube-system -o jsonpath={.data.ClusterConfiguration}"
        return yaml.safe_load(self.move.kubectl(query))

    def read_revision(self):
        output = self.move.members["infra0"].exec([ETCDCTL, "get", "x", "--write-out", "json"], timeout=120).stdout
        return json.loads(output)["header"]["revision"]

    def edit_manifest(self, flags=(), directory=None, env=()):
        """Edit the API server's manifest with a YAML tool, and wait for its restart."""
        pod = yaml.safe_load(self.control_plane.read(MANIFEST))
        (container,) = pod["spec"]["containers"]
        container["command"] += flags
        if env:
            container["env"] = env
        if directory:
            name = directory.rpartition("/")[2]
            container["volumeMounts"].append({"name": name, "mountPath": directory})
            pod["spec"]["volumes"].append({"name": name, "hostPath": {"path": directory, "type": "DirectoryOrCreate"}})
        self.control_plane.write("/etc/kubernetes/edited", yaml.safe_dump(pod))
        self.on(
            f"pid=$(pgrep -x kube-apiserver); mv /etc/kubernetes/edited {MANIFEST}; "
            f"tail --pid $pid -f /dev/null; {HEALTH} --wait 400"
        )


@pytest.fixture(scope="module")
def site(session, binaries, layers, tmp_path_factory):
    old = OldCluster.boot(session, binaries, layers, tmp_path_factory.mktemp("kubectl"), 1)
    site = Site(Move(old, {}, session, tmp_path_factory.mktemp("site")), binaries)
    site.provide_members(infra0="10.0.0.6", infra1="10.0.0.7")
    site.follow("build")
    return site


def test_addition_keeps_the_encryption_of_secrets(site):
    (flag,), (volume,) = ENCRYPTION_SETTINGS["extraArgs"], ENCRYPTION_SETTINGS["extraVolumes"]
    site.edit_manifest([f"--{flag['name']}={flag['value']}"], volume["hostPath"])
    site.move.kubectl(f'create secret generic kept --from-literal key="{SECRET}"')
    site.provide_members(infra2="10.0.0.8")
    with site.move.writing():
        site.change_etcd("build")


def test_replacement_keeps_an_edited_config_map_an_upgrade_and_an_audit_log(site):
    config = yaml.safe_dump(site.read_stored() | {"apiServer": ENCRYPTION_SETTINGS})
    site.control_plane.write("/root/patch", json.dumps({"data": {"ClusterConfiguration": config}}))
    site.move.kubectl("patch configmap kubeadm-config -n kube-system --patch-file /root/patch")
    # Only one patch release is available, so its images get a second tag. The node has no network, and is never Ready.
    old = site.move.old.version
    new = f"{old.rpartition('.')[0]}.99"
    for name in ("apiserver", "controller-manager", "scheduler", "proxy"):
        site.on(f"ctr -n k8s.io images tag registry.k8s.io/kube-{name}:{{{old},{new}}}")
    site.on(f"kubeadm upgrade apply {new} --force {SKIP_ADDONS} --ignore-preflight-errors=all")
    assert site.read_stored()["kubernetesVersion"] == new

    policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata", "verbs": ["delete"]}]}
    site.control_plane.write("/var/log/audit/policy", json.dumps(policy))
    site.edit_manifest(
        ["--audit-policy-file=/var/log/audit/policy", "--audit-log-path=/var/log/audit/log"], "/var/log/audit"
    )
    member = site.move.members["infra0"]
    member.exec(["sh", "-c", f"{INSTALLER} snapshot --output /root/spring.db"], timeout=300)
    shutil.copy(member.path("/root/spring.db"), site.move.directory)
    site.provide_members(infra2="10.0.0.9")
    site.change_etcd("replace", "infra2")
    assert_clean(site.move.members.values())


def test_renewal_and_rotation_keep_proxy_variables(site):
    site.edit_manifest(env=[{"name": "HTTPS_PROXY", "value": "http://127.0.0.1:9"}, {"name": "NO_PROXY", "value": "*"}])
    site.change_etcd("renew")
    next_ca = write_pkcs12(site.move.directory / "next.p12", make_ca("next etcd CA", ROOT_CA))
    site.edit_spec(lambda spec: spec["pki"].update(ca=next_ca | {"previous": spec["pki"]["ca"]}))
    site.change_etcd("rotate-ca")
    assert "has not loaded" in site.on(HEALTH)
    site.change_etcd("rotate-ca")
    # The scheduler restarts if the API server was away for longer than its lease.
    wait_until(lambda: "warning" not in site.on(HEALTH))


def test_restore_of_a_snapshot_that_names_a_retired_host(site):
    revision = site.read_revision()
    site.change_etcd("restore", "--snapshot", "spring.db")
    assert site.read_revision() > revision
    assert_clean(site.move.members.values())


def test_edit_of_the_settings_succeeds_with_the_lines_that_its_refusal_prints(site):
    def configure(settings):
        site.edit_spec(lambda spec: spec["controlPlane"]["clusterConfiguration"].update(apiServer=settings))

    manifests, wanted = site.read_manifests(), {"certSANs": ["api.example.test"]}
    configure(wanted)
    site.move.build("build", *site.secrets)
    site.move.run("cp0", "install")
    refusal = site.move.refuse("cp0", "apply-config")
    print(refusal)
    assert site.read_manifests() == manifests
    lines = re.search(r"^( +)controlPlane:\n(\1 .*\n)+", refusal, re.MULTILINE)[0]
    wanted |= yaml.safe_load(textwrap.dedent(lines))["controlPlane"]["clusterConfiguration"]["apiServer"]
    wanted["extraArgs"].append({"name": "profiling", "value": "false"})
    configure(wanted)
    site.follow("build")
    # kubeadm has its own order and quotes.
    before, after = (set(text.replace("'", '"').split()) for text in (manifests, site.read_manifests()))
    assert before ^ after == {"--profiling=false"}
    assert site.move.kubectl("--tls-server-name api.example.test get --raw /readyz") == "ok"
    site.assert_secret_is_readable()
