"""Execution of steps on the model. Each command has the preconditions of the real one.

A command that the real one would refuse, or in which it would fail, raises StepError. Harm fails an assertion.
"""

from __future__ import annotations

import re
import shlex
from dataclasses import replace
from pathlib import Path

from bundlegen.layout import APPLY_COMMAND, parse_change_number
from bundlegen.recovery.inputs.site import CaState
from bundlegen.steps import OperatorStep
from bundlegen.store.entries import Request
from tests.support.recovery.model import Built, Data, Entry, Machine, Model, Snapshot
from tests.support.recovery.observations import FIRST_HOST_LINE, MOUNT_POINTS, OTHER_DATA_DIR, PEER_KEY

INSTALLED_COPY = "bash /var/lib/bundlegen/prod/bundle/install.sh "
MAX_BACK_OFF_SECONDS = 300  # kubelet's longest delay before it restarts a container.


class StepError(Exception):
    """A step was refused before it changed anything."""


class HiddenFaultError(StepError):
    """A step has failed because of a fault that no report could show."""


def require(condition: object, reason: str) -> None:
    if not condition:
        raise StepError(reason)


def fail(machine: Machine, verb: str, change: str = "") -> None:
    code = {"snapshot": "unreadable-data", "install": "etcd-crashed"}.get(verb, "unknown")
    machine.failed_runs.append(
        {"verb": verb, "change": change, "exit_code": 13, "code": code, "has_remedy": verb == "snapshot"}
    )
    raise HiddenFaultError(verb)


def carry_out(model: Model, step: OperatorStep) -> None:
    """Carry out one step."""
    try:
        if step.place == "workstation":
            _on_workstation(model, step)
        elif step.place == "host":
            _on_host(model, step)
    finally:
        model.replicate()


def _on_workstation(model: Model, step: OperatorStep) -> None:
    command = step.command or ""
    if not command:
        if "export its key again" in step.description:
            model.has_passphrase = True
        elif "undo the edits of" in step.description:
            model.settings = next((m.rollback_target.settings for m in model.machines if m.rollback_target), 0)
        elif "undo the edits" in step.description:
            model.settings = model.history[-1].settings
        elif edit := re.match(r"(Leave|Put) (\S+) .* under hosts", step.description):
            assert (edit[2] in model.commented_out) == (edit[1] == "Put")
            model.commented_out ^= {edit[2]}
        elif edit := re.match(r"Set the address of (\S+) to (\S+) in ", step.description):
            model.spec[edit[1]] = edit[2]
        else:
            assert "certificate renewed" in step.description, "only a person could do this"
            model.ca_state = CaState.REPLACED
    elif edit := re.fullmatch(r"sed -i '(\d+)s/(.*)/(.*)/' cluster.yaml", command):
        name = list(model.spec)[int(edit[1]) - FIRST_HOST_LINE]
        if edit[2] in ("^", "^#"):
            assert (name in model.commented_out) == (edit[2] == "^#")
            model.commented_out ^= {name}
        else:
            assert re.fullmatch(edit[2], model.spec[name])
            model.spec[name] = edit[3]
    elif " mv pki/prod " in command:
        model.history, model.enrolled, model.has_store = [], {}, False
        model.workstation.start_new_store()
    elif superseded := re.search(r"echo (\S+) > pki/prod/supersedes", command):
        model.workstation.start_new_store(parse_change_number(superseded[1]))
    elif "cp -p pki/prod.outdated" in command:
        assert model.has_passphrase
        model.files[Path("pki/prod/ca/ca.key")] = "key"
    elif command.endswith("/verify-and-run"):
        model.files[Path(command.split()[-1])] = "runner"
    elif " unlock-codes " in command:
        (built,) = (built for built in model.history if f"--change {built.name} " in command)
        hosts = [host for host in built.change.hosts if re.search(rf"\b{host}\b", step.description)]
        model.carried_codes |= set(map(built.get_code, hosts))
    elif "download.sh" in command:
        model.has_downloads = True
    elif command.startswith("bundlegen "):
        _run_bundlegen(model, *(word for word in shlex.split(command)[1:] if word != "SPEC"))
    else:
        assert re.match(r"\(umask 077 && mkdir|chmod 600|mkdir -p out/prod ", command), "unknown command"


