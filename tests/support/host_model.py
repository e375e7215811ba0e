"""A model of hosts that run bundles, and of what has become of each change. It shares no code with bundlegen."""

import hashlib
import json
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta


@dataclass(eq=False)
class Change:
    """A change. ``subject`` is the host that it adds, replaces or removes, and ``remover`` the host of ``--by``."""

    record: dict
    subject: str = ""
    remover: str = ""

    def __post_init__(self):
        self.name, self.number, self.kind = (self.record[key] for key in ("change", "number", "operation"))
        self.bundles = {host["name"]: host for host in self.record["hosts"]}

    def sets_up(self, host):
        return self.kind == "create" or (self.kind in ("add", "replace") and host == self.subject)

    def removes(self, host):
        return self.kind == "remove" and host == self.subject

    def brings_settings(self, host):
        return self.kind == "configure" or self.sets_up(host)

    def is_mandatory(self, host):
        return self.sets_up(host) or self.kind == "replace" or host == self.remover


@dataclass
class Host:
    """A host, as a series of runs has left it. ``outcomes`` has the state of each change that it has run."""

    name: str
    installed: list = field(default_factory=list)
    outcomes: dict = field(default_factory=dict)
    is_gone: bool = False

    def apply(self, action, change):
        if action == "install":
            self.outcomes[change] = "installed"
            self.is_gone = change.removes(self.name)
            self.installed = [change] if change.sets_up(self.name) else [*self.installed, change]
        elif action == "fail":
            self.outcomes.setdefault(change, "failed")
        elif action == "rollback":
            self.outcomes[self.installed.pop()] = "undone"
        else:
            self.is_gone = True

    def accepts(self, change, changes, *, ignores_settings=False):
        """Return whether the bundle of ``change`` would run. The machine is lost once its replacement is built."""
        newest = self.installed[-1].number if self.installed else 0
        own = [other for other in changes if self.name in other.bundles and other.number > newest]
        is_lost = any(
            other.subject == self.name and (other.kind == "replace" or other.remover) and other.number > change.number
            for other in changes
        )
        if is_lost or change not in own:
            return False
        if change.sets_up(self.name):
            return True
        skipped = [other for other in own if other.number < change.number]
        if self.is_gone or any(other.is_mandatory(self.name) for other in skipped):
            return False
        needs_settings = not (ignores_settings or change.brings_settings(self.name) or change.removes(self.name))
        return not (needs_settings and any(other.kind == "configure" for other in skipped))


class World:
    """The changes, the runs of their bundles, and the receipts of those runs."""

    def __init__(self):
        self.changes, self.runs, self.receipts = [], {}, {}
        self._time = datetime.now(UTC)

    def replay(self, name, count=None):
        """Return a host after its first ``count`` runs, or after all of them."""
        host = Host(name)
        for action, change in self.runs.get(name, [])[:count]:
            host.apply(action, change)
        return host

    def run(self, name, action, change):
        """Let a host do something, and keep the receipt that the installer would write."""
        host, receipts = self.replay(name), self.receipts.setdefault(name, [])
        everything = [item.name for item in reversed(host.installed)]
        verb, outcome, exit_code, undone = {
            "install": ("install", "removed", 0, everything)
            if change.removes(name)
            else ("install", "installed", 0, []),
            "fail": ("install", "rolled-back", 13, []),
            "rollback": ("rollback", "rolled-back", 0, everything[:1]),
            "uninstall": ("uninstall", "uninstalled", 0, everything),
        }[action]
        self._time += timedelta(minutes=1)
        time, bundle = f"{self._time:%Y-%m-%dT%H:%M:%SZ}", change.bundles[name]
        is_first = not receipts or (change.sets_up(name) and action == "install")
        fields = {
            "format": 1, "cluster": change.record["cluster"], "change": change.name, "host": name,
            "changeId": change.record["changeId"], "address": bundle["address"], "verb": verb, "outcome": outcome,
            "payloadDigest": bundle["payloadDigest"], "startedAt": time, "endedAt": time, "exitCode": exit_code,
            "error": "", "machineId": "", "undone": undone, "changed": [],
            "previousReceiptDigest": None if is_first else hashlib.sha256(receipts[-1].encode()).hexdigest(),
        }  # fmt: skip
        body = json.dumps(fields, indent=2).removesuffix("\n}") + ",\n"
        receipts.append(f'{body}  "receiptDigest": "{hashlib.sha256(body.encode()).hexdigest()}"\n}}\n')
        self.runs.setdefault(name, []).append((action, change))

    def find_state(self, change, name, hosts):
        """Return what has become of a change on a host, given the hosts by name."""
        outcome = hosts[name].outcomes.get(change, "missing")
        if outcome == "installed":
            return outcome
        later = [other for other in self.changes if other.number > change.number]

        def is_removed(host):
            removals = (other for other in later if other.removes(host))
            return any(hosts[other.remover or host].outcomes.get(other) == "installed" for other in removals)

        if name == change.remover:
            # A new machine knows nothing of the member that its predecessor was to remove.
            replacements = (other.number for other in later if other.sets_up(name))
            limit = min(replacements, default=float("inf"))
            candidates = [other for other in later if other.number < limit]
        else:
            candidates = [other for other in later if change.kind != "configure" or other.brings_settings(name)]
        is_done = any(hosts[name].outcomes.get(other) == "installed" for other in candidates)
        return "superseded" if is_done or is_removed(name) else outcome
