"""Payloads for the changes that follow `create`, and simulation of hosts installed by version 0.1."""

import hashlib
import re

from bundlegen.bundle.conf import MEMBER_KEYS
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, KUBEADM_CONFIG, POD_MANIFEST, Payload

THREE_MEMBERS = {"infra0": "10.0.0.6", "infra1": "10.0.0.7", "infra2": "10.0.0.8"}
NEWER_KEYS = [key.name for key in MEMBER_KEYS if key.legacy_default is not None]


def configure_payload(name="2-configure", *, after="create", required="create", **changes):
    """Return a `configure` payload, which by default changes etcd's --snapshot-count."""
    members = changes.get("members", {"infra0": "10.0.0.6"})
    conf = {
        "OPERATION": "configure",
        "CHANGE": name,
        "CHANGE_NUMBER": name.partition("-")[0],
        "AFTER_CHANGE": after,
        "REQUIRED_CHANGE": required,
        "MEMBERS_BEFORE": " ".join(f"{host}={address}" for host, address in members.items()),
        **changes.pop("conf", {}),
    }
    changes.setdefault("etcd_argument", f"--snapshot-count={conf['CHANGE_NUMBER']}000")
    return Payload(conf=conf, **changes)


def renew_payload(name="2-renew", *, after="create", required="create", **changes):
    """Return a `renew` payload, which differs from `create` only in its keys and certificates."""
    changes.setdefault("etcd_argument", "--snapshot-count=10000")
    changes.setdefault("issue", int(name.partition("-")[0]))
    changes["conf"] = {"OPERATION": "renew", **changes.pop("conf", {})}
    return configure_payload(name, after=after, required=required, **changes)


def add_payload(name="2-add", **changes):
    """Return a payload that adds infra0 to the cluster formed by the other ``members``."""
    members = changes.setdefault("members", THREE_MEMBERS)
    before = " ".join(f"{host}={address}" for host, address in members.items() if host != "infra0")
    conf = {"OPERATION": "add", "CHANGE": name, "CHANGE_NUMBER": name.partition("-")[0], "MEMBERS_BEFORE": before}
    changes["conf"] = {**conf, **changes.pop("conf", {})}
    return Payload(state="existing", **changes)


def replace_payload(name="2-replace", **changes):
    """Return a payload that replaces infra0 in a three-member cluster."""
    members = changes.setdefault("members", THREE_MEMBERS)
    conf = {"OPERATION": "replace", "REPLACED": "infra0", "AFTER_CHANGE": "create"}
    before = " ".join(f"{host}={address}" for host, address in members.items())
    conf |= {"CHANGE": name, "CHANGE_NUMBER": name.partition("-")[0], "MEMBERS_BEFORE": before}
    changes["conf"] = {**conf, **changes.pop("conf", {})}
    return Payload(state="existing", issue=1, **changes)


def remove_payload(removes, name="2-remove", **changes):
    """Return infra0's payload for removing the members in ``removes`` (space-separated) from a three-member cluster."""
    removed = removes.split()
    members = {host: address for host, address in THREE_MEMBERS.items() if host not in removed or "infra0" in removed}
    conf = {"OPERATION": "remove", "REMOVES": removes, "AFTER_CHANGE": "create", "REQUIRED_CHANGE": "create"}
    before = " ".join(f"{host}={address}" for host, address in THREE_MEMBERS.items())
    initial_cluster = ",".join(f"{host}=https://{address}:2380" for host, address in THREE_MEMBERS.items())
    conf |= {"CHANGE": name, "CHANGE_NUMBER": name.partition("-")[0], "MEMBERS_BEFORE": before}
    payload = Payload(
        members=members, conf=conf | {"INITIAL_CLUSTER": initial_cluster} | changes.pop("conf", {}), **changes
    )
    payload.files |= {path: Payload(members=THREE_MEMBERS).files[path] for path in (POD_MANIFEST, KUBEADM_CONFIG)}
    return payload


def upgrade_payload(name="2-upgrade", image="registry.k8s.io/etcd:3.5.26-0", **changes):
    """Return an `upgrade` payload, with a new etcd image and a flag that identifies the new process."""
    changes["conf"] = {"OPERATION": "upgrade", "ETCD_IMAGE": image, **changes.pop("conf", {})}
    return configure_payload(name, **changes)


