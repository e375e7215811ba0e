"""Each step of a control plane's procedure fails in turn, and the operator follows the rollback plan of the record."""

import os
import time
from dataclasses import replace

import pytest
import yaml

from bundlegen import layout
from bundlegen.procedure.outline import OutlineHost, outline_record
from bundlegen.procedure.registry import build_procedure
from tests.support import records
from tests.support.shell.linked_control_plane import LinkedControlPlane, add_flags, make_change
from tests.support.shell.old_control_plane import ADDRESS, SETTINGS, OldControlPlane
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI

NEW_SETTINGS = add_flags("scheduler", "v=2", settings=add_flags("apiServer", "request-timeout=5s"))
EDIT = frozenset({"controlPlane.clusterConfiguration"})
TWO_MEMBERS = "etcd0=10.0.0.7 etcd1=10.0.0.22"
variant = pytest.mark.long("the other tests of this module follow the same plans after one failure")


class Change:
    """A control plane's payload, with the commands that the record has for that host."""

    def __init__(self, site, payload, edited_fields=frozenset()):
        self.site, self.host, self.payload = site, site.host, payload
        outline = outline_record(records.parse_record(records.make_configure_record()))
        plane = replace(
            outline.hosts[0], name="infra0", role=layout.ROLE_CONTROL_PLANE, after=payload.conf["AFTER_CHANGE"],
            replaced_files=frozenset({layout.KUBEADM_CONFIG}),
        )  # fmt: skip
        members = tuple(replace(host, name=f"etcd{number}") for number, host in enumerate(outline.hosts))
        outline = replace(
            outline, cluster="test", operation=payload.conf["OPERATION"], ca_round=payload.conf["CA_ROUND"],
            hosts=(*members, plane), control_planes=(OutlineHost("infra0", ADDRESS),), members=members,
            members_before=members, edited_fields=edited_fields,
        )  # fmt: skip
        procedure = build_procedure(outline)
        self.steps, self.rollback = map(self._list_commands, (procedure.implementation, procedure.rollback))
        self.before = self.read_state()

    @staticmethod
    def _list_commands(steps):
        actions = (action for step in steps if step.kind != "roll-back-without-bundle" for action in step.actions)
        return [action.command for action in actions if action.host == "infra0"]

    def read_state(self):
        return self.site.read_manifests(), self.site.read_stored()

    def locate_installer(self, command):
        """Return the directory and the arguments of the installer that a command runs, or None."""
        runner, file, *words = command.split()
        if (runner, file) == ("sh", "infra0.run"):
            return self.host.unpack(self.payload), *words[1:]
        if file.endswith("/install.sh") or runner == layout.HEALTH_COMMAND:
            return f"{CLUSTER_STATE_DIR}/bundle", *(words if runner == "bash" else ("health", file, *words))
        return None

    def run(self, command, status=0):
        if installer := self.locate_installer(command):
            result = self.host.run(*installer)
        else:
            result = self.host.execute("/bin/bash", "-c", command, env={"PATH": "/var/stub/bin:/usr/bin:/bin"})
        assert result.returncode == status, f"{command}\n{result.stdout}{result.stderr}"
        return result.stdout

    def roll_back(self):
        """Follow the rollback plan, and assert that the manifests and the ConfigMap are as they were."""
        if self.payload.conf["OPERATION"] == "restore":
            # The members' rollback brings the old data back, and the ConfigMap with it.
            self.host.set_stub("stored-config", yaml.safe_dump(self.before[1]))
        output = "".join(map(self.run, self.rollback))
        assert self.read_state() == self.before
        return output


def make_addition(host):
    site = LinkedControlPlane(host)
    site.add_member("10.0.0.22")
    return Change(site, make_change(2, "add", MEMBERS=TWO_MEMBERS))


def make_adoption(host):
    site = OldControlPlane(host, is_stacked=False)
    site.start_empty_cluster()
    site.connect_to_new_cluster("https://10.0.0.7:2379/")
    site.start_serving_peer()
    return Change(site, make_change(1, "adopt"))


def make_configuration(host, settings=NEW_SETTINGS):
    return Change(LinkedControlPlane(host), make_change(2, "configure", settings), EDIT)


def make_restore(host):
    site = LinkedControlPlane(host)
    site.add_member("10.0.0.22")
    return Change(site, make_change(2, "restore", MEMBERS=TWO_MEMBERS, MOVES_IN="no"))


