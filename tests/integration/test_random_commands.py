"""Seeded random sequences of commands: ``plan`` predicts each outcome, and every hinted command works as printed."""

from __future__ import annotations

import copy
import json
import random
import re
import shlex
import shutil
from pathlib import Path

import pytest

from bundlegen.commands.definitions import COMMAND_DEFINITIONS
from bundlegen.store.history_file import load_history
from tests.support.parametrization import LONG
from tests.support.records import serialize_receipt
from tests.support.site_choices import list_pairwise_sites
from tests.support.sites import OUTPUT, PKI, Site

SITES = list_pairwise_sites()
STEPS = 16
HINTED_COMMANDS = re.compile(rf"bundlegen (?:{'|'.join(COMMAND_DEFINITIONS)}) [^\n;,)`]+")
"""One command, or several that ``&&`` joins."""
PLACEHOLDERS = {"HOST": "infra0", "FILE": f"sha256:{'5c' * 32}"}
BUILDS = (
    ("build",),
    ("renew",),
    ("renew", "infra0"),
    ("replace", "infra0"),
    ("rotate-ca",),
    ("rotate-ca", "--now"),
    ("restore", "--snapshot", f"sha256:{'5c' * 32}"),
    ("restore", "--snapshot", f"sha256:{'6d' * 32}"),
)


class RandomUser:
    """A user who types random commands, and tries each command that a message suggests in a copy of the site."""

    def __init__(self, site: Site, rng: random.Random) -> None:
        self.site, self.rng = site, rng
        self.specs = {"create": copy.deepcopy(site.spec)}
        self.command = ("build",)
        self.tried_hints: set[str] = set()

    @property
    def history(self):
        return load_history(self.site.directory / PKI / "prod")

    def take_step(self, number: int) -> None:
        site, latest = self.site, self.history.latest
        step = self.rng.choice(("command", "command", "repeat", "repeat", "edit", "revert", "accident", "receipts"))
        if step == "command":
            self.command = self.rng.choice(BUILDS)
            self.build(*self.command)
        elif step == "repeat":
            selection = ["--change", latest.name] if self.command == ("build",) else ["--new"]
            options = self.rng.choice(([], selection, ["--replace"], ["--replace", "--ticket", f"T{number}"]))
            self.build(*self.command, *options)
        elif step == "edit":
            site.spec["etcd"] = {"extraArgs": {"heartbeat-interval": str(100 + number)}}
            self.build(*self.rng.choice((("build",), ("build",), ("renew",))))
        elif step == "revert" and len(self.history.changes) > 1:
            site.spec = copy.deepcopy(self.specs[self.history.changes[-2].name])
            self.build("build")
        elif step == "accident" and latest.number > 1 and self.rng.random() < 0.7:
            self.type(site.complete("withdraw"))
        elif step == "accident":
            shutil.rmtree(site.directory / OUTPUT / "prod" / latest.name, ignore_errors=True)
        elif step == "receipts" and (site.directory / OUTPUT / "prod" / latest.name).exists():
            site.install(latest.name)
        site.spec = copy.deepcopy(self.specs.setdefault(self.history.latest.name, site.spec))

    def build(self, command: str, *words: str) -> None:
        """Preview a command and run it. Both must agree on the change and its outcome."""
        operation = () if command == "build" else (command,)
        planned = self.site.type(*self.site.complete("plan", *operation, *words), "--json")
        changes_before = self.history.changes
        built = self.type(self.site.complete(command, *words))
        if built.returncode != 0:
            assert self.history.changes == changes_before
            assert built.returncode == planned.returncode
            return
        plan = json.loads(planned.stdout)
        if (plan["change"], plan["outcome"]) != ("create", "new"):
            assert f"Outcome: {plan['outcome']} ({plan['outcomeReason']})" in built.stdout
        assert f"{OUTPUT}/prod/{plan['change']}/" in built.stdout
        assert len(self.history.changes) == len(changes_before) + (plan["outcome"] == "new")
        if plan["outcome"] == "reproduce" and "--replace" not in words:
            assert self.history.changes == changes_before

    def type(self, arguments: list[str]):
        result = self.site.type(*arguments)
        print(shlex.join(arguments), "->", result.returncode, result.stderr)
        assert result.returncode in (0, 2, 3, 4)
        for hint in HINTED_COMMANDS.findall(result.stderr):
            if hint not in self.tried_hints:
                self.tried_hints.add(hint)
                self.follow_hint(hint, arguments, result)
        return result

    def follow_hint(self, hint: str, arguments: list[str], original) -> None:
        """Run a hint in a copy. It must succeed, must not be printed again, and must overcome an error."""
        site = self.site.copy(self.site.directory.parent.parent / "copy/site")
        is_rollback = "roll back each host" in original.stderr
        for command in hint.split(" && "):
            words = [PLACEHOLDERS.get(word, word) for word in shlex.split(command)[1:]]
            if words[0] == "reconcile":
                self.write_receipts(site, Path(words[1]).name, is_rollback=is_rollback)
            result = site.type(*words)
            # After a rollback, reconcile imports the receipts, and reports that the hosts have not run the change.
            # Without reports, diagnose asks for them.
            expected = 6 if is_rollback or words[0] == "diagnose" else 0
            assert result.returncode == expected, f"{command}: {result.stderr}"
            assert hint not in result.stdout + result.stderr
        if words[0] == "enroll":
            site.enroll()
        if original.returncode != 0 and words[0] in ("reconcile", "withdraw", "enroll"):
            assert site.type(*arguments).stderr != original.stderr
        shutil.rmtree(site.directory.parent)

    def write_receipts(self, site: Site, change: str, *, is_rollback: bool) -> None:
        """Act as the hosts, after writing the change directory again if it was deleted."""
        if not (site.directory / OUTPUT / "prod" / change).exists():
            ready = site.complete("build", "--change", change)
            assert site.type(*(word for word in ready if word != "--thin")).returncode == 0
        site.write_receipts(change)
        for path in (site.directory / "receipts").iterdir() if is_rollback else ():
            receipt = json.loads(path.read_text()) | {"verb": "rollback", "outcome": "rolled-back"}
            kept = {key: value for key, value in receipt.items() if key not in ("nextKeys", "receiptDigest")}
            path.write_bytes(serialize_receipt(kept))


@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=LONG) for seed in range(2, 3 * len(SITES)))])
def test_plan_predicts_every_outcome_and_every_hint_works(tmp_path: Path, seed: int) -> None:
    site = Site(tmp_path / "work/site", SITES[seed % len(SITES)])
    site.create()
    user = RandomUser(site, random.Random(seed))
    for number in range(STEPS):
        user.take_step(number)
