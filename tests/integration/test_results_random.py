"""``reconcile``, ``status`` and the closing pages agree with a model of the hosts, through random histories."""

import json
import random
import re

import pytest

from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.host_model import Change, World
from tests.support.parametrization import LONG

DONE = ("installed", "superseded")
HOST_COMMAND = re.compile(r"^(?:\* | *)(infra\d+): .*sudo .*/mnt/usb/prod-([\w-]+)(.*)", re.MULTILINE)


class Site:
    """A workstation, the model of its hosts, and how many receipts of each host have been imported."""

    def __init__(self, path, seed):
        self.path, self.random, self.world = path, random.Random(seed), World()
        self.spec = make_spec_data(3)
        self.spec["pki"]["seal"] = False
        self.host_count, self.imported, self.drive_count = 3, {}, 0
        self.seen = set()
        self.build("build", self.spec)
        for host in self.spec["hosts"]:
            self.world.run(host["name"], "install", self.world.changes[0])

    def build(self, command, spec, subject="", remover=""):
        """Build a change, unless bundlegen refuses it for the time being."""
        write_spec(self.path, spec)
        ticket = f"CHG{len(self.world.changes) + 1}"
        result = run_cli_in_process(self.path, *command.split(), "--ticket", ticket, "--json")
        assert result.returncode in (0, 4), result.stdout
        if result.returncode == 0:
            self.spec = spec
            self.world.changes.append(Change(json.loads(result.stdout)["change"], subject, remover))
        write_spec(self.path, self.spec)

    def build_any(self):
        hosts = self.spec["hosts"]
        host, other = (item["name"] for item in self.random.sample(hosts, 2))
        kind = self.random.choice(["renew", "renew", "configure", "replace", "remove" if len(hosts) > 2 else "add"])
        if kind == "renew":
            self.build(f"renew cluster.yaml {self.random.choice(['', host])} --new", self.spec)
        elif kind == "replace":
            self.build(f"replace cluster.yaml {host} --new", self.spec, host)
        elif kind == "configure":
            flags = {"snapshot-count": str(5000 + len(self.world.changes))}
            self.build("build", self.spec | {"etcd": {**self.spec.get("etcd", {}), "extraArgs": flags}})
        elif kind == "add":
            self.host_count += 1
            new = make_spec_data(self.host_count)["hosts"][-1]
            self.build("build", self.spec | {"hosts": [*hosts, new]}, new["name"])
        else:
            remover = self.random.choice(["", other])
            remaining = [item for item in hosts if item["name"] != host]
            self.build(f"build {remover and '--by'} {remover}", self.spec | {"hosts": remaining}, host, remover)

    def visit_host(self):
        name = f"infra{self.random.randrange(self.host_count)}"
        host, changes = self.world.replay(name), self.world.changes
        ignores = self.random.random() < 0.3
        runnable = [change for change in changes if host.accepts(change, changes, ignores_settings=ignores)]
        action = self.random.choices(["install", "fail", "rollback", "uninstall"], [12, 3, 3, 1])[0]
        if action in ("install", "fail") and runnable:
            self.world.run(name, action, self.random.choice(runnable))
        elif action in ("rollback", "uninstall") and host.installed[1:] and not host.is_gone:
            self.world.run(name, action, host.installed[-1])

    def reconcile(self, receipts, *options):
        self.drive_count += 1
        drive = self.path / f"drive{self.drive_count}"
        drive.mkdir()
        for index, text in enumerate(receipts):
            (drive / f"{index}.json").write_text(text)
        return run_cli_in_process(self.path, "reconcile", "cluster.yaml", drive.name, *options)

    def deliver_and_compare(self):
        """Bring back the receipts of some hosts on two drives, mixed up and partly twice, and check every output."""
        receipts = []
        for name, texts in self.world.receipts.items():
            if name not in self.imported or self.random.random() < 0.7:
                receipts += texts
                self.imported[name] = len(texts)
        if not receipts:
            return
        self.random.shuffle(receipts)
        middle = self.random.randrange(len(receipts))
        report = self.reconcile(receipts[middle:])
        last_drive = receipts[: middle + 2]
        result = self.reconcile(last_drive, "--json")
        if set(last_drive) != set(receipts):
            report = self.reconcile(receipts)

        changes = self.world.changes
        names = (f"infra{number}" for number in range(self.host_count))
        hosts = {name: self.world.replay(name, self.imported.get(name, 0)) for name in names}
        states = {
            change.name: {name: self.world.find_state(change, name, hosts) for name in change.bundles}
            for change in changes
        }
        open_changes = {name for name, by_host in states.items() if not set(by_host.values()) <= set(DONE)}
        self.seen |= {state for by_host in states.values() for state in by_host.values()}
        concerned = {changes[-1].name, *(json.loads(text)["change"] for text in last_drive)}
        compare_json(result, states, concerned, open_changes)
        [cluster] = json.loads(run_cli_in_process(self.path, "status", "prod", "--json").stdout)["clusters"]
        assert {change["change"]: list_states(change["hosts"]) for change in cluster["changes"]} == states

        pages = {change: self.path / f"out/prod-{change.name}.closing.txt" for change in changes}
        texts = [report.stdout] if set(last_drive) != set(receipts) else []
        for change, page in pages.items():
            if set(states[change.name].values()) != {"missing"} or page.exists():
                texts.append(page.read_text())
                assert ("NOT complete" in texts[-1]) == (change.name in open_changes), texts[-1]
                listed = re.findall(r"^\* (infra\d+): (superseded|missing|failed|undone)", texts[-1], re.MULTILINE)
                assert dict(listed) == {
                    key: state for key, state in states[change.name].items() if state != "installed"
                }
        for name, change_name, arguments in HOST_COMMAND.findall("\n".join(texts)):
            self.seen.add("command")
            change = next(change for change in changes if change.name == change_name)
            if "rollback" in arguments:
                assert (hosts[name].installed[-1], hosts[name].is_gone) == (change, False)
            else:
                assert hosts[name].accepts(change, changes), f"{name} would refuse {change_name}"


def list_states(hosts):
    return {host["host"]: host["state"] for host in hosts}


def compare_json(result, states, concerned, open_changes):
    output = json.loads(result.stdout)
    reported = {**output["earlierChanges"], output["change"]: output["hosts"]}
    assert concerned <= reported.keys()
    assert {name: list_states(hosts) for name, hosts in reported.items()} == {name: states[name] for name in reported}
    assert set(output["openChanges"]) == open_changes & reported.keys()
    assert (result.returncode, output["complete"]) == ((6, False) if output["openChanges"] else (0, True))
    assert all(bool(host["nextStep"]) != (host["state"] in DONE) for hosts in reported.values() for host in hosts)


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=() if seed in (0, 1, 2, 9) else LONG) for seed in range(40)])
def test_every_output_agrees_with_the_model(tmp_path, seed):
    site = Site(tmp_path, seed)
    for _ in range(5):
        for _ in range(site.random.randint(1, 2)):
            site.build_any()
        for _ in range(site.random.randint(2, 8)):
            site.visit_host()
        site.deliver_and_compare()
    assert {"installed", "missing", "command"} <= site.seen
