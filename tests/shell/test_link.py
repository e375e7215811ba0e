"""The link between a control plane and etcd, while the site edits everything else."""

import json
import re
import time

import pytest
import yaml

from tests.support.shell.linked_control_plane import LinkedControlPlane, make_change
from tests.support.shell.old_control_plane import API_MANIFEST, NEW_URL
from tests.support.shell.payload import CLUSTER_STATE_DIR, KUBEADM_CONFIG, PKI, POD_MANIFEST

URLS = [NEW_URL, "https://10.0.0.22:2379"]
PARKED_MANIFEST = "/etc/kubernetes/kube-apiserver.yaml"
variant = pytest.mark.long("test_link_and_its_rollback_change_nothing_else covers the main path")


@pytest.fixture
def site(host):
    return LinkedControlPlane(host)


@pytest.fixture
def addition(site):
    site.add_member("10.0.0.22")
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
    assert site.list_outcomes() == ["2-add link linked"]

    site.add_flag("--profiling=false")
    manifest = site.read_manifest()
    host.expect_exit(0, addition, "rollback")
    assert site.read_manifest() == manifest.replace(",".join(URLS), NEW_URL)
    assert site.read_stored() == stored
    assert site.list_api_server_starts()[-1] == NEW_URL


def test_last_api_server_restarts_for_a_link_or_its_rollback_only_with_accepted_downtime(host, site, addition):
    host.expect_exit(0, addition)
    site.lose_peer()
    for count, verb in enumerate(("link", "rollback"), 1):
        assert "--accept-downtime" in site.expect_exit(11, verb)
        assert len(site.list_api_server_starts()) == count
        site.expect_exit(0, verb, "--accept-downtime")
    assert site.list_api_server_starts() == [NEW_URL, ",".join(URLS), NEW_URL]


def test_link_after_a_restore_corrects_the_parked_manifest_and_the_restored_config_map(host, site, addition):
    host.path(API_MANIFEST).rename(host.path(PARKED_MANIFEST))
    site.edit_stored(etcd={"local": {"dataDir": "/var/lib/etcd"}})
    host.expect_exit(0, addition)
    site.expect_exit(0, "link")
    assert not host.path(API_MANIFEST).exists()
    host.path(PARKED_MANIFEST).rename(host.path(API_MANIFEST))
    site.expect_exit(0, "link")
    assert site.list_api_server_starts() == [NEW_URL, ",".join(URLS)]
    assert site.list_outcomes() == ["2-add link linked", "2-add link parked"]
    assert {name: section["endpoints"] for name, section in site.read_stored()["etcd"].items()} == {"external": URLS}


def test_link_refuses_to_cut_off_a_working_api_server_or_to_use_an_unfinished_install(host, site, addition):
    assert host.run_with_fault(host.unpack(addition), at="systemctl daemon-reload").fault_injected
    host.expect_refusal(addition, "link")
    elsewhere = make_change(3, "replace", MEMBERS="etcd0=10.0.0.22")
    host.expect_exit(0, elsewhere, "--ignore", "etcd")
    host.expect_refusal(elsewhere, "link")


def test_bundle_that_names_a_former_member_changes_nothing_and_is_not_advised(host, site):
    outdated = make_change(2, "add", MEMBERS="etcd0=10.0.0.7 etcd1=10.0.0.22")
    host.expect_exit(0, outdated)
    # Another control plane has since removed that member from the ConfigMap.
    site.write_manifest(site.read_manifest().replace(NEW_URL, ",".join(URLS)))
    stored = site.read_stored()
    for verb in ("link", "apply-config"):
        assert "etcd1 (10.0.0.22), which is not a member" in site.expect_exit(11, verb)
    assert site.read_stored() == stored
    health = site.expect_exit(0, "health")
    assert re.search(r"warning +member-list", health)
    assert "install.sh link" not in health


@variant
def test_proxy_that_cuts_off_a_member_is_named_without_its_password(host, site, addition):
    variables = "    env:\n    - name: https_proxy\n      value: http://user:hidden@127.0.0.1:3128\n"
    variables += "    - name: no_proxy\n      value: localhost, 10.0.0.0/29\n"
    site.write_manifest(site.read_manifest().replace("    image: ", f"{variables}    image: "))
    assert site.list_warnings() == set()
    output = host.expect_exit(0, addition) + site.expect_exit(0, "health")
    assert len(re.findall(r"proxy.*to etcd1 through 127.0.0.1:3128", output)) == 2
    assert "hidden" not in output


@variant
def test_returned_manifest_of_a_stacked_etcd_is_named_and_does_not_block_a_renewal(host, site):
    host.write(POD_MANIFEST, "# stacked etcd\n")
    assert site.list_warnings() == {"old-etcd"}
    assert "mv --backup=numbered" in host.expect_exit(0, make_change(2, "renew"))


@variant
@pytest.mark.parametrize(("prefix", "wanted"), [("/shop", "/shop"), ("/sites/a", "/registry")])
def test_cluster_under_any_prefix_is_found_before_kubeadm_init(host, site, prefix, wanted):
    for key in ("/calico/ipam/block", f"{prefix}/apiservices/v1", f"{prefix}/namespaces/kube-system"):
        site.put("new", key)
    host.path(API_MANIFEST).unlink()
    host.wait_until(lambda: not host.is_listening(host.address, 6443))
    change = make_change(2, "configure", {"apiServer": {"extraArgs": [{"name": "etcd-prefix", "value": wanted}]}})
    output = host.expect_exit(0, change, "preflight", "--ignore", "endpoint")
    assert re.search(rf"warning +kubernetes-data(?s:.*){prefix}/", output)


@variant
def test_manifest_that_cannot_be_edited_is_accepted_once_it_has_the_printed_lines(host, site, addition):
    pod = yaml.safe_load(site.read_manifest())
    site.write_manifest(json.dumps(pod, indent=2))
    assert re.search(r"failed +link", host.expect_exit(11, addition, "preflight"))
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
