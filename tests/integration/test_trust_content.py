"""Bundles that are changed by somebody who knows the format, every sum made to fit: ``verify`` and ``inspect`` make
everything but keys, certificates and images again, and find each of them."""

from __future__ import annotations

import json
import random
import re
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.bundle.entry import sha256
from bundlegen.bundle.stub import MakeselfStub, recover_stub_template
from bundlegen.cli import main
from bundlegen.verify.check_bundle import check_bundle_contents
from bundlegen.verify.reader import Bundle, read_bundle
from tests.support import image_archives
from tests.support.bundle_tampering import (
    BundleEdit,
    combine_edits,
    delete_file,
    move_file,
    plant_file,
    replace_in_file,
    set_conf_values,
    set_spec_fields,
)
from tests.support.bundle_verification import (
    SPEC,
    build_first_change,
    fatal_findings,
    fatal_locations,
    put_entry,
    repack_bundle,
    replace_bundle,
    rewrite_checksums,
)

CHANGED = 120
"""How many single bytes are changed; every one of them in the long run."""
NOT_RENDERED = (layout.INSTALLER, layout.IMAGE_SCRIPT, layout.IMAGE_PIECES)
SPECIFIED = SPEC | {
    "hosts": [SPEC["hosts"][0], SPEC["hosts"][1] | {"extraSANs": ["etcd.example.net"], "machineID": "ab" * 16}],
    "manifest": "rendered",
    "images": ["etcd.tar"],
    "kubelet": {"extraConfig": {"failSwapOn": False, "clusterDNS": ["a", "b"]}},
    "etcd": {"extraArgs": {"quota-backend-bytes": "8589934592"}},
}
HOST = "infra1"


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("content")
    image_archives.write_image_archive(
        folder / "etcd.tar", image_archives.make_docker_archive_files(content=image_archives.make_layer(size=9000))
    )
    return build_first_change(folder, SPECIFIED, base=True).directory


@pytest.fixture
def change(built: Path, tmp_path: Path) -> Path:
    """A copy to spoil."""
    return Path(shutil.copytree(built, tmp_path / "create"))


