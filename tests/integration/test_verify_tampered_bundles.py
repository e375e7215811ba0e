"""Detection of tampered bundles whose checksums were updated to match.

``verify`` and ``inspect`` regenerate every file except keys, certificates and images, and compare the result.
"""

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
from bundlegen.reader.bundle_file import Bundle, read_bundle
from bundlegen.verify.check_bundle import check_bundle_contents
from tests.support import image_archives
from tests.support.builds import run_cli_in_process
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
    PLAIN_SPEC,
    build_first_change,
    fatal_findings,
    fatal_locations,
    put_entry,
    repack_bundle,
    replace_bundle,
    rewrite_checksums,
)

BYTE_SAMPLE_SIZE = 120
"""The number of randomly chosen bytes to modify, one at a time."""
NOT_RENDERED = (layout.ITEMS, layout.INSTALLER, layout.IMAGE_SCRIPT, layout.IMAGE_PIECES)
DETAILED_SPEC = PLAIN_SPEC | {
    "hosts": [
        PLAIN_SPEC["hosts"][0],
        PLAIN_SPEC["hosts"][1] | {"extraSANs": ["etcd.example.net"], "machineID": "ab" * 16},
    ],
    "manifest": "rendered",
    "images": ["etcd.tar"],
    "kubelet": {"extraConfig": {"failSwapOn": False, "clusterDNS": ["a", "b"]}},
    "etcd": {"extraArgs": {"quota-backend-bytes": "8589934592"}},
}
HOST = "infra1"


