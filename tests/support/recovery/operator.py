"""An operator who carries out steps on the model. Each command has the preconditions of the real one."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace
from pathlib import Path

from bundlegen.layout import parse_change_number
from bundlegen.recovery.result import Step
from bundlegen.recovery.site import CaState
from tests.support.recovery.model import FIRST_HOST_LINE, NOW, Built, Data, Machine, Model


def carry_out(model: Model, step: Step) -> None:
    """Carry out one step, and raise AssertionError if the real command would refuse it or do harm."""
    if step.place == "workstation":
        _on_workstation(model, step)
    elif step.place == "host":
        _on_host(model, step)
    model.replicate()


def _on_workstation(model: Model, step: Step) -> None:
    command = step.command or ""
    if not command:
        if "export its key again" in step.description:
            model.has_passphrase = True
        else:
            assert "certificate renewed" in step.description, "only a person could do this"
            model.ca_state = CaState.REPLACED
    elif edit := re.fullmatch(r"sed -i '(\d+)s/(.*)/(.*)/' cluster.yaml", command):
        name = model.spec_lines[int(edit[1]) - FIRST_HOST_LINE]
        if edit[2] in ("^", "^#"):
            assert (name in model.commented_out) == (edit[2] == "^#")
            model.commented_out ^= {name}
        else:
            assert re.fullmatch(edit[2], model.spec[name])
            model.spec[name] = edit[3]
    elif " mv pki/prod " in command:
        model.history, model.enrolled, model.has_store = [], {}, False
    elif "cp -p pki/prod.outdated" in command:
        assert model.has_passphrase
        model.files[Path("pki/prod/ca/ca.key")] = "key"
    elif "download.sh" in command:
        model.has_downloads = True
    elif command.startswith("bundlegen "):
        _run_bundlegen(model, *(word for word in shlex.split(command)[1:] if word != "SPEC"))
    else:
        assert re.match(r"\(umask 077 && mkdir|chmod 600|test ! -e out/prod ", command), "unknown command"


def _run_bundlegen(model: Model, command: str, *words: str) -> None:
    if command == "report":
        model.files |= {
            Path("out/prod/report", name): "report" for name in ("report.run", "SHA256SUMS", "SHA256SUMS.sig")
        }
    elif command == "enroll":
        model.enrolled |= dict(model.files.pop(Path(word)) for word in words)
    elif command == "reconcile":
        built = model.files[Path(words[1])]
        built.change = replace(built.change, has_receipt=True)
    elif command == "payload":
        assert model.has_downloads
        model.files[Path("out/prod/payload.tar.gz")] = "payload"
    elif command == "withdraw":
        assert model.history[-1].name == words[1]
        assert all(machine.installed is not model.history[-1] for machine in model.machines), "a host has run it"
        model.withdrawn.add(model.history.pop().name)
    elif not model.history:
        _start_store(model, command)
    else:
        _build_change(model, command, words)


def _start_store(model: Model, command: str) -> None:
    is_external = model.choices.ca == "intermediate"
    assert model.has_downloads or model.choices.software == "packages"
    assert model.choices.keys != "host" or model.enrolled.keys() >= set(model.host_names)
    assert not is_external or (model.has_passphrase and model.ca_state is not CaState.ENDING)
    if command == "adopt":
        assert is_external or Path("pki/prod/ca/ca.key") in model.files
        assert model.ca_state is CaState.VALID, "the hosts do not trust this CA"
    else:
        model.ca = model.new_id()
    model.store, model.next_number, model.has_store, model.is_store_outdated = model.store + 1, 1, True, False
    model.ca_state, model.has_passphrase = CaState.VALID, True
    model.build("create" if command == "build" else command, model.host_names, rekeyed=model.host_names)


def _build_change(model: Model, command: str, words: tuple[str, ...]) -> None:
    latest, members = model.history[-1], model.members
    before, hosts = latest.change.members, [word for word in words if word in model.host_names]
    assert not model.is_store_outdated
    keeps_external_ca = (
        command == "rotate-ca" and model.choices.ca == "intermediate" and model.ca_state is CaState.VALID
    )
    assert not keeps_external_ca or len(model.history) == 1, "this is already the active CA"
    assert ("--new" in words) == (command == latest.change.operation or keeps_external_ca)
    assert model.choices.software == "packages" or command in ("renew", "rotate-ca") or "--thin" in words
    if command == "rotate-ca":
        assert members == before
        assert model.has_passphrase or {"--now", "--encrypt-ca-key"} <= set(words)
        assert "--now" in words or model.ca_state is CaState.RENEWED
        assert model.choices.ca != "intermediate" or model.ca_state is not CaState.ENDING
        model.ca, model.ca_state, model.has_passphrase = model.new_id(), CaState.VALID, True
        model.build(
            command, model.host_names, rekeyed=model.host_names, ca_round="now" if "--now" in words else "renewal"
        )
        return
    assert model.has_passphrase
    assert model.ca_state is CaState.VALID
    added = [name for name in members if name not in before]
    needs_enrollment = hosts if command == "replace" else added
    assert model.choices.keys != "host" or model.enrolled.keys() >= set(needs_enrollment)
    if command == "renew":
        assert members == before
        model.build(command, hosts or model.host_names, rekeyed=hosts or model.host_names)
    elif command == "replace":
        assert len(members) > 1
        assert members == {**before, hosts[0]: members[hosts[0]]}
        model.build(command, hosts if members == before else model.host_names, rekeyed=hosts, joining=hosts)
    elif command == "restore":
        snapshot = model.files[Path(words[words.index("--snapshot") + 1])]
        model.build(command, model.members if members == before else model.host_names, snapshot=snapshot)
    elif "--by" in words:
        assert members.items() <= before.items()
        model.build("remove", model.host_names, by=hosts[0])
    else:
        assert added
        assert latest.change.has_receipt, "this reverts a change that may not have run"
        assert before.items() <= members.items()
        model.build("add", model.host_names, rekeyed=added, joining=added)


def _on_host(model: Model, step: Step) -> None:
    if step.description.startswith("Provide a new machine"):
        assert model.find_machine(step.target.address) is None
        model.machines.append(Machine(step.target.address))
        return
    machine = model.find_machine(step.target.address)
    assert machine is not None, "no machine has this address"
    machine.files |= {path.name: model.files[path] for path in step.copy}
    if step.command is None:
        assert "Restore the Kubernetes CAs" in step.description, "only a person could do this"
    elif run := re.search(r"(?:^|&& )(sh|/usr/local/sbin/bundlegen-apply) (\S+)\.run(?: -- (.*))?$", step.command):
        _require_signature(model, machine, step.command, run[1], run[2])
        _run_file(model, machine, run[2], (run[3] or "").split())
    else:
        _run_tool(model, machine, step.command)
    for source, destination in step.fetch:
        model.files[destination] = machine.files[Path(source).name]


def _require_signature(model: Model, machine: Machine, command: str, runner: str, name: str) -> None:
    if model.choices.signatures == "signed":
        assert machine.files["SHA256SUMS"] is machine.files["SHA256SUMS.sig"] is machine.files[f"{name}.run"]
        if runner == "sh":
            assert machine.has_signers
            assert "ssh-keygen -Y verify" in command
        else:
            built = machine.files[f"{name}.run"]
            assert machine.address == {**built.change.members, **model.control_planes}[name]
            assert machine.installed.change.number <= built.change.number, "this looks like a replay"


def _run_tool(model: Model, machine: Machine, command: str) -> None:
    serving = model.list_serving()
    if command.endswith("> /root/allowed_signers"):
        machine.has_signers = True
    elif "ip_forward" in command:
        assert machine.address in model.control_planes.values()
    elif command == "systemctl start kubelet":
        machine.is_started = True
    elif command.startswith("systemctl stop kubelet"):
        _stop(model, machine)
    elif command.endswith("install.sh rollback"):
        assert machine.installed
        assert machine.open_change
        machine.is_starting = not model.is_running(machine)
        machine.open_change, machine.is_started = "", True
    elif "/receipts/" in command:
        machine.files[command.rsplit(" ", 1)[1]] = machine.installed
    elif command.startswith("ls "):
        machine.files |= {"ca.crt": "certificate", "ca.key": "key"}
    elif "get health" in command or command.endswith("alarm disarm"):
        assert machine in serving
    elif "endpoint health --cluster" in command:
        assert len(serving) == len(model.listed)
    elif "bundlegen-maintain" in command:
        assert machine in serving
        assert len(serving) > model.quorum or len(model.listed) < 3 or "--accept-downtime" in command
        machine.data.is_full = False
    elif "bundlegen-health --cluster" in command:
        assert machine in serving
        assert len(serving) == len(model.listed)
    else:
        _run_on_control_plane(model, machine, command)


def _run_on_control_plane(model: Model, machine: Machine, command: str) -> None:
    assert machine.installed
    endpoints = frozenset(machine.installed.change.members.values())
    if command.startswith("test ! -e "):
        machine.is_api_parked = command.startswith("test ! -e /etc/kubernetes/manifests/")
        machine.api_ca = machine.installed.ca
    elif command == "pkill -x kube-apiserver":
        machine.api_ca = machine.installed.ca
    elif "bundlegen-join" in command:
        machine.files[command.rsplit(" ", 1)[1].rstrip(")")] = "join"
    elif re.search(r"kubeadm init (phase control-plane|--config)|^sh join-", command):
        machine.api_endpoints, machine.api_ca = endpoints, machine.installed.ca
    else:
        assert re.search(r"bundlegen-health --wait|upload-config", command), "unknown command"
        assert (machine.api_endpoints, machine.api_ca) == (set(model.listed), model.list_serving()[0].installed.ca)
        assert not machine.is_api_parked


def _stop(model: Model, machine: Machine) -> None:
    """Stop a member. That must not cost the quorum, unless downtime cannot be avoided."""
    # A member that a rollback has only just started is no part of the quorum yet.
    had_quorum = bool(model.list_serving()) and not machine.is_starting
    machine.is_started = machine.is_starting = False
    is_expected = len(model.listed) < 3 or model.history[-1].change.ca_round or not model.can_start_majority()
    assert not had_quorum or model.list_serving() or is_expected, "the quorum was given away"


def _run_file(model: Model, machine: Machine, name: str, words: list[str]) -> None:
    built = machine.files[f"{name}.run"]
    has_payload = machine.has_payload or "payload.tar.gz" in machine.files or model.choices.software == "packages"
    if name == "report":
        machine.files[f"{words[1]}.enroll.json"] = (words[1], model.generate_keys(machine))
    elif words[:1] == ["uninstall"]:
        _stop(model, machine)
        machine.installed, machine.open_change, machine.has_payload, machine.data = None, "", False, None
    elif words[:1] == ["snapshot"]:
        assert has_payload
        assert not model.is_running(machine), "a running etcd leaves out the end of its WAL"
        assert not model.list_serving(), "the cluster could accept writes that the snapshot lacks"
        machine.files[Path(words[2]).name] = (machine.data.index, machine.data.is_full, machine.data.is_diverged)
    else:
        assert has_payload
        assert machine.address == {**built.change.members, **model.control_planes}[name]
        assert built.expiry[name] > NOW
        assert model.choices.keys != "host" or built.keys[name] in machine.keys
        assert machine.open_change in ("", built.name)
        assert machine.installed is None or machine.host == name
        if machine.installed and "history" not in words:
            assert machine.installed.store == built.store
            assert machine.installed.change.number <= built.change.number
        if not machine.installed and machine.uninstalled_change and "history" not in words:
            assert (parse_change_number(machine.uninstalled_change) or 0) <= built.change.number
        if words[:1] == ["stop"]:
            machine.is_started, machine.open_change = False, built.name
        else:
            _install(model, machine, name, built, words)


def _install(model: Model, machine: Machine, name: str, built: Built, words: list[str]) -> None:
    change, is_complete = built.change, True
    if name in model.control_planes:
        assert model.list_serving()[0].installed.ca == built.ca, "etcd rejects the new certificate"
    elif change.operation == "restore" and not (machine.data and machine.data.cluster_id == change.cluster_id):
        _restore(model, machine, built)
    elif name in change.joining and change.operation != "create" and machine.installed is not built:
        _join(model, machine, name, built)
    else:
        assert model.has_member_data(machine)
        if machine in model.list_serving():
            is_complete = _update_serving_member(model, machine, built, words)
        machine.data.is_set_aside = False
    if built.by == name:
        gone = model.listed.keys() - change.members.values()
        assert model.list_serving()
        assert not any(machine.address in gone and model.is_running(machine) for machine in model.machines)
        model.listed = {address: key for address, key in model.listed.items() if address not in gone}
    model.mark_installed(machine, name, built, is_complete=is_complete)


def _update_serving_member(model: Model, machine: Machine, built: Built, words: list[str]) -> bool:
    """Check the preconditions on a member that serves, and return whether the bundle installs all of its files."""
    if built.change.ca_round:
        assert "--accept-downtime" in words
    elif built.change.operation == "configure":
        assert len(model.list_serving()) == len(model.listed), "etcd cannot restart while a member is missing"
    else:
        assert machine.installed.ca == built.ca
        assert machine.settings == built.settings or "configuration" in words
        return False
    return True


def _join(model: Model, machine: Machine, name: str, built: Built) -> None:
    serving = model.list_serving()
    others = {built.change.members[other] for other in built.change.members if other != name} & model.listed.keys()
    assert {other.address for other in serving} >= others, "another member is unhealthy"
    assert not any(other.data.is_full for other in serving), "an alarm is active"
    assert serving[0].installed.ca == built.ca
    assert not model.is_running(machine), "the old member still responds"
    old = model.listed.keys() - others
    assert len(old) <= (built.change.operation == "replace"), "etcd lists unexpected members"
    assert machine.data is None or (machine.installed and built.change.operation == "replace"), "foreign data"
    member_id = model.new_id()
    model.listed = {**{address: model.listed[address] for address in others}, machine.address: member_id}
    machine.data = Data(model.cluster_id, member_id, 0)


def _restore(model: Model, machine: Machine, built: Built) -> None:
    cluster_id = built.change.cluster_id
    assert built.snapshot in machine.files.values()
    assert not any(model.is_running(other) and other.data.cluster_id != cluster_id for other in model.machines)
    assert machine.data is None or machine.installed, "foreign data"
    assert all(other.api_endpoints is None or other.is_api_parked for other in model.machines)
    if model.cluster_id != cluster_id:
        model.cluster_id, model.listed = (
            cluster_id,
            {address: model.new_id() for address in built.change.members.values()},
        )
    index, is_full, _ = built.snapshot
    machine.data = Data(cluster_id, model.listed[machine.address], index, is_full=is_full)