def adopt_payload(**changes):
    """Return a payload that adopts infra0 in a three-member cluster."""
    members = changes.setdefault("members", THREE_MEMBERS)
    conf = {"OPERATION": "adopt", "CHANGE": "1-adopt", "CHANGE_NUMBER": "1"}
    conf |= {"MEMBERS_BEFORE": " ".join(f"{host}={address}" for host, address in members.items())}
    changes["conf"] = {**conf, **changes.pop("conf", {})}
    return Payload(issue=1, **changes)


def restore_payload(snapshot, name="2-restore", **changes):
    """Return a payload that restores a three-member cluster from a snapshot."""
    members = changes.setdefault("members", THREE_MEMBERS)
    conf = {"OPERATION": "restore", "SNAPSHOT_SHA256": hashlib.sha256(snapshot).hexdigest()}
    before = " ".join(f"{host}={address}" for host, address in changes.pop("before", THREE_MEMBERS).items())
    conf |= {"CHANGE": name, "CHANGE_NUMBER": name.partition("-")[0], "MEMBERS_BEFORE": before}
    conf |= {"MOVES_IN": "no" if before else "yes"}
    conf |= {"AFTER_CHANGE": "create"} if "infra0" in before else {}
    changes["conf"] = {**conf, **changes.pop("conf", {})}
    assert members
    changes.setdefault("token", "token-1-2-abcdef01")
    return Payload(**changes)


def rotate_ca_payload(turn, name="", **changes):
    """Return the payload for one round (``1``, ``2`` or ``now``) of a CA rotation in a three-member cluster."""
    name = name or ("3-rotate-ca" if turn == "2" else "2-rotate-ca")
    required = "2-rotate-ca" if turn == "2" else "create"
    changes.setdefault("members", THREE_MEMBERS)
    ca, signer = {"1": ("one", "two"), "2": ("two", "two"), "now": ("two", "")}[turn]
    changes["conf"] = {"OPERATION": "rotate-ca", "CA_ROUND": turn, **changes.pop("conf", {})}
    return configure_payload(
        name, after=required, required=required, etcd_argument="--snapshot-count=10000", ca=ca, signer=signer, **changes
    )


def downgrade_state_to_v0_1(host):
    """Rewrite the state of an installed host as version 0.1 would have left it.

    That version had fewer bundle.conf keys, other journal entries, kubeadm's unmodified manifest and no member record.
    """
    pid, record = host.read_stub("etcd-pid"), host.path(f"{CLUSTER_STATE_DIR}/manifest.record")
    host.execute("/usr/local/sbin/kubeadm", "init", "phase", "etcd", "local", "--config", KUBEADM_CONFIG)
    manifest_digest = hashlib.sha256(host.path(POD_MANIFEST).read_bytes()).hexdigest()
    record.write_text(re.sub("(?<=^manifest ).*", manifest_digest, record.read_text(), flags=re.MULTILINE))
    host.wait_until(lambda: host.read_stub("etcd-pid") != pid)
    assert host.execute(HEALTH, "--wait", "60").returncode == 0
    bundle_dir = host.path(f"{CLUSTER_STATE_DIR}/bundle")
    conf, manifest = bundle_dir / "bundle.conf", bundle_dir / "MANIFEST"
    old = hashlib.sha256(manifest.read_bytes()).hexdigest()
    newer = re.compile(rf"(?:{'|'.join(NEWER_KEYS)})='.*'\n")
    conf.write_text("".join(line for line in conf.read_text().splitlines(keepends=True) if not newer.fullmatch(line)))
    digest = hashlib.sha256(conf.read_bytes()).hexdigest()
    manifest.write_text(re.sub(r"[0-9a-f]{64} bundle\.conf", f"{digest} bundle.conf", manifest.read_text()))
    new = hashlib.sha256(manifest.read_bytes()).hexdigest()
    for journal in host.path(f"{CLUSTER_STATE_DIR}/generations").glob("*/journal"):
        text = journal.read_text().replace(old, new)
        text = re.sub(r"^(begin \S+ \S+ \S+) \S+$", r"\1", text, flags=re.MULTILINE)
        journal.write_text(re.sub("^emptydata ", "member ", text, flags=re.MULTILINE))
    host.path(f"{CLUSTER_STATE_DIR}/member").unlink()