def _run_bundlegen(model: Model, command: str, *words: str) -> None:
    if command == "report":
        names = ("report.run", "SHA256SUMS", "SHA256SUMS.sig")
        model.files |= {Path("out/prod/report", name): "report" for name in names}
    elif command == "enroll":
        for word in words:
            model.enroll(*model.files.pop(Path(word)))
    elif command == "reconcile":
        for host, built in (model.files[Path(word)] for word in words):
            if built in model.history:
                model.workstation.import_receipt(host, built.change.number)
    elif command == "payload":
        assert model.has_downloads
        assert words[1] in [built.name for built in model.history]
        model.files[Path("out/prod/payload.tar.gz")] = "payload"
    elif command == "withdraw":
        assert model.history[-1].name == words[1]
        model.withdraw_latest_change()
    elif command != "backup":
        _build_change(model, command, words)


def _build_change(model: Model, command: str, words: tuple[str, ...]) -> None:
    """Check what the real planner does not know of: the CA, the downloads and the snapshot."""
    is_external, is_now = model.choices.ca == "intermediate", "--now" in words
    assert model.choices.software == "packages" or command in ("renew", "rotate-ca") or "--thin" in words
    renews_ca = command == "rotate-ca" and not is_now and model.ca_state is CaState.RENEWED
    if not model.history:
        _start_store(model, command)
    elif command == "rotate-ca":
        assert not is_external or model.ca_state is not CaState.VALID or "--new" in words, "this is the active CA"
        assert model.has_passphrase or {"--now", "--encrypt-ca-key"} <= set(words)
        assert is_now or renews_ca
        assert not is_external or model.ca_state is not CaState.ENDING
        model.ca, model.ca_state, model.has_passphrase = model.new_id(), CaState.VALID, True
    else:
        assert model.has_passphrase
        assert model.ca_state is CaState.VALID
    snapshot = model.files[Path(words[words.index("--snapshot") + 1])] if command == "restore" else None
    require(snapshot is None or snapshot.is_intact, "the snapshot is damaged")
    hosts = tuple(word for word in words if word in model.host_names)
    request = Request(
        operation="" if command == "build" else command,
        hosts=() if "--by" in words else hosts,
        by=hosts[0] if "--by" in words else "",
        now=is_now,
        new="--new" in words,
        snapshot=model.new_id().zfill(64) if snapshot else "",
    )
    model.build(request, renews_ca=renews_ca, snapshot=snapshot)


def _start_store(model: Model, command: str) -> None:
    is_external = model.choices.ca == "intermediate"
    assert model.has_downloads or model.choices.software == "packages"
    assert not is_external or (model.has_passphrase and model.ca_state is not CaState.ENDING)
    if command == "adopt":
        assert is_external or Path("pki/prod/ca/ca.key") in model.files
        has_installation = any(machine.installed for machine in model.machines)
        require(model.ca_state is CaState.VALID or not has_installation, "the hosts do not trust this CA")
    else:
        model.ca = model.new_id()
    model.store = f"{model.store}, rebuilt"
    model.has_store, model.is_store_outdated, model.withdrawn = True, False, set()
    model.ca_state, model.has_passphrase = CaState.VALID, True


