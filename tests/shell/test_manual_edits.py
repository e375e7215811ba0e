"""A bundle does not overwrite manual edits, drop certificate names, or switch etcd to abandoned data."""

import json
from ipaddress import ip_address

import pytest
from cryptography import x509

from tests.support.shell.change_payloads import (
    THREE_MEMBERS,
    adopt_payload,
    configure_payload,
    downgrade_state_to_v0_1,
    renew_payload,
    restore_payload,
)
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.payload import (
    CLUSTER_STATE_DIR,
    HEALTH,
    KUBELET_CONFIG,
    PKI,
    POD_MANIFEST,
    Payload,
    encode_cert_pem,
    get_test_ca,
)

RARE = pytest.mark.long("the quick tests in this file cover the same checks")
VOLUMES = """\
    volumeMounts:
    - mountPath: /etc/kubernetes/pki/etcd
      name: etcd-certs
    - mountPath: /var/lib/etcd
      name: etcd-data
  volumes:
  - hostPath:
      path: {path}
      type: DirectoryOrCreate
    name: etcd-data
  - name: etcd-certs
    hostPath:
      path: /etc/kubernetes/pki/etcd
"""


def append_text(host, path, text):
    host.write(path, host.path(path).read_text() + text)


def edit_manifest(host, old, new):
    """Edit the Pod manifest and wait until the etcd that kubelet starts from it is healthy."""
    pid, text = host.read_stub("etcd-pid"), host.path(POD_MANIFEST).read_text()
    assert old in text
    host.write("/etc/kubernetes/edited", text.replace(old, new)).chmod(0o600)
    host.path("/etc/kubernetes/edited").rename(host.path(POD_MANIFEST))
    host.wait_until(lambda: host.read_stub("etcd-pid") not in ("", pid) and host.is_listening(host.address, 2380))


def mount_data_from(host, path):
    image = "    image: registry.k8s.io/etcd:3.5.15-0\n"
    edit_manifest(host, image, image + VOLUMES.format(path=path))


def read_verdict(result, name):
    return next(check for check in json.loads(result.stdout)["checks"] if check["name"] == name)


def add_server_certificate_name(host, name, only_address=None):
    """Reissue the installed server certificate with one more DNS name, and optionally for another address."""
    file = host.path(f"{PKI}/etcd/server.crt")
    old = x509.load_pem_x509_certificate(file.read_bytes())
    names = old.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    if only_address:
        names = [x509.IPAddress(ip_address(only_address))]
    usages = old.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    extensions = [x509.SubjectAlternativeName([*names, x509.DNSName(name)]), usages]
    constraints = x509.BasicConstraints(ca=False, path_length=None)
    file.write_bytes(encode_cert_pem(get_test_ca("one")._sign(old.subject, old, constraints, extensions)))


def test_relocated_data_is_reported_and_refused_even_if_edits_are_ignored(host):
    host.ensure_installed(Payload(mode="kubeadm"))
    mount_data_from(host, "/var/lib/etcd-second")
    verdict = read_verdict(host.execute(HEALTH, "--json"), "files")
    assert verdict["verdict"] == "warning"
    assert POD_MANIFEST in verdict["text"]
    assert host.expect_refusal(configure_payload(mode="kubeadm"), "--ignore", "edits") == {"data-mount"}
    assert "back to /var/lib/etcd" in read_verdict(host.execute(HEALTH, "--json"), "data-mount")["hint"]


def test_edit_is_shown_and_overwritten_only_on_request(three):
    append_text(three, KUBELET_CONFIG, "maxPods: 7\n")
    payload = Payload(members=THREE_MEMBERS)
    assert "- maxPods: 7" in three.expect_exit(11, payload)
    three.expect_exit(0, payload, "--ignore", "edits")
    assert three.path(KUBELET_CONFIG).read_bytes() == payload.files[KUBELET_CONFIG][1]
    (copy,) = three.path(f"{CLUSTER_STATE_DIR}/edited").glob(f"*{KUBELET_CONFIG}")
    assert "maxPods: 7" in copy.read_text()
    assert "maxPods" not in three.receipts()[-1].read_text()


def test_adopt_refuses_to_drop_a_certificate_name(by_hand):
    add_server_certificate_name(by_hand, "store.example.net")
    result = by_hand.install(adopt_payload(), "preflight", "--json")
    verdict = read_verdict(result, "certificate-names")
    assert (result.returncode, verdict["verdict"]) == (11, "failed")
    assert verdict["text"].endswith(": store.example.net")


@RARE
def test_renew_drops_a_name_of_a_reissued_certificate_only_on_request(three):
    add_server_certificate_name(three, "store.example.net")
    payload = renew_payload(members=THREE_MEMBERS)
    assert three.expect_refusal(payload) == {"certificate-names"}
    three.expect_exit(0, payload, "--ignore", "certificate-names")


