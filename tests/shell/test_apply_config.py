"""An edit of the Kubernetes settings in the specification, on a control plane that the site has edited too."""

import re
import shutil
import textwrap

import pytest
import yaml
from cryptography import x509

from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.linked_control_plane import LinkedControlPlane, add_flags, make_change
from tests.support.shell.old_control_plane import API_MANIFEST, SETTINGS
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI

PROXY = {"name": "HTTPS_PROXY", "value": "http://user:hidden@proxy.test"}
variant = pytest.mark.long("test_refusal_prints_the_lines_that_keep_the_settings covers the main path")


@pytest.fixture
def site(host):
    return LinkedControlPlane(host)


def read_container(site):
    return yaml.safe_load(site.read_manifest())["spec"]["containers"][0]


def edit_container(site, **fields):
    pod = yaml.safe_load(site.read_manifest())
    pod["spec"]["containers"][0] |= fields
    site.write_manifest(yaml.safe_dump(pod))


def read_names(host):
    certificate = x509.load_pem_x509_certificate(host.path(f"{PKI}/apiserver.crt").read_bytes())
    return {
        str(name.value) for name in certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    }


def test_refusal_prints_the_lines_that_keep_the_settings(host, site):
    site.add_flag("--audit-log-maxage=030")
    site.write_manifest(
        site.read_manifest()
        .replace("    volumeMounts:\n", "    volumeMounts:\n    - {name: log, mountPath: /log, readOnly: false}\n")
        .replace("  volumes:\n", "  volumes:\n  - {name: log, hostPath: {path: /var/log, type: Directory}}\n")
    )
    edit_container(site, env=[PROXY], image="registry.k8s.io/kube-apiserver:v1.34.9")
    site.edit_stored(kubernetesVersion="v1.34.9", dns={"disabled": True})
    names, key = read_names(host), host.path(f"{PKI}/apiserver.key").read_bytes()
    # This edit drops the flag and the volume that an earlier specification had, which is no loss.
    settings = SETTINGS | {"apiServer": {"certSANs": ["new.example.com", "fd00::1"]}}
    change = make_change(2, "configure", settings)
    assert re.search(r"failed +settings.*\n.*audit-log-maxage", host.expect_exit(11, change, "preflight"))
    host.expect_exit(0, change)
    before = host.tree(times=True), site.read_stored()
    refusal = site.expect_exit(11, "apply-config")
    assert (host.tree(times=True), site.read_stored()) == before

    lines = re.search(r"^( +)controlPlane:\n(\1 .*\n)+", refusal, re.MULTILINE)[0]
    kept = yaml.safe_load(textwrap.dedent(lines))["controlPlane"]["clusterConfiguration"]
    volume = {"name": "log", "hostPath": "/var/log", "mountPath": "/log", "pathType": "Directory"}
    assert kept == {
        "apiServer": {"extraArgs": [{"name": "audit-log-maxage", "value": "030"}], "extraVolumes": [volume]},
        "dns": {"disabled": True},
    }
    kept["apiServer"] |= settings["apiServer"]
    host.expect_exit(0, make_change(3, "configure", settings | kept))
    site.expect_exit(0, "apply-config")
    container = read_container(site)
    assert (container["env"], container["image"][-7:]) == ([PROXY], "v1.34.9")
    assert "--audit-log-maxage=030" in container["command"]
    assert "/etc/enc" not in site.read_manifest()
    assert (site.read_stored()["kubernetesVersion"], site.read_stored()["apiServer"]) == ("v1.34.9", kept["apiServer"])
    assert read_names(host) == names | {"new.example.com", "fd00::1"}
    assert host.path(f"{PKI}/apiserver.key").read_bytes() == key