def _on_host(model: Model, step: OperatorStep) -> None:
    machine = model.find_machine(step.target.address)
    if step.description.startswith("Provide a new machine"):
        if machine is None:
            model.machines.append(Machine(step.target.address))
        return
    require(machine, "no machine has this address")
    machine.files |= {path.name: model.files[path] for path in step.copy}
    if step.command is None:
        _do_by_hand(model, machine, step.description)
    elif step.skip_test and not machine.is_rejoining:
        assert step.skip_test.endswith("/rejoin")
    elif run := re.fullmatch(r"\$\(command -v \S+ \|\| echo sh (\S+)\) report\.run -- (.*)", step.command):
        assert {run[1], "SHA256SUMS", "SHA256SUMS.sig"} <= machine.files.keys()
        _run_file(model, machine, "report", run[2].split())
    elif run := re.search(r"(?:^|&& )(sh|/usr/local/sbin/bundlegen-apply) (\S+)\.run(?: -- (.*))?$", step.command):
        _require_signature(model, machine, step.command, run[1], run[2])
        if step.command.endswith((" link", " link --accept-downtime")):
            require(run[2] == "report" or machine.files[f"{run[2]}.run"] is machine.installed, "another bundle")
            _link(model, machine)
        else:
            _run_file(model, machine, run[2], (run[3] or "").split())
    elif step.command.startswith((INSTALLED_COPY, APPLY_COMMAND)):
        assert model.choices.signatures == "signed" or step.command.startswith(INSTALLED_COPY)
        require(machine.installed, "nothing is installed")
        words = step.command.removeprefix(INSTALLED_COPY).removeprefix(APPLY_COMMAND).split()
        require(not machine.has_old_installer or "--expect-data" not in words, "unknown option")
        _rescue(model, machine, words)
    else:
        _run_tool(model, machine, step.command)
    for source, destination in step.fetch:
        model.files[destination] = machine.files[Path(source).name]


def _do_by_hand(model: Model, machine: Machine, description: str) -> None:
    if "lsattr" in description:
        machine.obstacle = "" if machine.obstacle == "known" else machine.obstacle
    elif description.startswith(("Allow TCP ports", "Repair the network")):
        machine.is_cut_off = False
    elif description.startswith("First restart etcd"):
        machine.is_stalled = False
    elif description.startswith("Switch off etcd authentication"):
        model.has_authentication = False
    elif description.startswith("Put this member's own data back"):
        assert not model.is_running(machine), "etcd could start on a part of its files"
        if "beneath a mount" in description:
            require(machine.hidden_data, "it is not mounted")
            machine.data, machine.hidden_data = machine.hidden_data, None
        elif machine.other_data is None or machine.other_data.is_copy:
            model.lost.add(machine.host)
        else:
            machine.data, machine.other_data = machine.other_data, machine.data
    elif description.startswith("Mount a new disk"):
        machine.data, machine.unmounted = None if machine.unmounted == "data" else machine.data, ""
    elif owner := re.search(r"move the data disk of this machine back to (\w+)", description):
        other = next((other for other in model.machines if other.host == owner[1] and model.is_blocked(other)), None)
        if other and machine.data and other.record == (machine.data.cluster_id, machine.data.member_id):
            machine.data, other.data = other.data, machine.data
    else:
        assert re.search("Kubernetes CAs|encryption configuration", description), "only a person could do this"


def _require_signature(model: Model, machine: Machine, command: str, runner: str, name: str) -> None:
    if model.choices.signatures == "signed":
        require(f"{name}.run" in machine.files, "the machine is not the one that received the file")
        assert machine.files["SHA256SUMS"] is machine.files["SHA256SUMS.sig"] is machine.files[f"{name}.run"]
        if runner == "sh":
            require(machine.has_signers, "the signers are missing")
            assert "ssh-keygen -Y verify" in command
            return
        require(machine.installed or machine.has_enrolled_verifier, "bundlegen-apply is missing")
        if name != "report":
            built = machine.files[f"{name}.run"]
            require(machine.address == {**built.change.members, **model.control_planes}[name], "wrong host")
            require(not machine.installed or machine.installed.change.number <= built.change.number, "a replay")


