"""What has happened at a site by the time a bundle arrives on a host.

Its operators have opened the firewalls as the changes' records say, and no further. A cluster that a member joins has
been in use, so the member gets its data by a snapshot transfer.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from bundlegen import __version__
from tests.e2e.rig import network, raft_log
from tests.e2e.rig.firewall import open_ports
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.builds import ROOT
from tests.support.e2e.data_comparison import query_member

# Such as "port 2379 to the members and the control planes", "ports 2379 and 2380 to 10.0.0.9", or "port 6443".
_OPENING = re.compile(r"\bports? (?P<ports>\d+(?: and \d+)?)(?! of|\d)(?: to (?P<sources>.*?)(?=, and port|\.$|\. ))?")


def prepare_for_delivery(session: Session, file: Path) -> None:
    """Prepare the site for the change that a file belongs to, if it is a bundle."""
    if ".run" in file.suffixes and file.with_name("change.json").exists():
        prepare_site(session, file.parent)


def prepare_site(session: Session, change_dir: Path) -> None:
    """Prepare the running hosts for a change."""
    record = json.loads((change_dir / "change.json").read_text())
    hosts = _find_running_hosts(session)
    # A machine that was reinstalled since an earlier change is prepared in the same way again.
    for file in {change_dir / "change.json", *change_dir.parent.glob("*/change.json")}:
        earlier = json.loads(file.read_text())
        if earlier.get("number", 1) <= record.get("number", 1):
            _open_firewalls(earlier, hosts)
    _compact_raft_log(session, record, hosts)


def prepare_for_recovery_step(session: Session, step: Mapping[str, Any], files: Sequence[Path]) -> None:
    """Open only the ports that a step of ``diagnose`` names. Its reader does not see the change's record."""
    hosts = _find_running_hosts(session)
    host, text = hosts[step["address"]], step["description"]
    members = [other for other in hosts.values() if not other.name.startswith("cp")]
    site = {"members": [{"address": member.address} for member in members], "controlPlanes": []}
    if text.startswith("Allow TCP ports"):
        for member in members:
            open_ports(member, (2379, 2380), [host.address])
            open_ports(host, (2379, 2380), [member.address])
    for sentence in re.findall(r"(?:Before that, |Open its ).*?\.(?= |$)", text):
        for opening in _OPENING.finditer(sentence):
            sources = _resolve_sources(opening["sources"], site, list(hosts.values()))
            for target in members if "on every member" in sentence else [host]:
                open_ports(target, opening["ports"].split(" and "), sources)
    for record_file in (file.with_name("change.json") for file in files if file.suffix == ".run"):
        if record_file.exists():
            _compact_raft_log(session, json.loads(record_file.read_text()), hosts)


def has_received_snapshot(host: Host) -> bool:
    """Return whether a host's etcd has logged that it applied a snapshot from the leader."""
    return any('"applied snapshot"' in log.read_text() for log in host.path("/var/log/pods").glob("*/etcd/*.log"))


def lengthen_raft_log(session: Session, host: Host, client_url: str) -> None:
    """Send the host's member so many requests that every member takes a Raft snapshot."""
    pki = host.shared_path("/etc/kubernetes/pki/etcd")
    command = ["env", f"--chdir={ROOT}", sys.executable, "-m", raft_log.__name__, client_url, pki]
    # If a test has just killed the leader, the requests fail until the others have elected a new one.
    if session.run(command, check=False).returncode != 0:
        session.run(command)


def _find_running_hosts(session: Session) -> dict[str, Host]:
    return {host.address: host for host in session.hosts if host.is_up and host.spec.addresses}


def _open_firewalls(record: dict[str, Any], hosts: dict[str, Host]) -> None:
    """Follow a record's steps. A site that an earlier release has set up has etcd's default ports open."""
    if record["versions"]["bundlegen"] != __version__:
        for host in hosts.values():
            open_ports(host, (2379, 2380))
        return
    for step in record["procedure"]["preparation"]:
        if step["kind"] != "prepare-hosts":
            continue
        for opening in _OPENING.finditer(step["note"]):
            sources = _resolve_sources(opening["sources"], record, list(hosts.values()))
            for address in {action["address"] for action in step["actions"]} & hosts.keys():
                open_ports(hosts[address], opening["ports"].split(" and "), sources)


def _resolve_sources(text: str | None, record: dict[str, Any], hosts: Sequence[Host]) -> list[str] | None:
    """Return the addresses that a note means, or None for any. The tests' clients count as a control plane."""
    if text is None:
        return None
    members = [member["address"] for member in record["members"]]
    unlisted = [host.address for host in hosts if host.name.startswith("cp")]
    planes = [plane["address"] for plane in record["controlPlanes"]] or unlisted
    groups = {"the members": members, "the control planes": [*planes, *map(network.get_client_address, members)]}
    return [address for name in re.split(", | and ", text) for address in groups.get(name, [name])]


def _compact_raft_log(session: Session, record: dict[str, Any], hosts: dict[str, Host]) -> None:
    """Before a member joins, lengthen a short Raft log through the first member that has a leader."""
    if record.get("operation") not in ("add", "replace"):
        return
    for member in record["membersBefore"]:
        host = hosts.get(member["address"])
        if host is None or not host.path("/etc/kubernetes/manifests/etcd.yaml").exists():
            continue
        status = query_member(session, host, "endpoint", "status").get("Status", {})
        if status.get("leader") and not status.get("errors") and not status.get("isLearner"):
            if status["raftIndex"] < raft_log.SNAPSHOT_COUNT:
                lengthen_raft_log(session, host, member["clientURL"])
            return