def make_rotation(host, ca_round="now"):
    site, payload = LinkedControlPlane(host), make_change(2, "rotate-ca", CA_ROUND=ca_round)
    mode, certificate = payload.files[f"{PKI}/etcd/ca.crt"]
    payload.files[f"{PKI}/etcd/ca.crt"] = mode, b"The new CA.\n" + certificate
    time.sleep(2)  # The times of the file and of the process are compared in seconds.
    return Change(site, payload)


def make_renewal(host):
    return Change(LinkedControlPlane(host), make_change(2, "renew"))


@variant
@pytest.mark.parametrize(
    "make", [make_addition, make_adoption, make_configuration, make_renewal, make_restore, make_rotation]
)
def test_rollback_plan_works_after_a_kill_in_any_step(host, make):
    change = make(host)
    # Every change of a file ends with a rename. Other tests kill an install, which has a journal, at each command.
    faults = []
    for position, command in enumerate(change.steps):
        if installer := change.locate_installer(command):
            result = host.run_with_fault(*installer)
            assert result.returncode == 0, result.output
            renames = [number for number, call in enumerate(result.calls, start=1) if call.startswith("mv ")]
            is_install = len(installer) == 1
            faults += [(position, number) for number in (renames[len(renames) // 2 :][:1] if is_install else renames)]
        else:
            change.run(command)
            faults.append((position, None))
    change.roll_back()
    assert faults
    for position, number in faults:
        for command in change.steps[:position]:
            change.run(command)
        if number:
            host.run_with_fault(*change.locate_installer(change.steps[position]), at=number)
        change.roll_back()


def test_rollback_plan_works_after_a_later_component_has_failed_and_next_lines_name_each_step(host):
    change = make_configuration(host, add_flags("scheduler", "misspelled=1", settings=NEW_SETTINGS))
    install, link, apply_config = change.steps
    assert change.run(install).count("Next, ") == change.run(install).count("install.sh link\n") == 1
    assert "install.sh apply-config\n" in change.run(link)
    change.run(apply_config, 13)
    assert "--request-timeout=5s" in change.site.read_manifest()
    output = change.roll_back()
    assert output.count("Next, ") == output.count("install.sh apply-config\n") == 1


@variant
def test_next_lines_name_the_steps_of_a_change_that_returns_to_the_applied_settings(host):
    site = LinkedControlPlane(host)
    host.expect_exit(0, make_change(2, "configure", NEW_SETTINGS))
    change = Change(site, make_change(3, "configure", SETTINGS), EDIT)
    last_lines = [[line for line in change.run(step).splitlines() if "Next, " in line] for step in change.steps]
    assert [[line.split()[-1] for line in lines] for lines in last_lines] == [["link"], ["apply-config"], []]
    assert "Next, " not in change.run(change.steps[0])


def test_rollback_of_an_adoption_returns_to_the_link_of_the_site(host):
    change = make_adoption(host)
    for command in change.steps:
        change.run(command)
    assert f"{PKI}/site" not in str(change.read_state())
    change.roll_back()


@variant
@pytest.mark.parametrize("has_linked", [True, False])
def test_rollback_plan_of_a_rotation_makes_the_api_server_load_the_previous_ca(host, has_linked):
    change = make_rotation(host)
    install, link = change.steps
    change.run(install)
    if has_linked:
        change.run(link)
    else:
        change.site.add_flag("--profiling=false")
        change.before = change.read_state()
    time.sleep(2)
    change.roll_back()
    assert len(change.site.list_api_server_starts()) == 3


@variant
def test_old_record_of_an_interrupted_edit_reverts_nothing(host):
    change = make_configuration(host, add_flags("scheduler", "misspelled=1"))
    change.run(change.steps[0])
    host.set_stub("while-it-sleeps-1", "kill -KILL $PPID")
    host.run(f"{CLUSTER_STATE_DIR}/bundle", "apply-config")
    record, edited = host.path(f"{CLUSTER_STATE_DIR}/pending-kube-scheduler"), change.read_state()
    os.utime(record, (time.time() - 2 * 86400,) * 2)
    output = host.expect_exit(0, make_change(3, "renew", add_flags("scheduler", "misspelled=1")))
    assert (change.read_state(), record.exists()) == (edited, False)
    change.run(output.partition("put the previous manifest back: ")[2].partition("\n")[0])
    assert change.read_state() == change.before