def _run_tool(model: Model, machine: Machine, command: str) -> None:
    serving = model.list_serving()
    if command.endswith("> /root/allowed_signers"):
        machine.has_signers = True
    elif "ip_forward" in command:
        assert machine.address in model.control_planes.values()
    elif re.fullmatch(r"(systemctl daemon-reload;(.*;)? )?systemctl (restart|enable --now) kubelet", command):
        machine.is_started = True
    elif f"mv {PEER_KEY} " in command:
        assert machine.has_foreign_key or "grep" in command, "an intact key was moved aside"
        require(not (machine.has_old_installer and "grep" in command), "its health check has another output")
        require(machine.has_foreign_key, "the key is not modified")
        machine.is_damaged, machine.has_foreign_key = True, False
    elif command.startswith("mount "):
        require(command == f"mount {MOUNT_POINTS.get(machine.unmounted)}", "it is mounted already")
        machine.unmounted = ""
    elif command.endswith(".tar receipts"):
        machine.files[Path(command.split()[-2]).name] = machine.host, machine.installed
    elif command.startswith("ls "):
        machine.files |= {"ca.crt": "certificate", "ca.key": "key"}
    elif "/lost+found/" in command:
        assert not machine.is_started, "etcd could start on a part of its files"
        machine.data.damage = machine.data.absence = ""
    elif command.startswith("umount "):
        require(machine.hidden_data, "it is not mounted")
        require(not model.is_running(machine), "it is busy")
        machine.data, machine.hidden_data = machine.hidden_data, None
    elif command.startswith("install -m 600 /var/backups/"):
        *_, source, destination = command.split()
        require(source in machine.snapshots, "no such file")
        machine.files[Path(destination).name] = machine.snapshots[source]
    elif "get health" in command or command.endswith(("alarm disarm", "auth enable")):
        _wait_for(model, machine, machine in serving)
        model.has_authentication |= command.endswith("auth enable")
    elif "endpoint health --cluster" in command or "bundlegen-health --cluster" in command:
        _wait_for(model, machine, machine in serving and len(serving) == len(model.listed))
    elif "bundlegen-maintain" in command:
        require(machine in serving, "the member does not serve")
        require(len(serving) > model.quorum or len(model.listed) < 3 or "--accept-downtime" in command, "no quorum")
        machine.data.is_full = False
    else:
        _run_on_control_plane(model, machine, command)


def _wait_for(model: Model, machine: Machine, condition: bool) -> None:
    """Fail unless the condition holds. A member that was stopped could not show what else is wrong with it."""
    if not condition and any(map(has_hidden_fault, model.machines)):
        raise HiddenFaultError(f"{machine.address} waits in vain")
    require(condition, "the wait timed out")


def has_hidden_fault(machine: Machine) -> bool:
    return bool(machine.obstacle or machine.is_cut_off or (machine.data and machine.data.damage))


def _run_on_control_plane(model: Model, machine: Machine, command: str) -> None:
    if re.match(r"(kubeadm|pkill|systemctl) .*(&&|;) /usr/local/sbin/bundlegen-health ", command):
        for part in re.split(r" && |; ", command):
            _run_on_control_plane(model, machine, part)
        return
    if command.startswith("systemctl is-active "):
        return
    if command.startswith("test ! -e "):
        machine.is_api_parked = command.startswith("test ! -e /etc/kubernetes/manifests/") and bool(machine.installed)
        machine.api_ca = machine.installed.ca if machine.installed else ""
        is_stuck = machine.api_endpoints and machine.api_endpoints.isdisjoint(model.listed)
        assert machine.is_api_parked or not is_stuck, "kubelet cannot replace an API server that has never worked"
        return
    require(machine.installed, "nothing is installed")
    endpoints = frozenset(machine.installed.change.members.values())
    if "bundlegen-join" in command:
        machine.files[command.rsplit("/", 1)[1].rstrip(")")] = "join"
    elif re.search(r"kubeadm init --config|^sh /root/join-", command):
        machine.api_endpoints, machine.api_ca = endpoints, machine.installed.ca
    else:
        wait = re.search(r"bundlegen-health --wait (\d+)", command)
        assert wait, "unknown command"
        assert int(wait[1]) > MAX_BACK_OFF_SECONDS, "the wait may end before kubelet starts the API server"
        _wait_for_api_server(model, machine)


def _link(model: Model, machine: Machine) -> None:
    require(machine.installed, "nothing is installed")
    machine.api_endpoints, machine.api_ca = frozenset(machine.installed.change.members.values()), machine.installed.ca
    if not machine.is_api_parked:
        _wait_for_api_server(model, machine)


def _wait_for_api_server(model: Model, machine: Machine) -> None:
    serving = model.list_serving()
    require(serving and not machine.is_api_parked, "the API server is down")
    require((machine.api_endpoints, machine.api_ca) == (set(model.listed), serving[0].installed.ca), "no etcd")


