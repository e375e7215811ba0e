"""The link between a control plane and etcd, while the site edits everything else."""

import json
import re
import time

import pytest
import yaml

from tests.support.shell.linked_control_plane import LinkedControlPlane, make_change
from tests.support.shell.old_control_plane import API_MANIFEST, NEW_URL
from tests.support.shell.payload import CLUSTER_STATE_DIR, KUBEADM_CONFIG, PKI

URLS = [NEW_URL, "https://10.0.0.22:2379"]
PARKED_MANIFEST = "/etc/kubernetes/kube-apiserver.yaml"
variant = pytest.mark.long("test_link_and_its_rollback_change_nothing_else covers the main path")


@pytest.fixture
def site(host):
    return LinkedControlPlane(host)


@pytest.fixture
def addition():
    return make_change(2, "add", MEMBERS="etcd0=10.0.0.7 etcd1=10.0.0.22")


def test_link_and_its_rollback_change_nothing_else(host, site, addition):
    site.add_flag("--audit-log-path=/var/log/audit # ticket 7")
    site.write_manifest(site.read_manifest().replace(":v1.34.3", ":v1.34.9"))
    site.edit_stored(kubernetesVersion="v1.34.9", clusterName='Zürich "a\\b" & c')
    config = host.write(KUBEADM_CONFIG, host.path(KUBEADM_CONFIG).read_text() + "clusterName: ours\n")
    manifest, stored = site.read_manifest(), site.read_stored()

    assert "install.sh link" in host.expect_exit(0, addition)
    assert site.list_warnings() == {"api-server", "kubeadm-config"}
    host.set_stub("concurrent-edit", "featureGates: {A: true}\n")
    stored["featureGates"] = {"A": True}
    site.expect_exit(0, "link")
    assert site.read_manifest() == manifest.replace(NEW_URL, ",".join(URLS))
    assert site.read_stored() == stored | {"etcd": {"external": stored["etcd"]["external"] | {"endpoints": URLS}}}
    _, in_file = yaml.safe_load_all(config.read_text())
    assert (in_file["clusterName"], in_file["etcd"]["external"]["endpoints"]) == ("ours", URLS)
    assert [copy.read_text() for copy in host.path(CLUSTER_STATE_DIR).glob("previous/*/kube-api*")] == [manifest]
    assert site.list_warnings() == set()

    before = host.tree(times=True), site.list_api_server_starts()
    site.expect_exit(0, "link")
    assert (host.tree(times=True), site.list_api_server_starts()) == before

    site.add_flag("--profiling=false")
    manifest = site.read_manifest()
    host.expect_exit(0, addition, "rollback")
    assert site.read_manifest() == manifest.replace(",".join(URLS), NEW_URL)
    assert site.read_stored() == stored
    assert site.list_api_server_starts()[-1] == NEW_URL


def test_link_after_a_restore_corrects_the_parked_manifest_and_the_restored_config_map(host, site, addition):
    host.path(API_MANIFEST).rename(host.path(PARKED_MANIFEST))
    site.edit_stored(etcd={"local": {"dataDir": "/var/lib/etcd"}})
    host.expect_exit(0, addition)
    site.expect_exit(0, "link")
    assert not host.path(API_MANIFEST).exists()
    host.path(PARKED_MANIFEST).rename(host.path(API_MANIFEST))
    site.expect_exit(0, "link")
    assert site.list_api_server_starts() == [NEW_URL, ",".join(URLS)]
    assert {name: section["endpoints"] for name, section in site.read_stored()["etcd"].items()} == {"external": URLS}


def test_link_refuses_to_cut_off_a_working_api_server_or_to_use_an_unfinished_install(host, site, addition):
    assert host.run_with_fault(host.unpack(addition), at="systemctl daemon-reload").fault_injected
    host.expect_refusal(addition, "link")
    elsewhere = make_change(3, "replace", MEMBERS="etcd0=10.0.0.22")
    host.expect_exit(0, elsewhere, "--ignore", "etcd")
    host.expect_refusal(elsewhere, "link")


@variant
def test_manifest_that_cannot_be_edited_is_accepted_once_it_has_the_printed_lines(host, site, addition):
    pod = yaml.safe_load(site.read_manifest())
    site.write_manifest(json.dumps(pod, indent=2))
    host.expect_exit(0, addition)
    host.expect_refusal(addition, "link")
    command = pod["spec"]["containers"][0]["command"]
    command[:] = [word for word in command if not word.startswith("--etcd-")]
    command += re.findall(r"- (--etcd-\S+)", site.expect_exit(11, "link"))
    site.write_manifest(json.dumps(pod, indent=2))
    site.expect_exit(0, "link")
    assert site.list_warnings() == set()


@variant
@pytest.mark.parametrize("ca_count", [1, 2])
def test_link_restarts_an_api_server_that_has_not_loaded_the_ca(host, site, ca_count):
    ca_file = host.path(f"{PKI}/etcd/ca.crt")
    time.sleep(2)  # The times are compared in seconds.
    ca_file.write_text(ca_file.read_text() * ca_count)
    assert "api-server" in site.list_warnings()
    site.expect_exit(0, "link")
    assert site.list_api_server_starts() == [NEW_URL] * 2
    assert "api-server" not in site.list_warnings()


@variant
def test_link_that_is_killed_at_any_step_leaves_a_complete_manifest_and_can_be_repeated(host, site, addition):
    host.expect_exit(0, addition)
    manifest, stored = site.read_manifest(), site.read_stored()
    linked, step = manifest.replace(NEW_URL, ",".join(URLS)), 1
    while host.run_with_fault(f"{CLUSTER_STATE_DIR}/bundle", "link", at=step).fault_injected:
        assert site.read_manifest() in (manifest, linked)
        site.expect_exit(0, "link")
        assert (site.read_manifest(), site.read_stored()["etcd"]["external"]["endpoints"]) == (linked, URLS)
        assert len(list(host.path(API_MANIFEST).parent.iterdir())) == 3
        site.write_manifest(manifest)
        site.edit_stored(**stored)
        step += 1
    assert step > 8


@variant
def test_preflight_uses_the_kubelet_that_systemd_runs(host, site):
    site.run("/bin/bash", "-c", "echo 0 > /proc/sys/net/ipv4/ip_forward")
    host.set_stub("active", "active\n")
    output = host.expect_exit(0, make_change(2, "renew", KUBELET_BINARY="/opt/members/kubelet"), "preflight")
    assert re.search(r"ok +kubelet", output)
    assert re.search(r"warning +forwarding", output)