CONFIG = "/etc/systemd/system/kubelet.service.d/kubelet.conf"
EVIL = b"#!/bin/bash -p\nid > /evil\n"
CHANGES: dict[str, BundleEdit] = {
    "another health command": plant_file(layout.HEALTH_COMMAND, EVIL, 0o755),
    "a line more in the health command": replace_in_file(layout.HEALTH_COMMAND, b"\nset -", b"\nid > /evil\nset -"),
    "health unit runs something else": replace_in_file(
        layout.HEALTH_SERVICE, b"ExecStart=", b"ExecStartPre=/bin/id\nExecStart="
    ),
    "health timer every second": replace_in_file(layout.HEALTH_TIMER, b"[Timer]", b"[Timer]\nOnUnitActiveSec=1s"),
    "drop-in starts another kubelet": replace_in_file(
        layout.KUBELET_DROPIN, b"ExecStart=/usr/bin/kubelet", b"ExecStart=/tmp/evil"
    ),
    "drop-in with a line more": replace_in_file(
        layout.KUBELET_DROPIN, b"Restart=always", b"ExecStartPre=/evil\nRestart=always"
    ),
    "kubelet open to all": replace_in_file(CONFIG, b"address: 127.0.0.1", b"address: 0.0.0.0"),
    "kubelet takes other Pods": replace_in_file(CONFIG, b"/etc/kubernetes/manifests", b"/var/tmp"),
    "kubeadm's image from elsewhere": replace_in_file(
        layout.KUBEADM_CONFIG, b"    dataDir:", b"    imageRepository: e.net\n    dataDir:"
    ),
    "kubeadm starts another cluster": replace_in_file(layout.KUBEADM_CONFIG, b"10.0.0.6:2380", b"10.6.6.6:2380"),
    "manifest of another image": replace_in_file(layout.STATIC_POD_MANIFEST, b"registry.k8s.io", b"evil.example"),
    "manifest without client certificates": replace_in_file(
        layout.STATIC_POD_MANIFEST, b"--client-cert-auth=true", b"--client-cert-auth=false"
    ),
    "manifest that mounts the root": replace_in_file(layout.STATIC_POD_MANIFEST, b"path: /var/lib/etcd", b"path: /"),
    "first boot runs something else": replace_in_file(
        layout.FIRSTBOOT_SERVICE, b"ExecStart=", b"ExecStart=/bin/id\nExecStart="
    ),
    "first boot looks elsewhere": replace_in_file(layout.FIRSTBOOT_CONF, b"='", b"='/tmp"),
    "installer with a line more": replace_in_file(
        layout.INSTALLER, b"\nset -Eeuo pipefail\n", b"\nid\nset -Eeuo pipefail\n"
    ),
    "conf: another kubelet": set_conf_values(KUBELET_BINARY="/tmp/evil"),
    "conf: another kubelet, with the drop-in": combine_edits(
        set_conf_values(KUBELET_BINARY="/opt/evil"),
        replace_in_file(layout.KUBELET_DROPIN, b"/usr/bin/kubelet", b"/opt/evil"),
    ),
    "conf: data elsewhere": set_conf_values(DATA_DIR="/etc"),
    "conf: another etcd": set_conf_values(ETCD_IMAGE="evil.example/etcd:3.5.15-0"),
    "conf: other members": set_conf_values(MEMBERS="infra1=10.0.0.7 evil=10.6.6.6"),
    "conf: another token": set_conf_values(INITIAL_CLUSTER_TOKEN="evil"),
    "conf: ports": set_conf_values(METRICS_PORT="1", METRICS_URL="http://127.0.0.1:1"),
    "conf: not pinned to its machine": set_conf_values(MACHINE_ID=""),
    "conf: of another architecture": set_conf_values(ARCHITECTURE="aarch64"),
    "conf: another runtime": set_conf_values(RUNTIME_ENDPOINT="unix:///tmp/evil.sock"),
    "conf: issued tomorrow": set_conf_values(ISSUED_AT="1999999999"),
    "conf: valid for ever": set_conf_values(NOT_AFTER="99999999999"),
    "conf: a later change": set_conf_values(CHANGE="7-configure", CHANGE_NUMBER="7", OPERATION="configure"),
    "conf: a change that is no number": set_conf_values(CHANGE="7-configure"),
    "conf: an operation that there is not": set_conf_values(CHANGE="2-evil", CHANGE_NUMBER="2", OPERATION="evil"),
    "conf: a state that is not": set_conf_values(INITIAL_STATE="existing"),
    "conf: no key is sealed": set_conf_values(SEALED="yes"),
    "conf: a command for a cluster": set_conf_values(CLUSTER="$(id > evil)"),
    "conf: a command for a host": set_conf_values(HOST='x"; id > evil; "'),
    "conf: a key more": replace_in_file(layout.BUNDLE_CONF, b"ADDRESS=", b"ADDED='x'\nADDRESS="),
    "conf: in another order": lambda entries: put_entry(
        entries,
        layout.BUNDLE_CONF,
        b"".join(reversed((entries[layout.BUNDLE_CONF].content or b"").splitlines(keepends=True))),
        layout.MODE_SECRET,
    ),
    "a preload for every program": combine_edits(
        move_file(CONFIG, "/etc/ld.so.preload"),
        set_conf_values(KUBELET_CONFIG="/etc/ld.so.preload"),
        replace_in_file(layout.KUBELET_DROPIN, CONFIG.encode(), b"/etc/ld.so.preload"),
    ),
    "a preload that the specification asks for": combine_edits(
        move_file(CONFIG, "/etc/ld.so.preload"),
        set_conf_values(KUBELET_CONFIG="/etc/ld.so.preload"),
        replace_in_file(layout.KUBELET_DROPIN, CONFIG.encode(), b"/etc/ld.so.preload"),
        set_spec_fields(kubelet__configFile="/etc/ld.so.preload"),
    ),
    "a job for cron": plant_file("/etc/cron.d/x", b"* * * * * root id\n"),
    "a key for root": plant_file("/root/.ssh/authorized_keys", b"ssh-ed25519 AAAA\n", 0o600),
    "a static Pod more": plant_file("/etc/kubernetes/manifests/evil.yaml"),
    "a drop-in more": plant_file(f"{layout.KUBELET_DROPIN_DIR}/30-evil.conf", b"[Service]\nExecStartPre=/evil\n"),
    "a script that is only carried": plant_file("extra.sh", EVIL, 0o755),
    "a file that everybody may write": lambda entries: put_entry(
        entries, layout.HEALTH_COMMAND, entries[layout.HEALTH_COMMAND].content or b"", 0o777
    ),
    "a health unit less": delete_file(layout.HEALTH_SERVICE),
    "no specification": delete_file(layout.SPEC_FILE),
    "specification: binary in /tmp": combine_edits(
        set_spec_fields(kubelet__binary="/tmp/evil"),
        set_conf_values(KUBELET_BINARY="/tmp/evil"),
        replace_in_file(layout.KUBELET_DROPIN, b"/usr/bin/kubelet", b"/tmp/evil"),
    ),
    "specification: another flag": set_spec_fields(etcd__extraArgs={"quota-backend-bytes": "1"}),
    "specification: a flag that opens etcd": set_spec_fields(etcd__extraArgs={"client-cert-auth": "false"}),
    "specification: a field more": set_spec_fields(evil="x"),
    "specification: a name more for the host": set_spec_fields(
        hosts__1__extraSANs=["etcd.example.net", "bank.example"]
    ),
    "specification: other hosts' secrets": set_spec_fields(hosts__0__machineID="cd" * 16),
    "specification: of another cluster": set_spec_fields(name="other"),
    "specification: without the host": set_spec_fields(
        hosts=[{"name": "infra0", "address": "10.0.0.6", "extraSANs": []}]
    ),
    "specification: the CA's key for this host": set_spec_fields(pki__caKeyHost=HOST),
    "specification: certificates for ever": set_spec_fields(pki__certificateValidityPeriod="87600h0m0s"),
    "specification: written otherwise": replace_in_file(layout.SPEC_FILE, b'"name": ', b'"name":  '),
    "specification: a key twice": replace_in_file(layout.SPEC_FILE, b'"name": ', b'"name": "other", "name": '),
    "specification: no JSON": plant_file(layout.SPEC_FILE, b"{", layout.MODE_SECRET),
    "specification: nested without end": plant_file(layout.SPEC_FILE, b"[" * 100_000, layout.MODE_SECRET),
    "specification: a list": plant_file(layout.SPEC_FILE, b"[]\n", layout.MODE_SECRET),
}


