"""Random work on two workstations that share a store, while hosts run some of the bundles.

The expectations come from the raw files and from what the test has done, not from the code that detects forks.
"""

import json
import random
import re
import shutil

import pytest

from tests.support.team import Host, Workstation

FORK = re.compile(r"has forked|is out of date")
CONTRADICTION = re.compile(rf"{FORK.pattern}|which was withdrawn")


def list_active_changes(station):
    active = {}
    for entry in station.read_history():
        if entry["entry"] == "change":
            active[entry["number"]] = entry
        elif entry["entry"] == "withdrawn":
            active.pop(entry["number"], None)
    return [active[number] for number in sorted(active)]


class Team:
    """The state of one run.

    Attributes:
        ancestors: The IDs of each change and of those that it was built on, by its ID.
        backups: The store as it was right after each build, by the ID of the change.
        shown: The installed changes of which each workstation's present store has seen receipts.
    """

    def __init__(self, root, seed):
        self.root, self.random = root, random.Random(seed)
        self.ancestors, self.backups = {}, {}
        first = Workstation(root / "a/site", host_count=2)
        first.edit()
        first.run("build")
        self.note_build(first)
        self.stations = [first, first.clone(root / "b/site")]
        self.shown = {station: set() for station in self.stations}
        self.merged = set()
        self.hosts = [Host(root, name) for name in ("infra0", "infra1")]
        for host in self.hosts:
            host.install(first.output / "create")

    def step(self):
        station, other = self.random.sample(self.stations, 2)
        weights = {"build": 6, "amend": 2, "withdraw": 2, "copy": 1, "merge": 2, "restore": 1, "reconcile": 2}
        [action] = self.random.choices(list(weights), list(weights.values()))
        print(station.path.parent.name, action)
        latest = self.check_out_spec(station)
        if action == "build":
            self.build(station, self.random.choice(["renew --new", "rotate-ca --now --new", "build"]))
        elif action == "amend" and latest["number"] > 1:
            command = {"configure": "build", "rotate-ca": "rotate-ca --now"}.get(latest["operation"], "renew")
            self.build(station, f"{command} --amend {latest['name']}")
        elif action == "withdraw" and latest["number"] > 1:
            assert self.attempt(station, f"withdraw --change {latest['name']}").returncode in (0, 4)
        elif action == "reconcile":
            self.reconcile(station)
        elif action in ("copy", "restore"):
            station.take_store(other.store if action == "copy" else self.random.choice([*self.backups.values()]))
            self.shown[station] = set()
            self.merged |= {station} if other in self.merged else set()
        elif action == "merge":
            station.merge_store(other.store)
            self.shown[station] = set()
            self.merged.add(station)
        assert self.attempt(station, "status").returncode in (0, 6)

    def amend_installed_change(self, station):
        """Amend a change that a host has run, before its receipt arrives. Random steps rarely get that far."""
        station.run("renew")
        self.offer(self.random.choice(self.hosts), station, self.note_build(station))
        station.run("renew --amend 2-renew")
        self.note_build(station)
        self.reconcile(station)
        self.build(station, "renew --new")

    def check_out_spec(self, station):
        latest = list_active_changes(station)[-1]
        station.edit(etcd={"extraArgs": latest["spec"]["etcd"]["extraArgs"]})
        return latest

    def read_keys(self, station):
        return {path.read_bytes() for path in station.store.parent.rglob("*.key")}

    def attempt(self, station, command):
        keys = self.read_keys(station)
        result = station.attempt(command)
        assert keys <= self.read_keys(station)
        if FORK.search(result.stdout + result.stderr) and station not in self.merged:
            assert self.ancestors.keys() - {entry.get("id") for entry in station.read_history()}, "a false alarm"
        return result

    def follow(self, station, *arguments):
        keys = self.read_keys(station)
        print("way out:", arguments[1])
        station.follow(*arguments)
        assert keys <= self.read_keys(station)

    def has_contrary_evidence(self, station):
        numbers = {entry["id"]: entry["number"] for entry in station.read_history() if entry["entry"] == "change"}
        active = [entry["id"] for entry in list_active_changes(station)]
        written = {json.loads(path.read_text())["changeId"] for path in station.output.glob("*/change.json")}
        is_one_chain = len(set(numbers.values())) == len(numbers) and self.ancestors[active[-1]] == set(active)
        return not (is_one_chain and written <= numbers.keys() and self.shown[station] <= set(active))

    def build(self, station, command):
        if command.startswith("build"):
            station.edit(etcd={"extraArgs": {"snapshot-count": str(self.random.randrange(10_000, 100_000))}})
        is_contradicted = self.has_contrary_evidence(station)
        result = self.attempt(station, command)
        assert result.returncode in ((4,) if is_contradicted else (0, 4)), result.stderr
        if result.returncode == 0:
            change = self.note_build(station)
            for host in self.random.sample(self.hosts, self.random.randrange(3)):
                self.offer(host, station, change)
        elif CONTRADICTION.search(result.stderr):
            self.resolve(station)
        else:
            assert "--amend: receipts show" in result.stderr

    def note_build(self, station):
        changes = list_active_changes(station)
        change_id = changes[-1]["id"]
        self.ancestors[change_id] = {change["id"] for change in changes}
        self.backups[change_id] = shutil.copytree(station.store, self.root / "backups" / change_id, dirs_exist_ok=True)
        return changes[-1]

    def offer(self, host, station, change):
        verdict = host.judge(station.output / change["name"])
        assert (verdict == "ok") == (host.record["changeId"] in self.ancestors[change["id"]])
        if verdict != "failed":
            host.install(station.output / change["name"])
        return verdict

    def reconcile(self, station):
        for host in self.hosts:
            host.copy_receipts(station.path)
        active = {change["id"] for change in list_active_changes(station)}
        self.shown[station] = {host.record["changeId"] for host in self.hosts}
        result = self.attempt(station, "reconcile receipts")
        assert result.returncode in (0, 4, 6), result.stderr
        if not self.shown[station] <= active:
            assert result.returncode != 0
            assert CONTRADICTION.search(result.stderr), result.stderr

    def resolve(self, station):
        """Take one of the printed ways out at random, until nothing contradicts the store."""
        for _ in range(40):
            self.reconcile(station)
            message = json.loads(station.attempt("status --json").stdout)["clusters"][0]["contradiction"]
            if message is None:
                assert not self.has_contrary_evidence(station)
                return
            hosts = [host for host in self.hosts if host.name in message.partition(" ran ")[0]]
            wants_to_keep = self.random.random() < 0.5
            if "If no host has run one" in message:
                self.follow(station, message, "If no host has run one")
            elif "To keep" in message and wants_to_keep:
                self.follow(station, message, "To keep")
            elif "COPY" in message and (wants_to_keep or "To discard" not in message):
                self.follow(
                    station, message, "With that copy", self.backups[(hosts or self.hosts)[0].record["changeId"]]
                )
            else:
                for host in hosts:
                    host.roll_back()
                    host.copy_receipts(station.path)
                self.follow(station, message, "To discard")
        pytest.fail(f"the ways out do not end: {message}")


@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.long("two seeds run daily")) for seed in range(2, 16))]
)
def test_no_change_or_key_is_lost_unseen_and_every_way_out_works(seed, tmp_path):
    team = Team(tmp_path, seed)
    if seed % 2 == 0:
        team.amend_installed_change(team.stations[0])
    for _ in range(24):
        team.step()
    station = team.stations[0]
    team.resolve(station)
    team.check_out_spec(station)
    station.run("renew --new")
    change = team.note_build(station)
    assert [team.offer(host, station, change) for host in team.hosts] == ["ok", "ok"]
    for host in team.hosts:
        host.copy_receipts(station.path)
    station.run("reconcile receipts")
