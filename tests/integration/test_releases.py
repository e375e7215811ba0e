"""What a release left and documented goes on working: clusters of every kind are built with its code."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any, Final

import pytest

from tests.older import RELEASE_COMMITS, OldRelease, ReleaseRunResult
from tests.support import image_archives, pki
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.parametrization import LONG

SIGNER: Final = "ops@example.net"
OWN_CA: Final = {"certificate": "ca.crt", "key": "ca.key"}
SPECIFICATIONS: Final[dict[str, dict[str, Any]]] = {
    "plain": {},
    "hardened": {
        "hosts": [
            {
                "name": f"infra{n}",
                "address": f"10.0.0.{6 + n}",
                "machineID": f"{n + 1}" * 32,
                "extraSANs": [f"e{n}.example.net"],
            }
            for n in range(2)
        ],
        "pki": {"encryptionAlgorithm": "ECDSA-P384", "caKeyHost": "none", "certificateValidityPeriod": "4380h"},
        "kubelet": {
            "binary": "/usr/local/bin/kubelet",
            "cgroupDriver": "cgroupfs",
            "configFile": "/etc/kubernetes/kubelet-etcd.yaml",
            "containerRuntimeEndpoint": "unix:///run/crio/crio.sock",
            "extraConfig": {"failSwapOn": False, "maxPods": 10, "systemReserved": {"cpu": "200m"}},
        },
        "etcd": {
            "imageRepository": "registry.example.net:5000/kubernetes",
            "imageTag": "3.5.16-0",
            "dataDir": "/data/etcd",
            "initialClusterToken": "here",
            "extraArgs": {"quota-backend-bytes": "8589934592", "auto-compaction-mode": "periodic"},
        },
    },
    "ipv6": {
        "kubernetesVersion": "v1.34.2",
        "hosts": [{"name": f"infra{n}", "address": f"fd00:10::{n + 1}"} for n in range(2)],
        "ports": {"client": 12379, "peer": 12380, "metrics": 12381},
        "manifest": "rendered",
    },
    "own CA": {"pki": {"encryptionAlgorithm": "ECDSA-P256", "ca": OWN_CA}},
    "images": {"images": ["images/*.tar"]},
    "sealed": {},
    "changed": {},
}
OPTIONS: Final = {
    "images": ("--shared-images", "--base", "--split", "100K", "--extension", "txt"),
    "sealed": ("--seal", "--sign-key", "id"),
}
# What a new cluster may not have any more, and was documented once.
ODD: Final = {
    "0.1.0": {
        "kubelet": {"configFile": "/srv/kubelet/etcd.yaml", "binary": "/srv/bin/kubelet"},
        "etcd": {"extraArgs": {"enable-grpc-gateway": "false"}},
    },
    "0.2.0": {
        "kubelet": {"extraConfig": {"maxPod": 10}},
        "etcd": {"extraArgs": {"log-level": "verbose"}},
        "backup": {"schedule": "0 2 * * *"},
    },
}
DOCUMENTED: Final = (
    "build cluster.yaml --json OPTIONS",
    "plan cluster.yaml --json",
    "images cluster.yaml --json",
    "inspect out/prod/create/infra0.run --json",
    "extract out/prod/create/infra0.run unpacked",
    "verify out/prod/create --json",
    "verify out/prod/create/infra0.run --at 2027-01-31 --quiet",
    "audit out/prod/create --json",
    "diff out/prod/create out/prod/create --json",
    "reconcile out/prod/create receipts --json --metrics metrics.prom",
    "packer cluster.yaml --json",
    "unlock-codes prod --output codes.txt",
    "init infra0=10.0.0.6 --output new.yaml",
    "schema",
    "schema change",
)
LATER: Final = {
    "0.1.0": (
        "build cluster.yaml --quiet --verbose --jobs 2",
        "build cluster.yaml --output out/again --previous out/prod/create --replace --json",
        "plan cluster.yaml",
        "inspect out/prod/create/infra0.run",
        "diff out/prod/create out/prod/create",
    ),
    "0.2.0": (
        "build cluster.yaml --existing --source-date --change create --json",
        "plan cluster.yaml renew infra0 --within 9999d --json",
        "renew cluster.yaml --within 1d --json",
        "renew cluster.yaml infra0 infra1 --json",
        "withdraw cluster.yaml --change 2-renew --json",
        "replace cluster.yaml infra1 --json",
        "withdraw cluster.yaml",
        "rotate-ca cluster.yaml --now --json",
        "withdraw cluster.yaml",
        f"restore cluster.yaml --snapshot sha256:{'5' * 64} --json",
        "verify out/prod/5-restore --json",
        "status --json --within 60d --metrics status.prom",
        "status prod",
        "reconcile out/prod/5-restore receipts --pki pki --json",
        "init infra0=10.0.0.6 --name other --file other.yaml",
    ),
}
"""What only that release had, or not the first one: for the plain cluster, in this order."""


DAILY: Final = {"0.1.0": ("plain", "odd"), "0.2.0": ("plain", "changed")}


@pytest.mark.parametrize("version", RELEASE_COMMITS)
@pytest.mark.parametrize("daily", [True, pytest.param(False, marks=LONG)])
def test_what_it_left_and_documented(version: str, daily: bool, tmp_path: Path) -> None:
    """To build the clusters of a release takes most of the time, so it is done for many commands at once."""
    older, place = OldRelease(tmp_path / "older", version), tmp_path / "clusters"
    place.mkdir()
    known = {**SPECIFICATIONS, "odd": ODD[version]}
    kinds = {kind: known[kind] for kind in DAILY[version]} if daily else known
    for kind, fields in kinds.items():
        furnish(place / kind, fields)
    builds = [(place / kind, spelt("build cluster.yaml --quiet OPTIONS", kind)) for kind in kinds]
    assert [done for done in older.run_all(builds) if done.returncode != 0] == []
    if "changed" in kinds and version != "0.1.0":  # it made first changes alone
        edited = make_spec_data(2, etcd={"extraArgs": {"snapshot-count": "5000"}})
        write_spec(place / "changed", edited)
        older.run(["build", "cluster.yaml"], place / "changed")
        assert (place / "changed/out/prod/2-configure").is_dir()
    there, here = (Path(shutil.copytree(place, tmp_path / name)) for name in ("there", "here"))
    commands = [(kind, spelt(words, kind)) for kind in kinds for words in DOCUMENTED]
    commands += [("plain", words.split()) for words in LATER[version]]
    before = older.run_all([(there / kind, words) for kind, words in commands])
    wrong = [
        (kind, " ".join(words), said)
        for (kind, words), was in zip(commands, before, strict=True)
        if (said := changed(was, run_cli_in_process(here / kind, *words), as_json="--json" in words))
    ]
    assert wrong == []
    for kind in kinds:
        lives_on(place / kind)


def changed(was: ReleaseRunResult, now: ReleaseRunResult, *, as_json: bool) -> str:
    """In what a command ends otherwise than it did: its exit code, or fields of its answer that are gone."""
    if was.returncode != now.returncode:
        return f"{was.returncode} -> {now.returncode}: {now.stderr[:400]}"
    return ", ".join(lost(json.loads(was.stdout), json.loads(now.stdout))) if as_json else ""


def lives_on(folder: Path) -> None:
    """The next change differs by what was edited, and by nothing that a newer version makes otherwise."""
    made = json.loads((folder / "cluster.yaml").read_text())
    assert run_cli_in_process(folder, "build", "cluster.yaml").returncode == 0
    made.setdefault("etcd", {}).setdefault("extraArgs", {})["heartbeat-interval"] = "200"
    write_spec(folder, made)
    done = run_cli_in_process(folder, "build", "cluster.yaml", "--json")
    assert done.returncode == 0, done.stderr
    assert [each["field"] for each in json.loads(done.stdout)["differences"]] == ["etcd.extraArgs.heartbeat-interval"]
    done = run_cli_in_process(folder, "verify", json.loads(done.stdout)["folder"], "out/prod/create")
    assert done.returncode == 0, done.stdout + done.stderr


def spelt(words: str, kind: str) -> list[str]:
    """The command line, with the options that clusters of this kind are built with."""
    return words.replace("OPTIONS", " ".join(OPTIONS.get(kind, ()))).split()


def furnish(folder: Path, fields: dict[str, Any]) -> None:
    folder.mkdir()
    write_spec(folder, {**make_spec_data(2), **fields})
    (folder / "receipts").mkdir()
    (folder / "receipts/note.json").write_text("{}")
    if "images" in fields:
        (folder / "images").mkdir()
        image_archives.write_image_archive(folder / "images/etcd.tar", image_archives.make_docker_archive_files())
    if fields.get("pki", {}).get("ca"):
        ca = pki.make_external_ca(pki.load_fixture_key("ecdsa"), "ours", None)
        (folder / "ca.crt").write_bytes(ca.certificate_pem)
        (folder / "ca.key").touch(0o600)
        (folder / "ca.key").write_bytes(ca.key_pem)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "id"], check=True)
    (folder / "signers").write_text(f"{SIGNER} {(folder / 'id.pub').read_text()}")


def lost(before: Any, now: Any, at: str = "") -> list[str]:
    """The keys that were in an answer, and are not any more."""
    if isinstance(before, dict) and isinstance(now, dict):
        gone = [f"{at}.{key}" for key in before.keys() - now.keys()]
        both = before.keys() & now.keys()
        return gone + [each for key in both for each in lost(before[key], now[key], f"{at}.{key}")]
    if isinstance(before, list) and isinstance(now, list) and before and now:
        return lost(before[0], now[0], f"{at}[]")
    return []