@pytest.mark.parametrize("what", CHANGES)
def test_a_changed_bundle_is_found(change: Path, what: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """By itself, and in its change, whose record was made to fit."""
    path = change / f"{HOST}.run"
    monkeypatch.chdir(change)
    replace_bundle(change, path.name, repack_bundle(path, CHANGES[what]))
    assert fatal_findings(path)
    assert path.name in fatal_locations(change)
    assert not (change / "evil").exists()


def test_inspect_says_so_as_well(change: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = change / f"{HOST}.run"
    assert main(["inspect", str(path)]) == 0
    path.write_bytes(repack_bundle(path, CHANGES["another health command"]))
    capsys.readouterr()
    assert main(["inspect", str(path), "--json"]) == 6
    assert json.loads(capsys.readouterr().out)["faults"]


BASE_CHANGES: dict[str, BundleEdit] = {
    "another health command": plant_file(layout.HEALTH_COMMAND, EVIL, 0o755),
    "a drop-in with a line more": replace_in_file(
        layout.KUBELET_DROPIN, b"Restart=always", b"ExecStartPre=/evil\nRestart=always"
    ),
    "conf: of a host": set_conf_values(HOST="infra0"),
    "conf: a token": set_conf_values(INITIAL_CLUSTER_TOKEN="evil"),
    "conf: state elsewhere": set_conf_values(STATE_DIR="/tmp"),
    "conf: another kubelet": set_conf_values(KUBELET_BINARY="/opt/evil"),
    "specification: hosts": set_spec_fields(hosts=[{"name": "infra0", "address": "10.0.0.6"}]),
    "specification: a token": set_spec_fields(etcd__initialClusterToken="evil"),
    "first boot runs something else": replace_in_file(
        layout.FIRSTBOOT_SERVICE, b"ExecStart=", b"ExecStart=/bin/id\nExecStart="
    ),
    "a certificate": plant_file("/etc/kubernetes/pki/etcd/ca.crt"),
}


@pytest.mark.parametrize("what", BASE_CHANGES)
def test_a_changed_bundle_for_images_is_found(change: Path, what: str) -> None:
    path = change / "base.run"
    path.write_bytes(repack_bundle(path, BASE_CHANGES[what]))
    assert fatal_findings(path)
    assert main(["inspect", str(path)]) == 6


def positions(bundle: Bundle) -> list[tuple[str, int]]:
    """Every byte of every file that is rendered."""
    secret = re.compile(r"\.(crt|key)$|^images/.*\.tar$")
    names = [name for name in sorted(bundle.destinations) if not secret.search(name) and name not in NOT_RENDERED]
    return [(name, place) for name in names for place in range(len(bundle.content(name) or b""))]


def flipped(bundle: Bundle, name: str, place: int, luck: random.Random) -> Bundle:
    """As it would be read with one byte changed and every sum made to fit."""
    content = bytearray(bundle.content(name) or b"")
    content[place] ^= luck.randrange(1, 256)
    lines = tuple(
        line._replace(sha256=sha256(bytes(content))) if line.destination == name else line for line in bundle.manifest
    )
    return replace(bundle, manifest=lines, files={**bundle.files, layout.payload_path(name): bytes(content)})


@pytest.mark.parametrize("host", [HOST, "base"])
def test_a_changed_byte_of_a_rendered_file_is_found(built: Path, host: str) -> None:
    bundle, luck = read_bundle(built / f"{host}.run", look_into_images=True), random.Random(12)
    assert check_bundle_contents(bundle).faults == ()
    everywhere = positions(bundle)
    assert len(everywhere) > 4500
    assert len({name for name, _ in everywhere}) == {HOST: 13, "base": 11}[host]
    for name, place in luck.sample(everywhere, CHANGED):
        assert check_bundle_contents(flipped(bundle, name, place, luck)).faults, (name, place)


def test_a_stub_that_runs_a_label_is_none_of_ours(change: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = change / f"{HOST}.run"
    monkeypatch.chdir(change)
    bundle = read_bundle(path)
    header = MakeselfStub("", recover_stub_template(bundle.stub)).render_header(
        "etcd $(id > evil), create: infra1", bundle.pieces
    )
    path.write_bytes(header + path.read_bytes()[len(bundle.stub) :])
    rewrite_checksums(change)
    assert fatal_findings(path)
    assert main(["inspect", str(path)]) == 6


@pytest.fixture(scope="module")
def one_host(tmp_path_factory: pytest.TempPathFactory) -> dict[bool, Path]:
    """A change whose images are beside the bundle, or on board."""
    folder = tmp_path_factory.mktemp("images")
    image_archives.write_image_archive(
        folder / "etcd.tar", image_archives.make_docker_archive_files(content=image_archives.make_layer(size=9000))
    )
    spec = SPECIFIED | {"hosts": SPEC["hosts"][:1]}
    return {
        beside: build_first_change(folder, spec, f"{beside}", shared_images=beside).directory
        for beside in (False, True)
    }


LISTS: dict[str, Callable[[str, str], str]] = {
    "another image": lambda listed, _: listed.replace(listed.split()[0], f"sha256:{'0' * 64}"),
    "another name": lambda listed, name: listed.replace(name, "registry.k8s.io/kube-apiserver:v1.31.4"),
    "a name more": lambda listed, name: listed + listed.replace(name, "registry.k8s.io/zzz:1"),
    "a name less": lambda _listed, _name: "",
}


@pytest.mark.parametrize("beside", [False, True])
@pytest.mark.parametrize("lie", LISTS)
def test_images_that_are_not_what_the_list_says_are_found(
    one_host: dict[bool, Path], tmp_path: Path, beside: bool, lie: str
) -> None:
    """What a host would import is what LIST, which its owner reads, says."""
    change = Path(shutil.copytree(one_host[beside], tmp_path / "create"))
    path = change / "infra0.run"
    listed = (read_bundle(path).content(layout.IMAGE_LIST) or b"").decode()
    replace_bundle(
        change,
        path.name,
        repack_bundle(path, plant_file(layout.IMAGE_LIST, LISTS[lie](listed, listed.split()[2]).encode())),
    )
    assert fatal_findings(change)
    assert fatal_findings(path)


def test_a_file_among_the_images_is_refused(change: Path) -> None:
    path = change / f"{HOST}.run"
    path.write_bytes(repack_bundle(path, plant_file("images/evil.txt")))
    rewrite_checksums(change)
    assert path.name in fatal_locations(change)
    assert main(["inspect", str(path)]) == 6


def test_a_bundle_of_another_version_is_for_that_one_to_prove(change: Path) -> None:
    path = change / f"{HOST}.run"
    path.write_bytes(repack_bundle(path, set_conf_values(BUNDLEGEN_VERSION="7.0")))
    rewrite_checksums(change)
    assert main(["inspect", str(path)]) == 0
    assert path.name in fatal_locations(change)  # all bundles of a change are of one version
