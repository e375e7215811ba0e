"""The installer restarts what the declaration of a file says, even for a file that it does not know by name."""

import pytest

from bundlegen.bundle import file_table, restart_effects
from bundlegen.bundle.file_declaration import FileDeclaration, Restart
from tests.support.parametrization import LONG
from tests.support.shell import payload as payload_module
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload
from tests.support.shell.members import kill_peers
from tests.support.shell.payload import PKI

NEW_FILE = f"{PKI}/etcd/crl.pem"


@pytest.fixture
def declare(three, monkeypatch):
    """Return a function that declares NEW_FILE with an effect, and regenerates the installer's table from that."""

    def add_declaration(effect):
        script, old_table = payload_module.fast_install_script(), restart_effects.render_effects_shell_table()
        file = FileDeclaration(
            destination=NEW_FILE, mode=0o644, description="a new file", restart=Restart(effect, "test"), render=str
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
