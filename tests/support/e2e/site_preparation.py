"""What has happened at a site by the time a bundle arrives on a host.

Its operators have opened the firewalls as the changes' records say, and no further. A cluster that a member joins has
been in use, so the member gets its data by a snapshot transfer.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Sequence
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
    hosts = {host.address: host for host in session.hosts if host.is_up and host.spec.addresses}
    # A machine that was reinstalled since an earlier change is prepared in the same way again.
    for file in {change_dir / "change.json", *change_dir.parent.glob("*/change.json")}:
        earlier = json.loads(file.read_text())
        if earlier.get("number", 1) <= record.get("number", 1):
            _open_firewalls(earlier, hosts)
    if record.get("operation") in ("add", "replace"):
        _compact_raft_log(session, [member for member in record["membersBefore"] if member["address"] in hosts], hosts)


def has_received_snapshot(host: Host) -> bool:
    """Return whether a host's etcd has logged that it applied a snapshot from the leader."""
    return any('"applied snapshot"' in log.read_text() for log in host.path("/var/log/pods").glob("*/etcd/*.log"))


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


def _compact_raft_log(session: Session, members: Sequence[dict[str, str]], hosts: dict[str, Host]) -> None:
    """Lengthen the Raft log through the first member that has a leader, unless it is already long enough."""
    for member in members:
        host = hosts[member["address"]]
        if not host.path("/etc/kubernetes/manifests/etcd.yaml").exists():
            continue
        status = query_member(session, host, "endpoint", "status").get("Status", {})
        if status.get("leader") and not status.get("errors") and not status.get("isLearner"):
            if status["raftIndex"] < raft_log.SNAPSHOT_COUNT:
                pki = host.shared_path("/etc/kubernetes/pki/etcd")
                module = [sys.executable, "-m", raft_log.__name__]
                session.run(["env", f"--chdir={ROOT}", *module, member["clientURL"], pki])
            return