def test_manifest_is_put_back_if_its_pod_crashes_or_the_run_is_killed(host, site):
    manifests = site.read_manifests()
    host.expect_exit(0, make_change(2, "configure", add_flags("scheduler", "misspelled=1")))
    assert "unknown flag: --misspelled" in site.expect_exit(13, "apply-config")
    assert site.read_manifests() == manifests
    assert site.list_outcomes() == ["2-configure apply-config failed"]

    host.set_stub("while-it-sleeps-1", "kill -KILL $PPID")
    host.run(f"{CLUSTER_STATE_DIR}/bundle", "apply-config")
    assert "--misspelled" in site.read_manifests()["kube-scheduler.yaml"]
    assert re.search(r"failed +components +kube-scheduler", site.expect_exit(14, "health"))
    site.expect_exit(0, "link")
    assert site.read_manifests() == manifests
    assert site.list_warnings() == set()


@variant
@pytest.mark.parametrize(("signal", "status"), [("INT", 130), ("HUP", 129), ("TERM", 143)])
def test_signal_puts_the_manifest_of_the_api_server_back(host, site, signal, status):
    manifests = site.read_manifests()
    host.expect_exit(0, make_change(2, "configure", add_flags("apiServer", "hanging=1")))
    host.set_stub("while-it-sleeps-1", f"kill -{signal} $PPID")
    site.expect_exit(status, "apply-config")
    assert site.read_manifests() == manifests
    site.expect_exit(0, "health", "--wait", "30")


@variant
def test_order_of_repeated_flags_is_applied_or_reported_as_not_kept(host, site):
    for number, order in enumerate((["a", "b"], ["b", "a"]), start=2):
        flags = (f"service-account-issuer=https://{name}" for name in order)
        host.expect_exit(0, make_change(number, "configure", add_flags("apiServer", *flags)))
        output = site.expect_exit(0, "apply-config")
        # Some patch releases of kubeadm sort the values in a manifest.
        is_kept = re.findall(r"issuer=https://(.)$", site.read_manifest(), re.MULTILINE) == order
        assert ("does not keep the order" in output) != is_kept
        assert [item["value"][-1] for item in site.read_stored()["apiServer"]["extraArgs"]] == order


@variant
def test_external_kubernetes_ca_needs_no_other_credentials_and_keeps_signing_off(host, site):
    host.path(f"{PKI}/ca.key").unlink()
    manifest = host.path(API_MANIFEST).with_name("kube-controller-manager.yaml")
    manifest.write_text(re.sub(r"(--cluster-signing-\w+-file=).*", r"\1", manifest.read_text()))
    host.expect_exit(0, make_change(2, "configure", add_flags("controllerManager", "v=3")))
    site.expect_exit(0, "apply-config")
    assert {"    - --v=3", "    - --cluster-signing-key-file="} <= set(manifest.read_text().splitlines())


def test_upgrade_does_not_take_the_defaults_of_the_previous_kubeadm_for_settings_of_the_site(host, site):
    newer_kubeadm = """#!/bin/bash
    case $* in
      version*) echo v1.35.0 ;;
      upgrade*) echo "$*" >> /var/stub/upgrades ;;
      init*) /tmp/kubeadm "$@" && sed -i s/leader-elect=true/newer-default=true/ /etc/kubernetes/manifests/* ;;
      *) exec /tmp/kubeadm "$@" ;;
    esac
    """
    host.write("/var/stub/bin/kubeadm", newer_kubeadm)
    settings = SETTINGS | {"kubernetesVersion": "v1.35.0"}
    host.expect_exit(0, make_change(2, "upgrade", settings, KUBERNETES_VERSION="v1.35.0"))
    manifests = site.read_manifests()
    site.expect_exit(0, "apply-config", "--upgrade")
    assert (host.read_stub("upgrades"), site.read_manifests()) == ("upgrade apply v1.35.0 --yes\n", manifests)

    # Release 0.7 kept no copies.
    shutil.rmtree(host.path(f"{CLUSTER_STATE_DIR}/kubeadm-written"))
    assert re.search(r"leader-elect(?s:.*)defaults of an earlier", site.expect_exit(11, "apply-config", "--upgrade"))


