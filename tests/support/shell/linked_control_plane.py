"""A sandbox host that is a running control plane of this cluster, and the edits that a site makes to it."""

import json
import re

import yaml

from tests.support.shell.old_control_plane import (
    API_MANIFEST,
    NEW_URL,
    SETTINGS,
    OldControlPlane,
    make_move_in_payload,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, KUBEADM_CONFIG, PKI, encode_key_pem, get_test_ca

ANCHOR = "    - kube-apiserver\n"


def add_flags(component, *flags, settings=SETTINGS):
    """Return the settings with other ``extraArgs`` for a component. Each flag is written as NAME=VALUE."""
    arguments = [dict(zip(("name", "value"), flag.split("="), strict=True)) for flag in flags]
    return settings | {component: settings.get(component, {}) | {"extraArgs": arguments}}


def make_change(number, operation, settings=SETTINGS, **conf):
    """Return the control plane's payload of a change that does not move a cluster in."""
    name = f"{number}-{operation}" if number > 1 or operation != "create" else operation
    conf.setdefault("AFTER_CHANGE", "create" if number > 1 else "")
    return make_move_in_payload(settings, OPERATION=operation, CHANGE=name, CHANGE_NUMBER=str(number), **conf)


class LinkedControlPlane(OldControlPlane):
    """A control plane that kubeadm has set up from the first bundle."""

    def __init__(self, host):
        self.host = host
        self._install_tools()
        self._write_key_pair("one", "/tmp/new/server", "10.0.0.7")
        self.issue_kubernetes_certificate("apiserver")
        host.write(f"{PKI}/ca.key", encode_key_pem(get_test_ca("kubernetes").key).decode())
        self._start_etcd("new", NEW_URL, "/tmp/new/data", 2390)
        host.expect_exit(0, make_change(1, "create"))
        _, configuration = yaml.safe_load_all(host.path(KUBEADM_CONFIG).read_text())
        self._run_kubeadm(configuration["etcd"])
        host.spawn("kubelet", "/usr/local/sbin/api_server_pod.py", host.address)
        host.wait_until(lambda: host.is_listening(host.address, 6443))
        self.start_serving_peer()

    def expect_exit(self, code, *arguments):
        """Run the installer's copy on the host, assert its exit status, and return its output."""
        result = self.host.run(f"{CLUSTER_STATE_DIR}/bundle", *arguments)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    def add_member(self, address):
        """Put a learner on etcd's member list."""
        pki = "/tmp/new"
        tls = f"--cacert={pki}/ca.crt --cert={pki}/server.crt --key={pki}/server.key --endpoints={NEW_URL}"
        peer_url = f"http://{address}:2380"
        self.run("/tmp/etcdctl", *tls.split(), "member", "add", "new", "--learner", f"--peer-urls={peer_url}")

    def list_outcomes(self):
        """Return the change, the verb and the outcome of each receipt of `link` and `apply-config`."""
        receipts = [json.loads(path.read_text()) for path in self.host.receipts()]
        steps = (receipt for receipt in receipts if receipt["verb"] in ("link", "apply-config"))
        return sorted(f"{receipt['change']} {receipt['verb']} {receipt['outcome']}" for receipt in steps)

    def list_warnings(self):
        return set(re.findall(r"^  warning +(\S+)", self.expect_exit(0, "health"), re.MULTILINE)) - {"etcd"}

    def read_manifest(self):
        return self.host.path(API_MANIFEST).read_text()

    def write_manifest(self, text):
        """Replace the API server's manifest, and wait until it has restarted."""
        starts = len(self.list_api_server_starts())
        self.host.write("/etc/kubernetes/edited", text).rename(self.host.path(API_MANIFEST))
        self.host.wait_until(lambda: len(self.list_api_server_starts()) > starts)
        self.host.wait_until(lambda: self.host.is_listening(self.host.address, 6443))

    def add_flag(self, flag):
        self.write_manifest(self.read_manifest().replace(ANCHOR, f"{ANCHOR}    - {flag}\n"))

    def edit_stored(self, **fields):
        self.host.set_stub("stored-config", yaml.safe_dump(self.read_stored() | fields, allow_unicode=True))