def _check_expected_data(model: Model, machine: Machine, words: list[str]) -> None:
    """Compare ``--expect-data``. If the data is gone from its directory, there is nothing to protect."""
    if "--expect-data" not in words:
        return
    expected, data = words[words.index("--expect-data") + 1].split(":"), machine.data
    data = machine.other_data if OTHER_DATA_DIR in words else data
    if data is None or data.damage == "no-wal" or data.absence or machine.unmounted == "data":
        require(words[0] != "snapshot" or expected == ["none"], "the data is gone")
        return
    actual = [data.cluster_id, data.member_id, *map(str, data.position)]
    require(expected == actual[: len(expected)], "the data has changed since the report")
    may_serve = len(expected) == 2 and words[0] != "uninstall"
    require(may_serve or machine not in model.list_serving(), "the member is serving")


def _rescue(model: Model, machine: Machine, words: list[str]) -> None:
    """Run a command that needs no bundle."""
    _check_expected_data(model, machine, words)
    serving = model.list_serving()
    if words[0] == "rollback":
        require(machine.open_change, "there is nothing to roll back")
        machine.open_change, machine.is_started = "", True
        if earlier := machine.rollback_target:
            machine.installed, machine.settings, machine.rollback_target = earlier, earlier.settings, None
    elif words[:2] == ["stop", "--local"]:
        can_be_spared = machine not in serving or len(serving) > model.quorum
        require(can_be_spared or "--accept-downtime" in words, "the others cannot spare it")
        is_expected = len(model.listed) < 3 or model.lost or len({m.installed.ca for m in serving} | {model.ca}) > 1
        assert can_be_spared or is_expected or model.has_expired(machine), "the quorum was given away"
        machine.is_started = False
    elif words[:2] == ["uninstall", "--local"]:
        assert machine not in serving, "a serving member was uninstalled"
        model.moved_aside |= {machine.address} if machine.data else set()
        machine.installed, machine.open_change, machine.has_payload = None, "", False
        machine.codes.clear()
        machine.data, machine.record, machine.failed_runs = None, None, []
        machine.is_started = machine.is_rejoining = machine.has_foreign_key = machine.has_enrolled_verifier = False
    elif words[0] == "snapshot":
        _save_data(model, machine, words)
    else:
        assert words[0] == "rejoin"
        _rejoin(model, machine, words)


def _save_data(model: Model, machine: Machine, words: list[str]) -> None:
    require(machine.has_payload or "payload.tar.gz" in machine.files or model.choices.software == "packages", "image")
    is_elsewhere = OTHER_DATA_DIR in words
    require(is_elsewhere or (machine.data and machine.unmounted != "data"), "there is no data")
    data = replace(machine.other_data if is_elsewhere else machine.data)
    if is_elsewhere:
        if data.damage:
            fail(machine, "snapshot-elsewhere")
    elif "--onto" in words:
        base = machine.files[Path(words[words.index("--onto") + 1]).name].data
        if data.damage != "database" or base.cluster_id != data.cluster_id:
            fail(machine, "snapshot-onto")
        if base.position >= data.position:
            data = replace(base)
        data.damage, data.is_diverged = base.damage, base.is_diverged
    elif "--without-wal" in words:
        if data.damage == "database":
            fail(machine, "snapshot-without-wal")
        data.log, data.damage = data.log[:-1], data.damage if data.damage == "unknown" else ""
    elif data.damage:
        fail(machine, "snapshot")
    elif model.is_running(machine):
        # A running etcd leaves out the end of its WAL.
        data.log = data.log[: data.commit]
    machine.files[Path(words[words.index("--output") + 1]).name] = Snapshot(data, model.now)