@variant
def test_accepted_loss_keeps_a_copy_and_no_message_shows_a_secret(host, site):
    command = [word for word in read_container(site)["command"] if "allow-privileged" not in word]
    edit_container(
        site,
        command=[*command, "--oidc-client-secret=hidden"],
        env=[{"name": "LOGIN", "value": "hidden"}],
        resources={"limits": {"memory": "8Gi"}},
    )
    manifest, refusal = site.read_manifest(), site.expect_exit(11, "apply-config")
    for name in ("oidc-client-secret", "LOGIN", "resources.limits.memory", "removal of --allow-privileged"):
        assert name in refusal
    assert "hidden" not in refusal + site.expect_exit(0, "apply-config", "--accept-loss")
    assert "hidden" not in site.read_manifest()
    assert [copy.read_text() for copy in host.path(CLUSTER_STATE_DIR).glob("previous/*/kube-api*")] == [manifest]


@variant
def test_settings_are_applied_again_after_a_rollback(host, site):
    manifest, stored = site.read_manifest(), site.read_stored()
    change = make_change(2, "configure", SETTINGS | {"apiServer": {"extraArgs": [{"name": "v", "value": "4"}]}})
    host.expect_exit(0, change)
    site.expect_exit(0, "apply-config")
    assert "--v=4" in site.read_manifest()
    host.expect_exit(0, change, "rollback")
    site.expect_exit(0, "apply-config")
    assert (site.read_manifest(), site.read_stored()) == (manifest, stored)


@variant
def test_upgrade_checks_for_losses_first_and_never_lowers_the_version(host, site):
    def install(number, version):
        settings = SETTINGS | {"kubernetesVersion": version}
        host.expect_exit(0, make_change(number, "upgrade", settings, KUBERNETES_VERSION=version))

    site.add_flag("--profiling=false")
    edit_container(site, env=[PROXY])
    install(2, "v1.34.2")
    site.expect_exit(0, "apply-config", "--upgrade")
    install(3, "v1.34.10")
    site.expect_exit(11, "apply-config", "--upgrade")
    assert host.read_stub("upgrades") == ""
    site.expect_exit(0, "apply-config", "--upgrade", "--accept-loss")
    site.edit_stored(kubernetesVersion="v1.34.10")
    host.set_stub("new-version", "v1.34.10")
    site.expect_exit(0, "apply-config", "--upgrade", "--accept-loss")
    # The first upgrade has reported success, but left the manifests as they were.
    assert site.list_outcomes()[1:] == ["3-upgrade apply-config unconfirmed", "3-upgrade apply-config upgraded"]
    assert host.read_stub("upgrades").splitlines() == [
        f"upgrade {words} {PROXY['value']}" for words in ("apply v1.34.10 --yes", "node")
    ]


@variant
def test_new_name_is_reported_as_having_no_effect_on_a_certificate_of_another_ca(host, site):
    host.write(f"{PKI}/apiserver.crt", host.path("/tmp/new/server.crt").read_text())
    names = read_names(host)
    assert re.search(r"no effect.*api\.example\.com", site.expect_exit(0, "apply-config"))
    assert read_names(host) == names


def test_upgrade_is_due_only_if_something_is_older_and_no_component_is_newer():
    setup = """
        stub print_component_version 'echo "$1"'; prints list_components v1.34.10; prints print_stored_version v1.34.10
    """
    table = {
        "": "no",
        "prints list_components v1.34.9": "yes",
        "prints list_components 'v1.34.9 v1.34.11'": "no",
        "prints print_stored_version v1.33.20": "yes",
        "prints print_stored_version v1.33.20; prints list_components v1.35.0": "no",
    }
    assert_decisions("ask is_behind_version v1.34.10", setup, table, control_plane=True)
