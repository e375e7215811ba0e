"""What report.run and the workstation would find out about the model."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from bundlegen import __version__
from bundlegen.recovery.inputs.report import Report
from bundlegen.recovery.inputs.site import BundleFacts, CaState, ChangeDetails, EnrollmentFile, Site, SourceText
from tests.support.recovery.model import START, Built, Data, Machine, Model

FIRST_HOST_LINE = 10
MOUNT_POINTS = {"data": "/var/lib/etcd", "certificates": "/etc/kubernetes/pki"}
PEER_KEY = "/etc/kubernetes/pki/etcd/peer.key"
OTHER_DATA_DIR = "/mnt/old/member"
_ERRORS = {
    "wal": "walpb: crc mismatch",
    "database": "freepages: failed to get all reachable pages",
    "unknown": "failed to unmarshal mvccpb.KeyValue",
}


def write_report(model: Model, machine: Machine, requested_at: datetime) -> Report:
    """Return a machine's report, and let report.run enroll the machine."""
    model.now += timedelta(seconds=10)
    installed = machine.installed
    addresses = {address: name for name, address in {**model.spec, **model.control_planes}.items()}
    host = addresses.get(machine.address, machine.host)
    if model.choices.keys == "host" and host:
        model.files[Path(f"reports/{machine.address}/{host}.enroll.json")] = (host, model.generate_keys(machine))
    lacks_files = machine.is_damaged or machine.is_rejoining or machine.unmounted == "certificates"
    edits = [PEER_KEY] if machine.has_foreign_key else []
    files = describe_check("files", "repairable", paths=edits, edited_paths=edits)
    facts = {
        "format": 1,
        "bundlegen_version": __version__,
        "file": f"{machine.address}-{model.now:%d-%H%M%S}.report.txt",
        "cluster": "prod",
        "host": host,
        "created_at": model.now + machine.clock_error,
        "requested_at": requested_at,
        "machine": {"addresses": [machine.address]},
        "interrupted_change": machine.open_change,
        "uninstalled_change": "" if installed else machine.uninstalled_change,
        "is_rejoining": machine.is_rejoining,
        "key_ids": machine.keys,
        "has_payload": bool(installed) and machine.has_payload,
        "is_kubelet_active": machine.is_started and not model.is_blocked(machine),
        "missing_mounts": [MOUNT_POINTS[machine.unmounted]] if machine.unmounted else [],
        "failed_runs": machine.failed_runs,
        "checks": [files] if lacks_files else [],
        "snapshots": [
            {
                "path": path,
                "taken_at": _count_seconds(machine, snapshot.taken_at),
                "is_intact": snapshot.is_intact,
                "revision": _count_revisions(snapshot.data, len(snapshot.data.log)),
            }
            for path, snapshot in machine.snapshots.items()
        ],
    }
    if installed:
        facts["installed"] = {
            "host": machine.host,
            "address": {**installed.change.members, **model.control_planes}[machine.host],
            "change": installed.name,
            "has_same_installer": not machine.has_old_installer,
            "ca_fingerprint": installed.ca,
            "ca_not_after": int((START + timedelta(days=3000 if model.ca_state is CaState.VALID else 1)).timestamp()),
            "not_after": int(installed.expiry[machine.host].timestamp()),
            "has_ca_key": machine.host == "db1" and model.choices.ca == "generated" and model.choices.keys != "host",
            "has_verifier": model.choices.signatures == "signed",
        }
    if machine.api_endpoints is not None:
        facts["api_server"] = {"is_parked": machine.is_api_parked, "etcd_addresses": machine.api_endpoints}
        if installed and machine.api_ca != installed.ca and not machine.is_api_parked:
            facts["api_server"]["has_outdated_ca"] = True
            facts["checks"].append(describe_check("api-server", "symptom"))
    if host not in model.control_planes:
        facts |= _describe_disk(machine)
        facts["etcd"] = _describe_etcd(model, machine, facts["checks"])
        members = installed.change.members.values() if installed else model.members.values()
        facts["peers"] = [_describe_peer(model, machine, address) for address in members]
    return Report.model_validate(facts)


def describe_check(name: str, kind: str, **facts: object) -> dict[str, object]:
    return {"name": name, "verdict": "failed", "code": name, "kind": kind, **facts}


def _count_seconds(machine: Machine, moment: datetime) -> int:
    return int((moment + machine.clock_error).timestamp())


def _describe_disk(machine: Machine) -> dict[str, object]:
    facts, data = {}, None if machine.unmounted == "data" else machine.data
    if machine.record:
        facts["recorded_data"] = dict(zip(("cluster_id", "member_id"), machine.record, strict=True))
    if data:
        modified_at = _count_seconds(machine, data.written_at)
        path = "/var/lib/etcd/member/snap/db"
        facts["database"] = {"path": path, "modified_at": modified_at, "is_set_aside": data.is_set_aside}
        applied_index = max(0, min(data.commit, len(data.log) - 1))
        facts["database"] |= {"applied_index": applied_index, "revision": _count_revisions(data, applied_index)}
    if data and data.damage != "no-wal":
        sizes = {"database_bytes": 1000 if data.is_full else 1, "quota_bytes": 1000}
        facts["data"] = {**_describe_data(machine, data), **sizes}
    if data and data.absence and data.damage == "database":
        facts["lone_wal"], database = facts.pop("data"), facts.pop("database")
        if data.absence == "moved":
            facts["misplaced_database"] = {"path": "/lost+found/db", "index": database["applied_index"]}
    elif data and data.absence:
        facts["misplaced_wal"] = {"path": "/lost+found/wal", "index": len(data.log)}
    if machine.archived_at:
        facts["archives"] = [{"path": "/root/etcd.tgz", "modified_at": _count_seconds(machine, machine.archived_at)}]
    if machine.other_data and machine.other_data.damage != "no-wal":
        facts["other_data"] = [{**_describe_data(machine, machine.other_data), "path": OTHER_DATA_DIR}]
    if machine.hidden_data:
        facts["hidden_data"] = {**_describe_data(machine, machine.hidden_data), "mount_point": MOUNT_POINTS["data"]}
    return facts