def _rejoin(model: Model, machine: Machine, words: list[str]) -> None:
    require(machine.installed and not machine.is_damaged and not machine.unmounted, "the installation is incomplete")
    require(not model.has_authentication, "authentication is enabled")
    peers = [other for other in model.list_serving() if other is not machine]
    others = model.listed.keys() - {machine.address}
    _wait_for(model, machine, len(peers) >= model.quorum and not machine.is_cut_off)
    is_ahead = machine.data and machine.data.cluster_id == model.cluster_id
    is_ahead = is_ahead and machine.data.commit > len(peers[0].data.log)
    require(not is_ahead or "--accept-loss" in words, "this member has newer data")
    can_join = len(peers) == len(others)
    require(can_join or machine not in model.list_serving(), "it could not join again")
    require(not any(peer.data.is_full for peer in peers), "an alarm is active")
    model.listed.pop(machine.address, None)
    machine.is_started, machine.is_rejoining = False, True
    if can_join:
        model.moved_aside |= {machine.address} if machine.data else set()
        machine.data = None
        if machine.obstacle:
            fail(machine, "rejoin")
        _admit(model, machine)
        machine.is_started, machine.is_rejoining, machine.failed_runs = True, False, []


def _admit(model: Model, machine: Machine) -> None:
    """Add a machine to the cluster as a new member."""
    model.listed[machine.address] = model.new_id()
    model.give_data(machine, Data(model.cluster_id, model.listed[machine.address]))


def _run_file(model: Model, machine: Machine, name: str, words: list[str]) -> None:
    require(f"{name}.run" in machine.files, "the machine is not the one that received the file")
    built = machine.files[f"{name}.run"]
    if name == "report":
        if words[0] == "--host":
            machine.has_enrolled_verifier = not machine.installed
            machine.files[f"{words[1]}.enroll.json"] = (words[1], model.generate_keys(machine))
        elif words[0] == "health":
            require(machine.has_foreign_key, "the key is not modified")
        else:
            _rescue(model, machine, words)
        return
    has_payload = machine.has_payload or "payload.tar.gz" in machine.files or model.choices.software == "packages"
    require(has_payload, "the payload is missing")
    require(machine.address == {**built.change.members, **model.control_planes}[name], "wrong host")
    require(built.expiry[name] > model.now, "the bundle has expired")
    require(model.choices.keys != "host" or built.keys[name] in machine.keys, "the keys are missing")
    require(machine.open_change in ("", built.name), "another run was interrupted")
    require(machine.installed is None or machine.host == name, "another host is installed")
    require(not machine.unmounted, "a disk is not mounted")
    if machine.installed and "history" not in words:
        require(machine.installed.name in {*model.withdrawn, *(other.name for other in model.history)}, "another store")
        require(machine.installed.change.number <= built.change.number, "an earlier change")
    if not machine.installed and machine.uninstalled_change and "history" not in words:
        require((parse_change_number(machine.uninstalled_change) or 0) <= built.change.number, "an earlier change")
    _check_expected_data(model, machine, words)
    if words[:1] == ["stop"]:
        assert machine not in model.list_serving(), "a serving cluster was stopped"
        machine.is_started, machine.open_change = False, built.name
    else:
        _install(model, machine, name, built, words)


def _install(model: Model, machine: Machine, name: str, built: Built, words: list[str]) -> None:
    change, is_complete, serving = built.change, True, model.list_serving()
    require(built.get_code(name) in {None, *machine.codes, *model.carried_codes}, "nobody has the unlock code")
    require(not machine.has_foreign_key, "found files from another installation")
    if built.settings == model.bad_settings and name not in model.control_planes:
        fail(machine, "install", built.name)
    if name in model.control_planes:
        require(serving and serving[0].installed.ca == built.ca, "etcd rejects the new certificate")
    elif change.operation == "restore" and not (machine.data and machine.data.cluster_id == change.cluster_id):
        _restore(model, machine, built)
    elif name in change.joining and change.operation != "create" and machine.installed is not built:
        _join(model, machine, name, built)
    else:
        if not model.has_member_data(machine) or model.is_blocked(machine):
            # Without a member list or the guard's record, no report can show that.
            machine.failed_runs.append({"verb": "install", "change": built.name, "exit_code": 11, "code": "data-dir"})
            raise (StepError if machine.record else HiddenFaultError)("this is not the member's data")
        if machine.data.damage or machine.obstacle:
            machine.is_started = True
            fail(machine, "install", built.name)
        if machine in serving:
            is_complete = _update_serving_member(model, machine, built, words)
        machine.data.is_set_aside, machine.record = False, (machine.data.cluster_id, machine.data.member_id)
    if built.by == name and machine.installed is not built:
        gone = model.listed.keys() - change.members.values()
        require(serving and not model.has_authentication, "no member can be removed")
        require(not any(m.address in gone and model.is_running(m) for m in model.machines), "it still responds")
        model.listed = {address: key for address, key in model.listed.items() if address not in gone}
    model.mark_installed(machine, name, built, is_complete=is_complete)


