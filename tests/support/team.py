"""Workstations that share a store, and simulated hosts that judge bundles with the installer's own functions."""

import hashlib
import io
import json
import re
import shlex
import shutil
import subprocess
import tarfile
import time
from datetime import UTC, datetime, timedelta
from itertools import takewhile
from typing import NamedTuple
from unittest import mock

from bundlegen.bundle.install_script import build_control_plane_script, build_install_script
from bundlegen.system.text import format_timestamp
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.records import make_receipt_json
from tests.support.recovery.workstation import describe_blank_machine, format_report
from tests.support.shell.functions import run_with_functions

JUDGE = r"""
HOST_STATE_DIR=$1
while IFS="'" read -r key value _; do CONF[${key%=}]=${value}; done < <(grep '^[A-Z]' "$2")
if [[ ${CONF[KIND]} == control-plane ]]; then check_history
elif has_forked_change; then report_forked_change
else warn_about_withdrawn_change; fi
echo "${CHECK_VERDICT[0]-ok}"
"""


class Workstation:
    """A directory with cluster.yaml, pki/ and out/, on a machine whose clock is ahead by ``clock_offset``."""

    def __init__(self, path, host_count=1):
        self.path, self.host_count, self.clock_offset = path, host_count, timedelta()
        self.store, self.output = path / "pki/prod", path / "out/prod"
        path.mkdir(parents=True, exist_ok=True)

    def clone(self, path):
        shutil.copytree(self.path, path)
        return Workstation(path, self.host_count)

    def edit(self, pki=(), **fields):
        data = make_spec_data(self.host_count, **fields)
        data["pki"].update(pki)
        write_spec(self.path, data)

    def run(self, command, expect=0):
        """Run bundlegen and return all that it prints."""
        result = self.attempt(command)
        assert result.returncode == expect, result.stdout + result.stderr
        return result.stderr + result.stdout

    def attempt(self, command):
        words = shlex.split(command)
        if words[0] in ("withdraw", "rotate-ca", "adopt") and "cluster.yaml" not in words:
            words.insert(1, "cluster.yaml")
        with mock.patch("time.time", return_value=time.time() + self.clock_offset.total_seconds()):
            return run_cli_in_process(self.path, *words)

    def diagnose(self, hosts):
        """Return the diagnosis of healthy hosts."""
        (self.path / "reports").mkdir(exist_ok=True)
        for host in hosts:
            (self.path / f"reports/{host.name}.report.txt").write_text(format_report(host.describe()))
        return json.loads(self.attempt("diagnose cluster.yaml reports --json").stdout)

    def rebuild_store(self, hosts):
        """Run the workstation's steps of a diagnosis that replaces the store."""
        diagnosis = self.diagnose(hosts)
        assert (diagnosis["outcome"], diagnosis["findings"][0]["kind"]) == ("recoverable", "store"), diagnosis
        # The steps after the first visit to a host need what that visit brings back.
        for step in takewhile(lambda step: step["place"] == "workstation", diagnosis["steps"]):
            if step["command"].startswith("bundlegen "):
                self.run(step["command"].removeprefix("bundlegen "))
            elif "bundlegen unlock-codes " not in step["command"]:  # The simulated hosts ask for no code.
                subprocess.run(["sh", "-c", step["command"]], cwd=self.path, check=True)

    def read_record(self, change):
        return json.loads((self.output / change / "change.json").read_text())

    def read_history(self):
        return [json.loads(line) for line in (self.store / "changes.jsonl").read_text().splitlines()]

    def take_store(self, source):
        shutil.rmtree(self.store)
        shutil.copytree(source, self.store)

    def merge_store(self, source, *, keeps_lines=True):
        """Keep the files of both sides. In a conflict, keep this side's version, or else the lines of both sides."""
        for path in sorted(source.rglob("*")):
            own = self.store / path.relative_to(source)
            if path.is_dir():
                own.mkdir(mode=0o700, exist_ok=True)
            elif not own.exists():
                shutil.copy(path, own)
            elif path.suffix == ".jsonl" and keeps_lines:
                ours, theirs = own.read_text().splitlines(keepends=True), path.read_text().splitlines(keepends=True)
                for line in ours:
                    if line in theirs:
                        theirs.remove(line)
                own.write_text("".join(ours + theirs))

    def find_commands(self, message, start):
        """Return the commands at the end of the line that contains ``start``."""
        return re.search(rf"{start}.*? run: (.*)", message)[1]

    def follow(self, message, start, copy=""):
        """Run the commands at the end of the line that contains ``start``. COPY stands for the store ``copy``."""
        commands = self.find_commands(message, start)
        if not commands.startswith("bundlegen "):
            subprocess.run(["sh", "-c", commands.replace("COPY", str(copy))], cwd=self.path, check=True)
            return
        for command in commands.split(" && "):
            result = self.attempt(command.removeprefix("bundlegen "))
            assert result.returncode in (0, 6), result.stderr