def _count_revisions(data: Data, index: int) -> int:
    """A restore raises the revision above that of any earlier cluster."""
    return int(data.cluster_id, 16) * 10**6 + sum(bool(entry.write) for entry in data.log[:index])


def _describe_data(machine: Machine, data: Data) -> dict[str, object]:
    term, index = data.position
    return {**vars(data), "term": term, "index": index, "modified_at": _count_seconds(machine, data.written_at)}


def _describe_etcd(model: Model, machine: Machine, checks: list[dict[str, str]]) -> dict[str, object]:
    if not model.is_running(machine):
        if not model.tries_to_run(machine) or not (machine.obstacle or machine.data.damage):
            return {}
        error, hint = _ERRORS.get(machine.data.damage, "an error of a kind that nobody has seen"), ""
        error_class, code, kind = "unknown", "unexplained", "symptom"
        if machine.obstacle == "known":
            error, hint = "open /var/lib/etcd/member/snap/db: operation not permitted", "Check its attributes (lsattr)."
            error_class, code, kind = "access", "diagnosis", "obstacle"
        elif machine.data.damage in ("wal", "database"):
            error_class, code, kind = machine.data.damage, "data-error", "data"
        checks.append(describe_check("diagnosis", kind, code=code, text=f"etcd exited with: {error}", hint=hint))
        return {"fatalError": error, "errorClass": error_class}
    is_serving = machine in model.list_serving()
    facts = {"is_running": True, "has_leader": is_serving or machine.is_stalled}
    if machine.is_stalled:
        checks += [describe_check(name, "symptom", text="its reads time out") for name in ("member", "network")]
    elif is_serving and machine.data.is_full:
        checks.append(describe_check("member", "symptom", text="etcd reports: ALARM NOSPACE"))
    if model.has_member_data(machine) and not model.has_expired(machine):
        facts["members"] = [
            {"id": key, "address": address, "is_learner": address in model.learners}
            for address, key in model.listed.items()
        ]
    if is_serving and model.has_authentication:
        checks.append(describe_check("requests", "note", verdict="warning", hint="To disable it: etcdctl auth disable"))
    if is_serving and machine.data.is_full:
        facts["alarms"] = [{"type": "NOSPACE", "member_id": machine.data.member_id}]
    return facts


def _describe_peer(model: Model, machine: Machine, address: str) -> dict[str, object]:
    peer = model.find_machine(address)
    is_reachable = peer is not None and model.is_running(peer)
    is_reachable = is_reachable and (peer is machine or not (peer.is_cut_off or machine.is_cut_off))
    is_trusted = is_reachable and machine.installed is not None and not machine.unmounted
    is_trusted = is_trusted and not (model.has_expired(machine) or model.has_expired(peer))
    is_trusted = is_trusted and peer.installed.ca == machine.installed.ca
    return {
        "address": address,
        "is_reachable": is_reachable,
        "is_healthy": is_trusted and peer in model.list_serving() and not peer.data.is_full,
        "hash": ("bad" if peer.data.is_diverged else "a") if is_trusted and model.has_member_data(peer) else "",
    }


def _describe_details(model: Model, built: Built) -> ChangeDetails:
    bundles = {
        name: BundleFacts(
            built.expiry.get(name),
            frozenset([built.keys[name]] if name in built.keys else []),
            exists=Path("out/prod", built.name, f"{name}.run") in model.files,
        )
        for name in built.change.hosts
    }
    return built.change.details._replace(bundles=bundles, ca_state=model.ca_state)


def describe_site(model: Model) -> Site:
    """Return what the workstation would find out."""
    choices, history = model.choices, model.workstation.history
    changes = tuple(
        replace(
            built.change,
            load_details=partial(_describe_details, model, built),
            confirmed_hosts=frozenset(history.hosts_that_completed(entry)),
            touched_hosts=frozenset(history.hosts_touched_by(entry)),
        )
        for built, entry in zip(model.history, history.changes, strict=True)
    )
    sources = {}
    for line, (name, address) in enumerate(model.spec.items(), start=FIRST_HOST_LINE):
        sources |= {(name, ""): SourceText(line, line), (name, "address"): SourceText(line, line, address)}
    offers = ((path, offer) for path, offer in model.files.items() if path.parts[0] == "reports")
    is_edited = bool(model.history) and model.settings != model.history[-1].settings
    return Site(
        cluster=model.describe_cluster(),
        spec=Path("cluster.yaml"),
        store=Path("pki/prod"),
        output=Path("out/prod"),
        now=model.now,
        changes=changes,
        history=history,
        withdrawn=frozenset(model.withdrawn),
        has_store=model.has_store,
        ca_state=model.ca_state if model.has_store or choices.ca == "intermediate" else CaState.VALID,
        ca_dirs={ca: None if choices.ca == "intermediate" else Path("pki/prod/ca") for ca in model.known_cas},
        unbuilt_edits=("etcd.extraArgs",) if is_edited else (),
        enrolled_key_ids={name: frozenset([key]) for name, key in model.enrolled.items()},
        sources=sources,
        can_write_payload=model.has_downloads,
        enrollment_files=tuple(EnrollmentFile(path, host, frozenset([key])) for path, (host, key) in offers),
        accepts_loss=model.accepts_loss,
        is_passphrase_lost=not model.has_passphrase,
    )
