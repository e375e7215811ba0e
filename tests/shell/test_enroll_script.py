"""enroll.run and the bundles that follow it, as the generator builds them, on a member and on a control plane."""

import json

import pytest

from tests.support import fault_injection
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.cli import type_bundlegen
from tests.support.shell.host_keys import read_offer

pytestmark = pytest.mark.long("tests/e2e/test_host_keys.py runs enroll.run on real hosts")

ENV = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
CLIENT_KEY = "/etc/kubernetes/pki/apiserver-etcd-client.key"
# The sandbox has neither a cluster nor the kernel settings of a control plane.
IGNORE_ENVIRONMENT = [word for check in ("etcd", "forwarding", "system") for word in ("--ignore", check)]


def run_file(host, name, *args, expect=0):
    script = 'cd /media && exec sh "$0" -- "$@"'
    result = host.execute("/bin/sh", "-c", script, name, *args, env=ENV)
    assert result.returncode == expect, result.stdout + result.stderr
    return result.stdout + result.stderr


def set_address(host, action, address):
    assert host.execute("/bin/sh", "-c", f"ip address {action} {address}/24 dev lo", env=ENV).returncode == 0


@pytest.fixture
def workstation(host, tmp_path):
    """Write the specification of infra0 and cp0, copy enroll.run to the host, and return the directory."""
    directory = tmp_path / "workstation"
    directory.mkdir()
    spec = make_spec_data(
        1,
        kubelet={"binary": "/usr/local/sbin/kubelet"},
        pki={"keys": "host", "encryptionAlgorithm": "ECDSA-P384"},
        controlPlane={"hosts": [{"name": "cp0", "address": "10.0.1.21"}]},
    )
    write_spec(directory, spec)
    type_bundlegen(directory, "enroll cluster.yaml")
    (script,) = directory.rglob("enroll.run")
    host.put(script)
    host.path("/var/run").symlink_to("/run")
    return directory


@pytest.mark.usefixtures("workstation")
def test_host_is_selected_by_its_address(host):
    host.path("/media/a b").mkdir()
    assert "Wrote /media/a b/infra0.enroll.json" in run_file(host, "enroll.run", "--output", "a b")
    run_file(host, "enroll.run", "--host", "cp0", expect=10)
    set_address(host, "add", "10.0.1.21")
    host.path("/media/a b/infra0.enroll.json").unlink()
    hint = run_file(host, "enroll.run", "--output", "a b", expect=2).partition("for example: ")[2]
    assert host.execute("/bin/sh", "-c", hint, env=ENV).returncode == 0
    assert host.path("/media/a b/infra0.enroll.json").exists()
    run_file(host, "enroll.run", "--host", "cp0")
    document = json.loads(host.path("/media/cp0.enroll.json").read_text())
    assert list(read_offer(document, "enroll", document["keys"])) == ["apiserver-etcd-client"]
    for address in (host.address, "10.0.1.21"):
        set_address(host, "delete", address)
    assert "infra0 (10.0.0.6)" in run_file(host, "enroll.run", expect=10)
    output = run_file(host, "enroll.run", "--host", "cp0")
    assert "move the address 10.0.1.21 to it" in output
    assert "has the expected address" not in output


@pytest.mark.usefixtures("workstation")
def test_invalid_options_are_usage_errors(host):
    for args in (["--host"], ["--host", ".."], ["--host", "other"], ["--output", "missing"], ["install"]):
        assert "--help" in run_file(host, "enroll.run", *args, expect=2)
    assert "--output DIR" in run_file(host, "enroll.run", "--help")
    assert not host.path("/var/lib/bundlegen").exists()


def test_control_plane_offers_next_keys_even_if_it_was_killed_after_the_commit(host, workstation):
    def copy_bundle(change):
        (bundle,) = workstation.glob(f"out/*/{change}/cp0.run")
        host.put(bundle)
        return bundle.parent

    set_address(host, "add", "10.0.1.21")
    for name in ("infra0", "cp0"):
        run_file(host, "enroll.run", "--host", name)
        (workstation / f"{name}.enroll.json").write_text(host.path(f"/media/{name}.enroll.json").read_text())
        type_bundlegen(workstation, f"enroll cluster.yaml {name}.enroll.json")
    type_bundlegen(workstation, "build cluster.yaml")
    create = copy_bundle("create")
    argv = ["/bin/sh", "/media/cp0.run", "--", *IGNORE_ENVIRONMENT]
    killed = fault_injection.run_with_fault(host, argv, "/keys/.new")
    assert killed.fault_injected, killed.output
    run_file(host, "cp0.run")
    first_key = host.path(CLIENT_KEY).stat().st_ino

    (receipt,) = host.path("/var/lib/bundlegen").glob("*/receipts/*.json")
    (workstation / receipt.name).write_bytes(receipt.read_bytes())
    # The exit status reports that the receipt of infra0 is missing.
    run_cli_in_process(workstation, "reconcile", str(create), receipt.name, "--pki", "pki")
    assert "current keys" not in type_bundlegen(workstation, "renew cluster.yaml cp0")
    copy_bundle("2-renew")
    run_file(host, "cp0.run", *IGNORE_ENVIRONMENT)
    assert host.path(CLIENT_KEY).stat().st_ino != first_key
    assert "rm -r /var/lib/bundlegen/" in run_file(host, "cp0.run", "uninstall")
    assert not host.path(CLIENT_KEY).exists()