class Installation(NamedTuple):
    """The record of a change, and the two files of its bundle that a host compares."""

    record: dict
    conf: bytes
    manifest: bytes


class Host:
    """A host that keeps its installed bundles and writes a chain of receipts."""

    token = ""

    def __init__(self, path, name="infra0"):
        self.path, self.name = path / name, name
        self.installations, self.receipts, self.clock_offset = [], [], timedelta()
        (self.path / "bundle").mkdir(parents=True)

    @property
    def record(self):
        return self.installations[-1].record

    def judge(self, change):
        """Return the installer's verdict on the lineage of this host's bundle in the directory ``change``."""
        (self.path / "bundle/bundle.conf").write_bytes(self.installations[-1].conf)
        (self.path / "bundle/MANIFEST").write_bytes(self.installations[-1].manifest)
        (self.path / "offered.conf").write_bytes(self._load(change).conf)
        installer = build_control_plane_script() if self.name.startswith("cp") else build_install_script()
        return run_with_functions(installer, JUDGE, self.path, self.path / "offered.conf")[0]

    def describe(self):
        """Return the facts in the report of a healthy member."""
        record = self.record
        members = {
            item["name"]: {"id": f"{number:x}", "address": item["address"]}
            for number, item in enumerate(record["members"], start=1)
        }
        own = members[self.name]
        installed = {"host": self.name, "address": own["address"], "change": record["change"], "token": self.token}
        installed |= {"changeId": record["changeId"], "caFingerprint": record["cas"][0]["sha256Fingerprint"]}
        conf = dict(re.findall(r"(?m)^(\w+)='(.*)'$", self.installations[-1].conf.decode()))
        installed |= {"initialCluster": conf["INITIAL_CLUSTER"], "initialState": conf.get("INITIAL_STATE", "")}
        return describe_blank_machine(self.name, own["address"]) | {
            "installed": installed,
            "hasPayload": True,
            "isKubeletActive": True,
            "data": {"memberId": own["id"], "clusterId": "c1", "term": 2, "index": 9},
            "etcd": {"isRunning": True, "hasLeader": True, "members": list(members.values())},
        }

    def install(self, change):
        self.installations.append(self._load(change))
        self.write_receipt(self.record)

    def roll_back(self):
        record = self.installations.pop().record
        self.write_receipt(record, verb="rollback", outcome="rolled-back", undone=[record["change"]])

    def write_receipt(self, record, **fields):
        now = format_timestamp(datetime.now(UTC) + self.clock_offset)
        chain = [receipt for receipt in self.receipts if b'"refused"' not in receipt]
        previous = hashlib.sha256(chain[-1]).hexdigest() if chain else None
        fields = {"startedAt": now, "endedAt": now, "changeId": record.get("changeId", ""), **fields}
        index = [host["name"] for host in record["hosts"]].index(self.name)
        self.receipts.append(make_receipt_json(record, index, previousReceiptDigest=previous, **fields))

    def copy_receipts(self, directory):
        (directory / "receipts").mkdir(exist_ok=True)
        for number, receipt in enumerate(self.receipts):
            (directory / f"receipts/{self.name}-{number:03}.json").write_bytes(receipt)

    def _load(self, change):
        content = (change / f"{self.name}.run").read_bytes()
        with tarfile.open(fileobj=io.BytesIO(content[content.index(b"\x1f\x8b") :])) as archive:
            files = {
                item.name.removeprefix("./"): archive.extractfile(item).read() for item in archive if item.isfile()
            }
        return Installation(json.loads((change / "change.json").read_text()), files["bundle.conf"], files["MANIFEST"])