@pytest.fixture(scope="module")
def built_change(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("content")
    image_archives.write_image_archive(
        directory / "etcd.tar", image_archives.make_docker_archive_files(content=image_archives.make_layer(size=9000))
    )
    return build_first_change(directory, DETAILED_SPEC, base=True).directory


@pytest.fixture
def change(built_change: Path, tmp_path: Path) -> Path:
    """Return a copy of the change directory that the test may modify."""
    return Path(shutil.copytree(built_change, tmp_path / "create"))


@pytest.fixture
def store(built_change: Path) -> Path:
    return built_change.parents[2] / "pki/prod"


KUBELET_CONFIG = "/etc/systemd/system/kubelet.service.d/kubelet.conf"
MALICIOUS_SCRIPT = b"#!/bin/bash -p\nid > /evil\n"
HOST_BUNDLE_EDITS: dict[str, BundleEdit] = {
    "replaced health command": plant_file(layout.HEALTH_COMMAND, MALICIOUS_SCRIPT, 0o755),
    "extra line in the health command": replace_in_file(layout.HEALTH_COMMAND, b"\nset -", b"\nid > /evil\nset -"),
    "health unit runs something else": replace_in_file(
        layout.HEALTH_SERVICE, b"ExecStart=", b"ExecStartPre=/bin/id\nExecStart="
    ),
    "health timer every second": replace_in_file(layout.HEALTH_TIMER, b"[Timer]", b"[Timer]\nOnUnitActiveSec=1s"),
    "drop-in starts another kubelet": replace_in_file(
        layout.KUBELET_DROPIN, b"ExecStart=/usr/bin/kubelet", b"ExecStart=/tmp/evil"
    ),
    "extra line in the drop-in": replace_in_file(
        layout.KUBELET_DROPIN, b"Restart=always", b"ExecStartPre=/evil\nRestart=always"
    ),
    "kubelet listens on all addresses": replace_in_file(KUBELET_CONFIG, b"address: 127.0.0.1", b"address: 0.0.0.0"),
    "changed static Pod path": replace_in_file(KUBELET_CONFIG, b"/etc/kubernetes/manifests", b"/var/tmp"),
    "changed kubeadm image repository": replace_in_file(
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
    "changed first-boot settings": replace_in_file(layout.FIRSTBOOT_CONF, b"='", b"='/tmp"),
    "extra line in the installer": replace_in_file(
        layout.INSTALLER, b"\nset -Eeuo pipefail\n", b"\nid\nset -Eeuo pipefail\n"
    ),
    "conf: another kubelet": set_conf_values(KUBELET_BINARY="/tmp/evil"),
    "conf: another kubelet, with the drop-in": combine_edits(
        set_conf_values(KUBELET_BINARY="/opt/evil"),
        replace_in_file(layout.KUBELET_DROPIN, b"/usr/bin/kubelet", b"/opt/evil"),
    ),
    "conf: changed data directory": set_conf_values(DATA_DIR="/etc"),
    "conf: another etcd": set_conf_values(ETCD_IMAGE="evil.example/etcd:3.5.15-0"),
    "conf: other members": set_conf_values(MEMBERS="infra1=10.0.0.7 evil=10.6.6.6"),
    "conf: another token": set_conf_values(INITIAL_CLUSTER_TOKEN="evil"),
    "conf: ports": set_conf_values(METRICS_PORT="1", METRICS_URL="http://127.0.0.1:1"),
    "conf: machine ID removed": set_conf_values(MACHINE_ID=""),
    "conf: changed architecture": set_conf_values(ARCHITECTURE="aarch64"),
    "conf: another runtime": set_conf_values(RUNTIME_ENDPOINT="unix:///tmp/evil.sock"),
    "conf: issue date in the future": set_conf_values(ISSUED_AT="1999999999"),
    "conf: extended expiry": set_conf_values(NOT_AFTER="99999999999"),
    "conf: a later change": set_conf_values(CHANGE="7-configure", CHANGE_NUMBER="7", OPERATION="configure"),
    "conf: change name does not match its number": set_conf_values(CHANGE="7-configure"),
    "conf: unknown operation": set_conf_values(CHANGE="2-evil", CHANGE_NUMBER="2", OPERATION="evil"),
    "conf: wrong initial state": set_conf_values(INITIAL_STATE="existing"),
    "conf: marked as sealed with plain keys": set_conf_values(SEALED="yes"),
    "conf: command injection in the cluster name": set_conf_values(CLUSTER="$(id > evil)"),
    "conf: command injection in the host name": set_conf_values(HOST='x"; id > evil; "'),
    "conf: extra key": replace_in_file(layout.BUNDLE_CONF, b"ADDRESS=", b"ADDED='x'\nADDRESS="),
    "conf: reordered keys": lambda entries: put_entry(
        entries,
        layout.BUNDLE_CONF,
        b"".join(reversed((entries[layout.BUNDLE_CONF].content or b"").splitlines(keepends=True))),
        layout.MODE_SECRET,
    ),
    "ld.so.preload": combine_edits(
        move_file(KUBELET_CONFIG, "/etc/ld.so.preload"),
        set_conf_values(KUBELET_CONFIG="/etc/ld.so.preload"),
        replace_in_file(layout.KUBELET_DROPIN, KUBELET_CONFIG.encode(), b"/etc/ld.so.preload"),
    ),
    "ld.so.preload with matching specification": combine_edits(
        move_file(KUBELET_CONFIG, "/etc/ld.so.preload"),
        set_conf_values(KUBELET_CONFIG="/etc/ld.so.preload"),
        replace_in_file(layout.KUBELET_DROPIN, KUBELET_CONFIG.encode(), b"/etc/ld.so.preload"),
        set_spec_fields(kubelet__configFile="/etc/ld.so.preload"),
    ),
    "cron job": plant_file("/etc/cron.d/x", b"* * * * * root id\n"),
    "SSH key for root": plant_file("/root/.ssh/authorized_keys", b"ssh-ed25519 AAAA\n", 0o600),
    "extra static Pod": plant_file("/etc/kubernetes/manifests/evil.yaml"),
    "extra drop-in": plant_file(f"{layout.KUBELET_DROPIN_DIR}/30-evil.conf", b"[Service]\nExecStartPre=/evil\n"),
    "extra script that is not installed": plant_file("extra.sh", MALICIOUS_SCRIPT, 0o755),
    "world-writable file": lambda entries: put_entry(
        entries, layout.HEALTH_COMMAND, entries[layout.HEALTH_COMMAND].content or b"", 0o777
    ),
    "missing health unit": delete_file(layout.HEALTH_SERVICE),
    "no specification": delete_file(layout.SPEC_FILE),
    "specification: binary in /tmp": combine_edits(
        set_spec_fields(kubelet__binary="/tmp/evil"),
        set_conf_values(KUBELET_BINARY="/tmp/evil"),
        replace_in_file(layout.KUBELET_DROPIN, b"/usr/bin/kubelet", b"/tmp/evil"),
    ),
    "specification: another flag": set_spec_fields(etcd__extraArgs={"quota-backend-bytes": "1"}),
    "specification: client authentication disabled": set_spec_fields(etcd__extraArgs={"client-cert-auth": "false"}),
    "specification: unknown field": set_spec_fields(evil="x"),
    "specification: extra SAN": set_spec_fields(hosts__1__extraSANs=["etcd.example.net", "bank.example"]),
    "specification: machine ID of another host": set_spec_fields(hosts__0__machineID="cd" * 16),
    "specification: changed cluster name": set_spec_fields(name="other"),
    "specification: without the host": set_spec_fields(
        hosts=[{"name": "infra0", "address": "10.0.0.6", "extraSANs": []}]
    ),
    "specification: the CA's key for this host": set_spec_fields(pki__caKeyHost=HOST),
    "specification: extended validity period": set_spec_fields(pki__certificateValidityPeriod="87600h0m0s"),
    "specification: reformatted": replace_in_file(layout.SPEC_FILE, b'"name": ', b'"name":  '),
    "specification: duplicate key": replace_in_file(layout.SPEC_FILE, b'"name": ', b'"name": "other", "name": '),
    "specification: invalid JSON": plant_file(layout.SPEC_FILE, b"{", layout.MODE_SECRET),
    "specification: deeply nested": plant_file(layout.SPEC_FILE, b"[" * 100_000, layout.MODE_SECRET),
    "specification: a list": plant_file(layout.SPEC_FILE, b"[]\n", layout.MODE_SECRET),
}


@pytest.mark.parametrize("case", HOST_BUNDLE_EDITS)
def test_tampered_host_bundle_is_rejected_alone_and_in_its_change(
    change: Path, case: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = change / f"{HOST}.run"
    monkeypatch.chdir(change)
    replace_bundle(change, path.name, repack_bundle(path, HOST_BUNDLE_EDITS[case]))
    assert fatal_findings(path)
    assert path.name in fatal_locations(change)
    assert not (change / "evil").exists()


def test_inspect_reports_a_tampered_bundle(change: Path, store: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = change / f"{HOST}.run"
    assert main(["inspect", str(path)]) == 0
    path.write_bytes(repack_bundle(path, HOST_BUNDLE_EDITS["replaced health command"]))
    rewrite_checksums(change, store)
    capsys.readouterr()
    assert main(["inspect", str(path), "--json"]) == 6
    assert json.loads(capsys.readouterr().out)["faults"]


BASE_BUNDLE_EDITS: dict[str, BundleEdit] = {
    "replaced health command": plant_file(layout.HEALTH_COMMAND, MALICIOUS_SCRIPT, 0o755),
    "extra line in the drop-in": replace_in_file(
        layout.KUBELET_DROPIN, b"Restart=always", b"ExecStartPre=/evil\nRestart=always"
    ),
    "conf: host name set": set_conf_values(HOST="infra0"),
    "conf: a token": set_conf_values(INITIAL_CLUSTER_TOKEN="evil"),
    "conf: changed state directory": set_conf_values(STATE_DIR="/tmp"),
    "conf: another kubelet": set_conf_values(KUBELET_BINARY="/opt/evil"),
    "specification: hosts": set_spec_fields(hosts=[{"name": "infra0", "address": "10.0.0.6"}]),
    "specification: a token": set_spec_fields(etcd__initialClusterToken="evil"),
    "first boot runs something else": replace_in_file(
        layout.FIRSTBOOT_SERVICE, b"ExecStart=", b"ExecStart=/bin/id\nExecStart="
    ),
    "a certificate": plant_file("/etc/kubernetes/pki/etcd/ca.crt"),
}


@pytest.mark.parametrize("case", BASE_BUNDLE_EDITS)
def test_tampered_base_bundle_is_rejected(change: Path, store: Path, case: str) -> None:
    path = change / "base.run"
    path.write_bytes(repack_bundle(path, BASE_BUNDLE_EDITS[case]))
    rewrite_checksums(change, store)
    assert fatal_findings(path)
    assert main(["inspect", str(path)]) == 6


def list_rendered_offsets(bundle: Bundle) -> list[tuple[str, int]]:
    """Return (file name, offset) for every byte of every rendered file."""
    binary_or_pki = re.compile(r"\.(crt|key)$|^images/.*\.tar$")
    names = [
        name for name in sorted(bundle.destinations) if not binary_or_pki.search(name) and name not in NOT_RENDERED
    ]
    return [(name, offset) for name in names for offset in range(len(bundle.content(name) or b""))]


def modify_byte(bundle: Bundle, name: str, offset: int, rng: random.Random) -> Bundle:
    """Return a copy of ``bundle`` with one byte modified and the manifest checksum updated."""
    content = bytearray(bundle.content(name) or b"")
    content[offset] ^= rng.randrange(1, 256)
    lines = tuple(
        line._replace(sha256=sha256(bytes(content))) if line.destination == name else line for line in bundle.manifest
    )
    return replace(bundle, manifest=lines, files={**bundle.files, layout.payload_path(name): bytes(content)})


@pytest.mark.parametrize("host", [HOST, "base"])
def test_modified_byte_in_a_rendered_file_is_detected(built_change: Path, host: str) -> None:
    bundle, rng = read_bundle(built_change / f"{host}.run", look_into_images=True), random.Random(12)
    assert check_bundle_contents(bundle).faults == ()
    offsets = list_rendered_offsets(bundle)
    assert len(offsets) > 4500
    assert len({name for name, _ in offsets}) >= {HOST: 23, "base": 21}[host]
    for name, offset in rng.sample(offsets, BYTE_SAMPLE_SIZE):
        assert check_bundle_contents(modify_byte(bundle, name, offset, rng)).faults, (name, offset)


def test_stub_with_command_substitution_in_its_label_is_rejected(
    change: Path, store: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = change / f"{HOST}.run"
    monkeypatch.chdir(change)
    bundle = read_bundle(path)
    header = MakeselfStub("", recover_stub_template(bundle.stub)).render_header(
        "etcd $(id > evil), create: infra1", bundle.pieces
    )
    path.write_bytes(header + path.read_bytes()[len(bundle.stub) :])
    rewrite_checksums(change, store)
    assert fatal_findings(path)
    assert main(["inspect", str(path)]) == 6


@pytest.fixture(scope="module")
def single_host_change(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("images")
    image_archives.write_image_archive(
        directory / "etcd.tar", image_archives.make_docker_archive_files(content=image_archives.make_layer(size=9000))
    )
    spec = DETAILED_SPEC | {"hosts": PLAIN_SPEC["hosts"][:1]}
    return build_first_change(directory, spec, "out").directory


IMAGE_LIST_EDITS: dict[str, Callable[[str, str], str]] = {
    "another image": lambda image_list, _: image_list.replace(image_list.split()[0], f"sha256:{'0' * 64}"),
    "another name": lambda image_list, name: image_list.replace(name, "registry.k8s.io/kube-apiserver:v1.31.4"),
    "extra name": lambda image_list, name: image_list + image_list.replace(name, "registry.k8s.io/zzz:1"),
    "missing name": lambda _image_list, _name: "",
}


@pytest.mark.parametrize("case", IMAGE_LIST_EDITS)
def test_image_list_that_does_not_match_the_archives_is_rejected(
    single_host_change: Path, tmp_path: Path, case: str
) -> None:
    """Operators read images/LIST to learn what a host will import, so it must be accurate."""
    change = Path(shutil.copytree(single_host_change, tmp_path / "create"))
    path = change / "infra0.run"
    image_list = (read_bundle(path).content(layout.IMAGE_LIST) or b"").decode()
    replace_bundle(
        change,
        path.name,
        repack_bundle(
            path, plant_file(layout.IMAGE_LIST, IMAGE_LIST_EDITS[case](image_list, image_list.split()[2]).encode())
        ),
    )
    assert fatal_findings(change)
    assert fatal_findings(path)


def test_extra_file_in_the_images_directory_is_rejected(change: Path, store: Path) -> None:
    path = change / f"{HOST}.run"
    path.write_bytes(repack_bundle(path, plant_file("images/evil.txt")))
    rewrite_checksums(change, store)
    assert path.name in fatal_locations(change)
    assert main(["inspect", str(path)]) == 6


def test_bundle_of_another_version_fails_inspect_and_in_a_mixed_change(change: Path, store: Path) -> None:
    path = change / f"{HOST}.run"
    path.write_bytes(repack_bundle(path, set_conf_values(BUNDLEGEN_VERSION="7.0.0")))
    rewrite_checksums(change, store)
    assert main(["inspect", str(path)]) == 6
    assert path.name in fatal_locations(change)  # All bundles of a change must come from the same version.


@pytest.mark.parametrize(
    ("values", "is_partial"),
    [
        ({"BUNDLEGEN_VERSION": "0.3.1"}, False),
        ({"BUNDLEGEN_VERSION": "0.4.0"}, False),
        ({"BUNDLEGEN_VERSION": "latest"}, False),
        ({"FORMAT": "2"}, False),
        ({"BUNDLEGEN_VERSION": "7.0.0"}, True),
        ({"BUNDLEGEN_VERSION": "7.0.0", "FORMAT": "2"}, True),
    ],
)
def test_edited_installer_fails_whatever_version_it_declares(
    values: dict[str, str], is_partial: bool, change: Path, store: Path
) -> None:
    path = change / f"{HOST}.run"
    edit = combine_edits(replace_in_file(layout.INSTALLER, b"\n", b"\n# added\n"), set_conf_values(**values))
    path.write_bytes(repack_bundle(path, edit))
    rewrite_checksums(change, store)
    output = json.loads(run_cli_in_process(change, "verify", path.name, "--json").stdout)
    assert not output["good"]
    assert output["partial"] or not is_partial
    assert main(["verify", str(path), "--full"]) == 6
    assert fatal_findings(change)


def test_change_of_this_version_is_checked_in_full(change: Path) -> None:
    output = json.loads(run_cli_in_process(change, "verify", ".", "--full", "--json").stdout)
    assert (output["good"], output["partial"], output["results"][0]["partial"]) == (True, False, False)