@RARE
def test_renew_replaces_the_certificate_of_another_member(three):
    add_server_certificate_name(three, "infra1", only_address=THREE_MEMBERS["infra1"])
    payload, path = renew_payload(members=THREE_MEMBERS), f"{PKI}/etcd/server.crt"
    three.expect_exit(0, payload)
    assert three.path(path).read_bytes() == payload.files[path][1]


@RARE
def test_adopt_warns_about_settings_that_it_does_not_take_over(by_hand):
    edit_manifest(by_hand, "    image:", "    imagePullPolicy: Never\n    image:")
    append_text(by_hand, KUBELET_CONFIG, "maxPods: 7\n")
    output = by_hand.expect_exit(0, adopt_payload())
    assert "imagePullPolicy" in output
    assert f"warning: edits: {KUBELET_CONFIG}" in output


@RARE
@pytest.mark.parametrize("mode", ["kubeadm", "rendered"])
def test_edited_manifest_is_refused_until_the_specification_has_the_edit(host, mode):
    host.ensure_installed(Payload(mode=mode))
    edit_manifest(host, "--snapshot-count=10000", "--snapshot-count=7")
    assert host.expect_refusal(configure_payload(mode=mode)) == {"edits"}
    assert "-     - --snapshot-count=7" in host.expect_exit(11, configure_payload(mode=mode))
    host.expect_exit(0, configure_payload(mode=mode, etcd_argument="--snapshot-count=7"))


@RARE
@pytest.mark.parametrize(
    ("path", "failed_checks"),
    [("/var/lib/etcd/", {"edits"}), ("/var/lib/link", {"edits"}), ('"/var/lib/etcd/r"', {"edits", "data-mount"})],
)
def test_data_mount_compares_directories_and_not_spellings(host, path, failed_checks):
    host.ensure_installed(Payload())
    host.path("/var/lib/link").symlink_to("etcd")
    mount_data_from(host, path)
    assert host.expect_refusal(configure_payload()) == failed_checks


@RARE
def test_rollback_refuses_to_return_to_abandoned_data(host):
    host.ensure_installed(Payload())
    host.ensure_installed(configure_payload())
    mount_data_from(host, "/var/lib/etcd-second")
    host.expect_refusal(configure_payload(), "rollback")


@RARE
def test_renew_leaves_an_edited_manifest_alone(host):
    host.ensure_installed(Payload(mode="kubeadm"))
    mount_data_from(host, "/var/lib/etcd-second")
    host.expect_exit(0, renew_payload(mode="kubeadm"))
    assert "etcd-second" in host.path(POD_MANIFEST).read_text()


@RARE
def test_stop_does_not_remove_an_edited_manifest_unasked(three):
    edit_manifest(three, "--snapshot-count=10000", "--snapshot-count=7")
    assert three.expect_refusal(restore_payload(VALID_SNAPSHOT), "stop") == {"edits"}
    three.expect_exit(0, restore_payload(VALID_SNAPSHOT), "stop", "--ignore", "edits")
    assert list(three.path(f"{CLUSTER_STATE_DIR}/edited").glob(f"*{POD_MANIFEST}"))


@RARE
def test_file_that_renew_did_not_update_is_not_an_edit(host):
    """The renewal's MANIFEST lists a kubelet configuration that was never installed."""
    host.ensure_installed(Payload())
    renewal, change = renew_payload(), configure_payload("3-configure", after="2-renew", issue=2)
    for payload, text in ((renewal, b"maxPods: 2\n"), (change, b"maxPods: 3\n")):
        payload.files[KUBELET_CONFIG] = ("0644", payload.files[KUBELET_CONFIG][1] + text)
        host.expect_exit(0, payload)
    host.expect_exit(0, change, "rollback")
    host.expect_exit(0, change)


@RARE
@pytest.mark.parametrize("mode", ["kubeadm", "rendered"])
@pytest.mark.parametrize("path", [POD_MANIFEST, f"{CLUSTER_STATE_DIR}/manifest.record"])
def test_run_killed_around_the_manifest_is_resumed(host, mode, path):
    host.ensure_installed(Payload(mode=mode))
    directory = host.unpack(configure_payload(mode=mode))
    assert host.run_with_fault(directory, at=f".bundlegen {path}").returncode == -9
    result = host.run(directory)
    assert result.returncode == 0, result.stderr


@RARE
def test_deleted_files_of_a_version_0_1_host_are_repaired(host):
    host.ensure_installed(Payload(mode="kubeadm"))
    downgrade_state_to_v0_1(host)
    host.path(KUBELET_CONFIG).unlink()
    assert "edits" not in host.expect_exit(0, configure_payload(mode="kubeadm"))