def _update_serving_member(model: Model, machine: Machine, built: Built, words: list[str]) -> bool:
    """Check the preconditions on a member that serves, and return whether the bundle installs all of its files."""
    if built.change.ca_round == "2":
        require("--control-planes-ready" in words, "the confirmation is missing")
    elif built.change.ca_round == "renewal":
        require(len(model.list_serving()) == len(model.listed) or "--accept-downtime" in words, "a member is missing")
    elif built.change.ca_round:
        require("--accept-downtime" in words, "the confirmation is missing")
    elif built.change.operation in ("configure", "restore", "create"):
        require(len(model.list_serving()) == len(model.listed), "etcd cannot restart while a member is missing")
    else:
        require(machine.installed.ca == built.ca, "another CA")
        if machine.settings != built.settings and "configuration" not in words:
            run = {"verb": "install", "change": built.name, "exit_code": 11, "code": "configuration"}
            machine.failed_runs.append(run)
            # Once the store has been replaced, nothing shows that a change of the earlier one was missed.
            has_evidence = "history" not in words or any(
                other.installed and other.installed.change.operation == "configure" for other in model.machines
            )
            raise (StepError if has_evidence else HiddenFaultError)("a change was missed")
        return False
    return True


def _join(model: Model, machine: Machine, name: str, built: Built) -> None:
    serving = model.list_serving()
    others = {built.change.members[other] for other in built.change.members if other != name} & model.listed.keys()
    _wait_for(model, machine, {other.address for other in serving} >= others and not machine.is_cut_off)
    require(not any(other.data.is_full for other in serving), "an alarm is active")
    require(not model.has_authentication, "authentication is enabled")
    require(serving[0].installed.ca == built.ca, "another CA")
    old = model.listed.keys() - others
    require(not any(m.address in old and model.is_running(m) for m in model.machines), "the old member responds")
    require(len(old) <= (built.change.operation == "replace"), "etcd lists unexpected members")
    require(machine.data is None or (machine.installed and built.change.operation == "replace"), "foreign data")
    member_id = next((model.listed[address] for address in old), None)
    has_moved = machine.address not in old and machine.data and machine.data.member_id == member_id
    has_moved = has_moved and machine.data.damage != "no-wal"
    if has_moved and has_hidden_fault(machine):
        fail(machine, "install", built.name)
    model.listed = {address: model.listed[address] for address in others}
    if has_moved:
        model.listed[machine.address] = member_id
        return
    if machine.obstacle:
        model.moved_aside |= {machine.address} if machine.data else set()
        machine.data = None
        fail(machine, "install", built.name)
    _admit(model, machine)


def _restore(model: Model, machine: Machine, built: Built) -> None:
    cluster_id, source = built.change.cluster_id, built.snapshot.data
    require(built.snapshot in machine.files.values(), "the snapshot is missing")
    running = [other for other in model.machines if model.is_running(other) and other.data.cluster_id != cluster_id]
    require(not running, "an old member is running")
    require(machine.data is None or machine.installed, "foreign data")
    assert all(other.api_endpoints is None or other.is_api_parked for other in model.machines)
    if source.damage or machine.obstacle:
        machine.open_change, machine.is_started = "", True
        fail(machine, "install", built.name)
    if model.cluster_id != cluster_id:
        model.cluster_id = cluster_id
        model.listed = {address: model.new_id() for address in built.change.members.values()}
    data = Data(cluster_id, model.listed[machine.address], (Entry(1),), restored=source.writes, written_at=model.now)
    model.give_data(machine, replace(data, is_full=source.is_full))
