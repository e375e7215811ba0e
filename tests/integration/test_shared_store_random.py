"""Random work on two workstations that share a store and whose clocks differ, while hosts run some of the bundles.

The expectations come from the raw files and from what the test has done, not from the code that detects forks.
"""

import json
import random
import re
import shutil
from datetime import timedelta

import pytest

from tests.support.team import Host, Workstation

FORK = re.compile(r"has forked|is out of date")
CONTRADICTION = re.compile(rf"{FORK.pattern}|which was withdrawn")
LACKING = re.compile(r"(\d+)-\S+ has receipts, but none shows that (\w+)")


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
        numbers: The number of each change, by its ID.
        reached: The highest number that a host had when a store was rebuilt, by the ID of its first change.
        origins: The ID of the first change of the store that built each change, by its ID.
        shown: The installed changes of which each workstation's present store has seen receipts.
    """

    def __init__(self, root, seed):
        self.root, self.random = root, random.Random(seed)
        self.ancestors, self.backups, self.numbers, self.reached, self.origins = {}, {}, {}, {}, {}
        first = Workstation(root / "a/site", host_count=2)
        first.edit()
        first.run("build")
        self.note_build(first)
        self.stations = [first, first.clone(root / "b/site")]
        self.shown = {station: set() for station in self.stations}
        self.merged = set()
        self.hosts = [Host(root, name) for name in ("infra0", "infra1")]
        for station, days in zip(self.stations, self.random.sample((0, 4, 9), 2), strict=True):
            station.clock_offset = timedelta(days=days)
        for host in self.hosts:
            host.clock_offset = timedelta(days=10)
            host.install(first.output / "create")

    def step(self):
        station, other = self.random.sample(self.stations, 2)
        weights = {"build": 6, "amend": 2, "withdraw": 2, "copy": 1, "merge": 2, "restore": 1, "reconcile": 2}
        weights |= {"merge one side": 2, "unpack": 1, "lose": 1}
        [action] = self.random.choices(list(weights), list(weights.values()))
        print(station.path.parent.name, action)
        latest = self.check_out_spec(station)
        # The first two changes of a rebuilt store belong together.
        is_later_change = latest["number"] > self.reached.get(self.find_origin(station), -1) + 2
        if action == "build":
            self.build(station, self.random.choice(["renew --new", "rotate-ca --now --new", "build"]))
        elif action == "amend" and is_later_change:
            command = {"configure": "build", "rotate-ca": "rotate-ca --now"}.get(latest["operation"], "renew")
            self.build(station, f"{command} --amend {latest['name']}")
        elif action == "withdraw" and is_later_change:
            assert self.attempt(station, f"withdraw --change {latest['name']}").returncode in (0, 4)
        elif action == "reconcile":
            self.reconcile(station)
        elif action in ("copy", "restore"):
            station.take_store(other.store if action == "copy" else self.random.choice([*self.backups.values()]))
            self.shown[station] = set()
            self.merged |= {station} if other in self.merged else set()
        elif action == "lose":
            station.store.rename(station.store.with_name(f"set-aside.{self.random.random()}"))
            self.rebuild(station)
        elif self.find_origin(station) == self.find_origin(other) and action.startswith(("merge", "unpack")):
            if action == "unpack":
                shutil.copytree(self.backups[self.find_origin(station)], station.store, dirs_exist_ok=True)
            else:
                station.merge_store(other.store, keeps_lines=action == "merge")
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

    def rebuild(self, station):
        """Rebuild the store from the hosts, of which any number run its bundles."""
        print("rebuild")
        # The name of an outdated store has the time.
        station.clock_offset += timedelta(minutes=1)
        keys = self.read_keys(station)
        station.rebuild_store(self.hosts)
        assert keys <= self.read_keys(station)
        self.reached[self.find_origin(station)] = max(self.numbers[host.record["changeId"]] for host in self.hosts)
        self.shown[station] = set()
        change = self.note_build(station)
        for host in self.random.sample(self.hosts, self.random.randrange(3)):
            assert self.offer(host, station, change) == "ok"

    def find_origin(self, station):
        return next(entry["id"] for entry in station.read_history() if entry["entry"] == "change")

    def is_superseded(self, change_id, origin):
        return self.origins[change_id] != origin and self.numbers[change_id] <= self.reached.get(origin, 0)

    def list_unexplained(self, station, change_ids, known_ids):
        origin = self.find_origin(station)
        return [other for other in change_ids if other not in known_ids and not self.is_superseded(other, origin)]

    def check_out_spec(self, station):
        latest = list_active_changes(station)[-1]
        station.edit(etcd={"extraArgs": latest["spec"]["etcd"]["extraArgs"]})
        return latest

    def read_keys(self, station):
        return {path.read_bytes() for path in station.store.parent.rglob("*.key")}

    def attempt(self, station, command):
        keys = self.read_keys(station)
        result = station.attempt(command)
        if "is not valid before" in result.stderr and result.returncode:
            # The CA is from the workstation whose clock is ahead.
            station.clock_offset = max(other.clock_offset for other in self.stations)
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
        copies = (path.read_text().splitlines() for path in station.store.glob("history-copies/*"))
        recorded = {json.loads(lines[0]).get("id") for lines in copies} - {None}
        if any(entry["entry"] == "receipt" for entry in station.read_history()):
            # Once a host has run a change of a rebuilt store, the directories of other stores may count for nothing.
            origin = self.find_origin(station)
            written = {other for other in written if origin not in self.reached or self.origins[other] == origin}
        has_unknown = self.list_unexplained(station, written | recorded, numbers)
        return bool(not is_one_chain or has_unknown or self.list_unexplained(station, self.shown[station], active))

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
        elif lacking := LACKING.search(result.stderr):
            number, host = int(lacking[1]), lacking[2]
            receipts = [entry for entry in station.read_history() if entry["entry"] == "receipt"]
            verbs = [receipt["verb"] for receipt in receipts if (receipt["number"], receipt["host"]) == (number, host)]
            assert verbs[-1:] != ["install"], "a false alarm"
        else:
            assert "receipts show that" in result.stderr

    def note_build(self, station):
        changes = list_active_changes(station)
        for position, change in enumerate(changes, start=1):
            if (change_id := change["id"]) not in self.ancestors:
                self.ancestors[change_id] = {earlier["id"] for earlier in changes[:position]}
                self.numbers[change_id], self.origins[change_id] = change["number"], self.find_origin(station)
                self.backups[change_id] = shutil.copytree(station.store, self.root / "backups" / change_id)
        return changes[-1]

    def offer(self, host, station, change):
        verdict = host.judge(station.output / change["name"])
        is_explained = not self.list_unexplained(station, [host.record["changeId"]], self.ancestors[change["id"]])
        assert (verdict == "ok") == is_explained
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
        if self.list_unexplained(station, self.shown[station], active):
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
            if "To restore the lost lines" in message:
                self.follow(station, message, "To restore the lost lines")
            elif "If no host has run" in message and "To keep" not in message:
                self.follow(station, message, "If no host has run")
            elif "If that copy is lost" in message and self.random.random() < 0.3:
                self.rebuild(station)
            elif "To keep" in message and wants_to_keep:
                self.follow(station, message, "To keep")
            elif "COPY" in message and (wants_to_keep or "To discard" not in message or not hosts):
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
    assert team.attempt(station, "renew --new").returncode == 0
    change = team.note_build(station)
    assert [team.offer(host, station, change) for host in team.hosts] == ["ok", "ok"]
    for host in team.hosts:
        host.copy_receipts(station.path)
    station.run("reconcile receipts")
