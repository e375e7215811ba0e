"""The installer restarts what the declaration of a file says, even for a file that it does not know by name."""

import json

import pytest

from bundlegen.bundle import file_table, restart_effects
from bundlegen.bundle.file_declaration import FileDeclaration, Restart
from tests.support.parametrization import LONG
from tests.support.shell import payload as payload_module
from tests.support.shell.bare_host import make_bare, with_binaries
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload
from tests.support.shell.members import kill_peers
from tests.support.shell.payload import PKI, POD_MANIFEST, Payload

NEW_FILE = f"{PKI}/etcd/crl.pem"
PATCH = "/etc/kubernetes/patch.yaml"  # The kubeadm stub adds the flags in this file to the manifest.


@pytest.fixture
def declare(monkeypatch):
    """Return a function that declares a file with an effect, and regenerates the installer's table from that."""

    def add_declaration(effect, path=NEW_FILE):
        script, old_table = payload_module.fast_install_script(), restart_effects.render_effects_shell_table()
        file = FileDeclaration(
            destination=path, mode=0o644, description="a new file", restart=Restart(effect, "test"), render=str
        )
        monkeypatch.setattr(file_table, "FILES", (*file_table.FILES, file))
        restart_effects.load_effect_rules.cache_clear()
        new_table = restart_effects.render_effects_shell_table()
        old_rows, new_rows = (table[table.index("readonly") :] for table in (old_table, new_table))
        assert old_rows in script
        monkeypatch.setattr(payload_module, "fast_install_script", lambda: script.replace(old_rows, new_rows))

    yield add_declaration
    restart_effects.load_effect_rules.cache_clear()


def make_payload(content, name="2-configure", after="create"):
    """Return a bundle that differs from the installed one only in NEW_FILE."""
    payload = configure_payload(name, after=after, members=THREE_MEMBERS, etcd_argument="--snapshot-count=10000")
    payload.files[NEW_FILE] = ("0644", content)
    return payload


def restarts_etcd(host, payload, *arguments):
    pid = host.read_stub("etcd-pid")
    host.expect_exit(0, payload, *arguments)
    return host.read_stub("etcd-pid") != pid


@pytest.mark.long("test_file_that_restarts_etcd_is_refused_without_quorum covers the same declaration")
def test_etcd_restarts_when_file_is_added_changed_or_rolled_back(three, declare):
    declare("etcd")
    assert restarts_etcd(three, make_payload(b"one"))
    changed = make_payload(b"two", "3-configure", after="2-configure")
    assert restarts_etcd(three, changed)
    assert restarts_etcd(three, changed, "rollback")
    assert three.path(NEW_FILE).read_bytes() == b"one"


def test_file_that_restarts_etcd_is_refused_without_quorum(three, declare):
    declare("etcd")
    kill_peers(three, "infra1")
    assert "quorum" in three.expect_refusal(make_payload(b"one"))


@pytest.mark.parametrize(("effect", "restarts_kubelet"), [pytest.param("none", False, marks=LONG), ("kubelet", True)])
def test_other_effects_leave_etcd_running(three, declare, effect, restarts_kubelet):
    declare(effect)
    three.set_stub("calls", "")
    assert not restarts_etcd(three, make_payload(b"one"))
    assert ("restart kubelet.service" in three.read_stub("calls")) == restarts_kubelet


def make_patched_payload(number, flag=None):
    """Return a change of a single member that differs from `create` only in PATCH."""
    after = f"{number - 1}-configure" if number > 2 else "create"
    payload = configure_payload(
        f"{number}-configure", after=after, mode="kubeadm", etcd_argument="--snapshot-count=10000"
    )
    if flag:
        payload.files[PATCH] = ("0600", f"# {flag}\n".encode())
    return payload


@pytest.mark.long("it takes several installs, and concerns neither data nor keys")
def test_kubeadm_generates_the_manifest_again_when_an_input_is_added_changed_or_removed(host, declare):
    declare("pod", PATCH)
    host.expect_exit(0, Payload(mode="kubeadm"))
    original = host.path(POD_MANIFEST).read_text()
    for number, flag in ((2, "--log-level=warn"), (3, "--log-level=debug")):
        assert "run      kubeadm" in host.expect_exit(0, make_patched_payload(number, flag), "plan")
        assert restarts_etcd(host, make_patched_payload(number, flag))
        assert flag in host.path(POD_MANIFEST).read_text()
    assert restarts_etcd(host, make_patched_payload(4))
    assert host.path(POD_MANIFEST).read_text() == original


@pytest.mark.long("only a manifest that was edited by hand is previewed")
def test_preflight_generates_the_manifest_from_inputs_that_are_not_installed_yet(host, declare):
    declare("pod", PATCH)
    host.expect_exit(0, Payload(mode="kubeadm"))
    manifest = host.path(POD_MANIFEST)
    manifest.write_text(manifest.read_text().replace("    image:", "    - --log-level=warn\n    image:"))
    for flag, verdict in (("--log-level=debug", "failed"), ("--log-level=warn", "ok")):
        report = json.loads(host.install(make_patched_payload(2, flag), "preflight", "--json").stdout)
        assert [check["verdict"] for check in report["checks"] if check["name"] == "edits"] == [verdict]


@pytest.mark.long("it waits for timeouts; another test covers the quorum check before a restart")
def test_new_containerd_restarts_both_services_and_the_pod_sandbox(host):
    make_bare(host)
    assert "start    containerd" in host.expect_exit(0, with_binaries(Payload()), "plan")
    host.expect_exit(0, with_binaries(Payload()))
    change = with_binaries(configure_payload(etcd_argument="--snapshot-count=10000"), containerd="# newer\n")
    plan = host.expect_exit(0, change, "plan")
    host.set_stub("calls", "")
    assert restarts_etcd(host, change)
    for service in ("containerd", "kubelet"):
        assert f"restart  {service}" in plan
        assert f"restart {service}.service" in host.read_stub("calls")
    assert '"io.cri-containerd.kind"==sandbox' in host.read_stub("ctr-calls")
