"""Seeded random histories: after every step a way forward exists, and following the printed hints reaches it."""

import copy
import json
import random
import re
import shlex
import shutil
from datetime import UTC, datetime, timedelta

import pytest

from bundlegen.store.history_file import load_history_or_inherit
from bundlegen.system.text import format_timestamp
from tests.older import PREVIOUS_RELEASE, OldRelease
from tests.support import records
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.frozen import BUILT_AT, FROZEN_RELEASES, thaw_case
from tests.support.hints import FAILURE_POINTS, full_disk_at, run_printed_shell_command, write_external_ca
from tests.support.parametrization import LONG

VERSIONS = (None, *FROZEN_RELEASES)
"""The release that makes the store. None is the current version."""
MAX_HINTS = 5
RESTORE = ("restore", "--snapshot", f"sha256:{'5c' * 32}")


class RandomUser:
    """A user who runs commands in a directory, and reacts to an error only as its message says."""

    def __init__(self, directory, rng):
        self.directory, self.rng = directory, rng
        self.spec = json.loads((directory / "cluster.yaml").read_text())
        self.applied_spec = copy.deepcopy(self.spec)
        self.specs_by_change = {}
        self.records = {}
        self.log = []

    @property
    def history(self):
        return load_history_or_inherit(self.directory / "pki/prod")

    def run(self, *words):
        write_spec(self.directory, self.spec)
        result = run_cli_in_process(self.directory, *words)
        self.log.append(f"{shlex.join(words)} -> {result.returncode}\n{result.stderr if result.returncode else ''}")
        assert result.returncode in (0, 2, 3, 4, 6, 7), "\n".join(self.log)
        self.track_changes()
        return result

    def track_changes(self):
        """Remember the specification and the record of each change, as version control and a ticket system would."""
        if latest := self.history.latest:
            self.applied_spec = self.specs_by_change.setdefault(latest.name, copy.deepcopy(self.spec))
        for path in self.directory.glob("out/prod/*/change.json"):
            record = json.loads(path.read_text())
            self.records.setdefault(record["change"], record)

    def achieve(self, command, *options):
        """Run a command, and follow the hints until it succeeds. Return its JSON output."""
        options = list(options)
        for _ in range(MAX_HINTS):
            operation = () if command == "build" else (command,)
            is_inherited = self.history.is_inherited
            planned = self.run("plan", "cluster.yaml", *operation, *options, "--json")
            result = self.run(command, "cluster.yaml", *options, "--json")
            if result.returncode == 0:
                output = json.loads(result.stdout)
                assert is_inherited or json.loads(planned.stdout)["outcome"] == output["outcome"], "\n".join(self.log)
                return output
            self.follow_hint(result.stderr, options)
        pytest.fail("the hints lead nowhere:\n" + "\n".join(self.log))

    def follow_hint(self, message, options):
        """Do what ``message`` says. This may edit ``options``."""
        if run_printed_shell_command(self.directory, message):
            return
        if "remove --replace" in message:
            options.remove("--replace")
        elif "bundlegen build cluster.yaml --change create" in message:
            assert self.run("build", "cluster.yaml", "--change", "create").returncode == 0
        elif match := re.search(r"bundlegen reconcile out/prod/(\S+) receipts --pki pki", message):
            self.run_on_hosts(match[1])
        elif match := re.search(r"\(it was built with (.*?)\).*use the original options", message):
            recorded = [] if match[1] == "no options" else shlex.split(match[1])
            options[:] = [word for word in options if not word.startswith(("--seal", "--ticket"))]
            options += [word for word in recorded if word == "--seal"]
        elif match := re.search(r"(out/prod/\S+) already exists.*move it away", message):
            shutil.rmtree(self.directory / match[1])
        elif match := re.search(r"set pki.certificateValidityPeriod to at most (\d+)h", message):
            self.spec["pki"]["certificateValidityPeriod"] = f"{int(match[1]) // 2}h"
        elif re.search(r"revert (the|them)", message) and self.spec != self.applied_spec:
            self.spec = copy.deepcopy(self.applied_spec)
        else:
            pytest.fail("the message has no hint that can be followed:\n" + "\n".join(self.log))

    def run_on_hosts(self, change):
        """Import receipts for the bundles of ``change``, from the record that the hosts got, not the one in out/."""
        record, now = self.records[change], format_timestamp(datetime.now(UTC))
        receipts = self.directory / "receipts"
        shutil.rmtree(receipts, ignore_errors=True)
        receipts.mkdir()
        for index in range(len(record["hosts"])):
            receipt = records.make_receipt_json(record, index, startedAt=now, endedAt=now)
            (receipts / f"{index}.json").write_bytes(receipt)
        result = self.run("reconcile", f"out/prod/{change}", "receipts", "--pki", "pki")
        if "bundlegen build cluster.yaml --change" in result.stderr:
            assert self.run("build", "cluster.yaml", "--change", change).returncode == 0, "\n".join(self.log)
            result = self.run("reconcile", f"out/prod/{change}", "receipts", "--pki", "pki")
        assert result.returncode == 0, "\n".join([*self.log, result.stdout])

    def draw_command(self, number):
        """Return a command, after making any edit to the specification that it needs."""
        kind = self.rng.choice(("build", "configure", "add", "renew", "replace", "restore", "rotate", "external"))
        if self.history.is_inherited:
            return ("build",)
        if kind == "configure":
            self.spec["etcd"] = {"extraArgs": {"heartbeat-interval": str(100 + number)}}
        elif kind == "add":
            self.spec["hosts"].append({"name": f"new{number}", "address": f"10.0.1.{number}"})
        elif kind == "external" and "ca" not in self.spec["pki"] and self.can_start_rotation():
            self.spec["pki"]["ca"] = write_external_ca(self.directory, f"ca{number}")
        commands = {"renew": ("renew",), "replace": ("replace", "infra1"), "restore": RESTORE}
        if kind in ("rotate", "external") and ("ca" not in self.applied_spec["pki"] or not self.can_start_rotation()):
            return ("rotate-ca",)
        return commands.get(kind, ("build",))

    def can_start_rotation(self):
        latest = self.history.latest
        return len(latest.cas) == 1 and latest.operation != "rotate-ca"

    def take_step(self, number):
        step = self.rng.choice(("command", "command", "fail", "fail", "--replace", "withdraw", "delete", "receipts"))
        latest = self.history.latest
        if step == "delete":
            self.log.append("rm -r out")
            shutil.rmtree(self.directory / "out", ignore_errors=True)
        elif step == "command":
            self.achieve(*self.draw_command(number))
        elif step == "fail":
            command, *options = self.draw_command(number)
            with full_disk_at(self.rng.choice(FAILURE_POINTS)):
                self.run(command, "cluster.yaml", *options)
            self.spec = copy.deepcopy(self.applied_spec)
        elif latest is None:
            self.achieve("build")
        elif step == "--replace":
            self.repeat_with_replace(latest, number)
        elif step == "withdraw" and latest.number > 1:
            result = self.run("withdraw", "cluster.yaml", "--change", latest.name)
            assert result.returncode == (4 if self.history.hosts_touched_by(latest) else 0)
            self.spec = copy.deepcopy(self.applied_spec)
        elif step == "receipts" and latest.name in self.records:
            self.run_on_hosts(latest.name)

    def repeat_with_replace(self, latest, number):
        commands = {"renew": ("renew",), "replace": ("replace", "infra1"), "restore": RESTORE}
        command, *options = (commands | {"rotate-ca": ("rotate-ca",)}).get(latest.operation, ("build",))
        option = self.rng.choice(("--seal", f"--ticket=CHG{number}"))
        result = self.run(command, "cluster.yaml", *options, option, "--replace")
        assert self.history.latest.name == latest.name, "\n".join(self.log)
        is_final = latest.time < BUILT_AT + timedelta(days=1) or self.history.hosts_touched_by(latest)
        assert result.returncode == 0 or is_final, "\n".join(self.log)
        if self.history.latest.request.seal != latest.request.seal:
            self.records.pop(latest.name, None)
            self.track_changes()

    def require_way_forward(self, scratch):
        """Check in a copy that the latest change can be written, and that another one can follow it."""
        clone = copy.deepcopy(self)
        clone.directory = shutil.copytree(self.directory, scratch)
        clone.achieve("build")
        assert clone.run("verify", "cluster.yaml", "--pki", "pki").returncode == 0, "\n".join(clone.log)
        clone.spec["etcd"] = {"extraArgs": {"snapshot-count": "5000"}}
        assert clone.achieve("build")["operation"] == "configure"
        shutil.rmtree(scratch)


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=LONG) for seed in range(16)])
def test_following_hints_always_leads_forward(tmp_path, seed):
    rng, version = random.Random(seed), VERSIONS[seed % len(VERSIONS)]
    if version in (None, PREVIOUS_RELEASE):
        (directory := tmp_path / "work/cluster").mkdir(parents=True)
        write_spec(directory, make_spec_data(3))
    else:
        directory = thaw_case(version, "three-hosts", tmp_path / "work")
    user = RandomUser(directory, rng)
    if version is None:
        user.achieve("build")
    elif version == PREVIOUS_RELEASE:
        release = OldRelease(tmp_path / "release")
        for command in ("build", rng.choice(("build", "renew", "rotate-ca"))):
            release.run([command, "cluster.yaml"], directory)
    user.specs_by_change["create"] = copy.deepcopy(user.spec)
    user.track_changes()
    for number in range(1, 9):
        user.take_step(number)
        user.require_way_forward(tmp_path / "scratch/cluster")
