"""hygiene: each thing that must not be in an image that is shared fails by its name; what is baked passes."""

import base64
import json
import os
import shutil
from pathlib import Path

import pytest

from bundlegen.bundle import stub
from bundlegen.pki import sealing
from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.image_baking import make_root_tree, run_bake, snapshot_tree
from tests.support.shell.image_hygiene import PRIVATE_KEY_PEM, baked, baked_once, run_hygiene
from tests.support.shell.payload import (
    CLUSTER_STATE_DIR,
    GOLDEN_STATE_DIR,
    KUBEADM_CONFIG,
    PKI,
    POD_MANIFEST,
    BasePayload,
    Payload,
)

__all__ = ["baked", "baked_once"]

CHECKS = [
    "private-keys", "ssh-host-keys", "certificates", "etcd-data", "machine-id", "receipts", "unlock-codes", "bundles",
    "identity", "authorized-keys", "identities", "cloud-init", "signature",
]  # fmt: skip
CODE = sealing.format_unlock_code(0x1234567890ABCDEF1234567890ABCDEF1)
LABEL = f'#!/bin/sh\nlabel="{stub.format_bundle_label("prod", "create", "infra0")}"\n'
OPENSSH = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAA\n-----END OPENSSH PRIVATE KEY-----\n"
ID = "0123456789abcdef0123456789abcdef"


def encoded(kind):
    """A key as a kubeconfig has it."""
    text = base64.b64encode(f"-----BEGIN {kind}PRIVATE KEY-----\nAAAA\n".encode()).decode()
    return f"users:\n- user:\n    client-key-data: {text}\n"


PLANTED = [
    ("private-keys", "/root/notes.txt", PRIVATE_KEY_PEM),
    ("private-keys", "/home/user/.ssh/id_ed25519", OPENSSH),
    (
        "private-keys",
        "/opt/app/config.yaml",
        "tls:\n  key: |\n" + "".join(f"    {line}\n" for line in PRIVATE_KEY_PEM.splitlines()),
    ),
    ("private-keys", "/srv/account.json", json.dumps({"private_key": PRIVATE_KEY_PEM})),
    ("private-keys", "/var/lib/cloud/a file with spaces", PRIVATE_KEY_PEM.replace("\n", "\r\n")),
    ("private-keys", "/usr/local/share/binary", "\0\1\2" + PRIVATE_KEY_PEM),
    ("private-keys", f"{PKI}/etcd/server.key", PRIVATE_KEY_PEM),
    *(
        ("private-keys", f"/root/.kube/{kind.strip() or 'plain'}", encoded(kind))
        for kind in ("", "EC ", "RSA ", "DSA ", "OPENSSH ", "ENCRYPTED ")
    ),
    ("private-keys", "/etc/default/in-one-line", f'TLS_KEY="{PRIVATE_KEY_PEM.replace(chr(10), " ")}"\n'),
    ("private-keys", "/etc/default/joined", f"TLS_KEY={PRIVATE_KEY_PEM.replace(chr(10), '')}\n"),
    ("private-keys", "/var/lib/state.json", json.dumps(json.dumps(PRIVATE_KEY_PEM))),
    ("private-keys", "/etc/ssh/ssh_host_ed25519_key.old", OPENSSH),
    ("private-keys", "/etc/ssh/ssh_host_keys.d/my_key", OPENSSH),
    ("private-keys", "/key.pem", PRIVATE_KEY_PEM),
    ("private-keys", "/.hidden/key.pem", PRIVATE_KEY_PEM),
    ("private-keys", "/data/backup/key.pem", PRIVATE_KEY_PEM),
    ("private-keys", "/boot/key.pem", PRIVATE_KEY_PEM),
    ("ssh-host-keys", "/etc/ssh/ssh_host_ed25519_key", OPENSSH),
    ("certificates", f"{PKI}/etcd/server.crt", "x"),
    ("certificates", f"{PKI}/apiserver-etcd-client.crt", "x"),
    ("certificates", "/var/lib/kubelet/pki/kubelet.crt", "x"),
    ("etcd-data", "/var/lib/etcd/member/snap/db", "x"),
    ("etcd-data", "/var/lib/etcd/.hidden", "x"),
    ("etcd-data", "/var/lib/etcd.bundlegen-20260101T000000Z/member/wal/0.wal", "x"),
    ("etcd-data", "/srv/elsewhere/member/snap/db", "x"),
    ("machine-id", "/etc/machine-id", f"{ID}\n"),
    ("machine-id", "/var/lib/dbus/machine-id", f"{ID}\n"),
    ("receipts", f"{CLUSTER_STATE_DIR}/receipts/20260101T000000Z-install.json", "{}"),
    ("receipts", f"{CLUSTER_STATE_DIR}/generations/0001/journal", "x"),
    ("receipts", f"{GOLDEN_STATE_DIR}/transaction/journal", "x"),
    ("unlock-codes", "/root/codes", f"HOST    UNLOCK CODE\ninfra0  {CODE}\n"),
    ("bundles", "/root/infra0.run", LABEL),
    ("bundles", "/var/lib/bundlegen-firstboot/infra0.run.txt", LABEL),
    ("bundles", "/root/renamed", LABEL),
    ("bundles", "/root/large", LABEL + "\0" * (3 << 20)),
    ("bundles", "/tmp/infra0.run.002", "x"),
    ("bundles", "/tmp/bundlegen-unpack.99.x/MANIFEST", "x"),
    ("bundles", "/root/infra0/bundle.conf", "FORMAT='1'\nHOST='infra0'\n"),
    ("identity", KUBEADM_CONFIG, "x"),
    ("identity", POD_MANIFEST, "x"),
    ("identity", f"{CLUSTER_STATE_DIR}/bundle/bundle.conf", "x"),
    ("authorized-keys", "/root/.ssh/authorized_keys", "ssh-ed25519 AAAA me\n"),
    ("authorized-keys", "/home/user/.ssh/authorized_keys2", "ssh-ed25519 AAAA me\n"),
    ("identities", "/etc/ssh/ssh_host_ed25519_key-cert.pub", "ssh-ed25519-cert-v01@openssh.com AAAA\n"),
    ("identities", "/etc/iscsi/initiatorname.iscsi", "InitiatorName=iqn.1993-08.org.debian:01:1\n"),
    ("identities", "/etc/nvme/hostid", f"{ID}\n"),
    ("identities", "/etc/nvme/hostnqn", f"nqn.2014-08.org.nvmexpress:uuid:{ID}\n"),
    ("identities", "/var/lib/systemd/random-seed", "x" * 32),
    ("identities", "/var/lib/systemd/credential.secret", "x" * 32),
    ("identities", "/var/lib/NetworkManager/secret_key", "x" * 32),
    ("identities", "/var/lib/dhcp/dhclient.eth0.leases", "lease {}\n"),
    ("cloud-init", "/var/lib/cloud/instances/i-1/obj.pkl", "x"),
    ("cloud-init", "/var/lib/cloud/data/instance-id", "i-1\n"),
]
SHARES = 4


def checks(root, work, *words):
    """What each check says, by its name."""
    done = run_hygiene(root, work, "hygiene", "--json", *words)
    found = json.loads(done.stdout)
    assert done.returncode == found["exitCode"]
    return {check["name"]: check for check in found["checks"]}


def verdicts(root, work, *words):
    return {name: check["verdict"] for name, check in checks(root, work, *words).items()}


def test_what_was_baked_passes(baked, tmp_path):
    before = snapshot_tree(baked)
    for words in (("hygiene",), ("bake", "--check")):
        done = run_hygiene(baked, tmp_path / "work", *words)
        assert done.returncode == 0, done.stdout
        assert [line.split()[1] for line in done.stdout.splitlines()[:-1]] == CHECKS
    assert verdicts(baked, tmp_path / "work") == dict.fromkeys(CHECKS, "ok")
    assert snapshot_tree(baked) == before


@pytest.mark.parametrize("content", ["", "uninitialized\n", None])
def test_machine_ids_that_are_none(baked, tmp_path, content):
    if content is not None:
        (baked / "etc/machine-id").write_text(content)
    (baked / "var/lib/dbus").mkdir()
    (baked / "var/lib/dbus/machine-id").symlink_to("/etc/machine-id")
    assert run_hygiene(baked, tmp_path / "work").returncode == 0


def test_what_is_no_secret_passes(baked, tmp_path):
    """What speaks of keys, public keys, the bundle for images, an empty data folder, other programs' archives."""
    for path, content in {
        "usr/local/lib/tool.py": 'if b"-----BEGIN PRIVATE KEY-----" in text:\n    pass\n',
        "etc/ssh/ssh_host_ed25519_key.pub": "ssh-ed25519 AAAA\n",
        "root/base.run": f'#!/bin/sh\nlabel="{stub.format_bundle_label("prod", "create", "")}"\n',
        "opt/driver.run": '#!/bin/sh\nlabel="some driver: 1.0"\n',
        "var/lib/etcd/lost+found/.keep": "",
        "usr/local/lib/tables.so": f"\0x{CODE}\0{CODE}0\0",
        "root/.ssh/authorized_keys": "",
        "etc/nvme/hostid": "",
        "etc/iscsi/initiatorname.iscsi": "# drawn at the first boot\nGenerateName=yes\n",
        "var/lib/cloud/seed/nocloud/meta-data": "",
        "home/user/words": f"{CODE[:-1]}{'0' if CODE[-1] != '0' else '1'}\n",
    }.items():
        (baked / path).parent.mkdir(parents=True, exist_ok=True)
        (baked / path).write_text(content)
    done = run_hygiene(baked, tmp_path / "work")
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize("share", range(SHARES))
def test_what_is_planted_fails_by_its_name(baked, tmp_path, share):
    planted = PLANTED[share::SHARES]
    for _, path, content in planted:
        place = baked / path[1:]
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(content)
    found = checks(baked, tmp_path / "work")
    failed = dict.fromkeys((name for name, _, _ in planted), "failed")
    assert {name: said["verdict"] for name, said in found.items()} == dict.fromkeys(CHECKS, "ok") | failed
    for name, path, _ in planted:
        # it is named, or the folder that it is in
        assert any(f" {place} " in f"{found[name]['text']} " for place in (path, *Path(path).parents[:-1])), path


@pytest.mark.long("test_hygiene_allowed.py")
def test_what_is_found_is_said_and_can_be_ignored(baked, tmp_path):
    (baked / "key.pem").write_text(PRIVATE_KEY_PEM)
    done = run_hygiene(baked, tmp_path / "work")
    assert done.returncode == 11
    assert "  failed   private-keys   " in done.stdout
    ignored = run_hygiene(baked, tmp_path / "work", "hygiene", "--ignore", "private-keys")
    assert ignored.returncode == 0
    assert "(ignored because of --ignore)" in ignored.stdout


@pytest.mark.parametrize("target", mark_long_except_sample(["/data/home", "data/home", "var/home"], 1))
def test_a_place_that_is_a_link_is_searched(baked, tmp_path, target):
    (baked / "home").symlink_to(target)
    place = baked / target.lstrip("/") / "user"
    place.mkdir(parents=True)
    (place / "key").write_text(PRIVATE_KEY_PEM)
    assert verdicts(baked, tmp_path / "work")["private-keys"] == "failed"


@pytest.mark.parametrize("target", ["../var/lib/id", "/var/lib/id"])
def test_a_machine_id_behind_a_link_is_found(baked, tmp_path, target):
    (baked / "var/lib/id").write_text(f"{ID}\n")
    (baked / "etc/machine-id").unlink(missing_ok=True)
    (baked / "etc/machine-id").symlink_to(target)
    assert verdicts(baked, tmp_path / "work")["machine-id"] == "failed"


def test_odd_trees_are_walked_through(baked, tmp_path):
    """What would never end, or cannot be opened, and a name that looks like one of our own lines."""
    (baked / "root/endless.run").touch()
    os.truncate(baked / "root/endless.run", 1 << 40)
    os.mkfifo(baked / "root/pipe.run")
    (baked / "root/loop").symlink_to("loop")
    (baked / "loop").symlink_to("/loop")
    (baked / "root/nowhere").symlink_to("/nowhere")
    assert run_hygiene(baked, tmp_path / "work").returncode == 0
    (baked / "root/a\n  ok       private-keys   none\x1b[2J").write_text(PRIVATE_KEY_PEM)
    lines = run_hygiene(baked, tmp_path / "work").stdout.splitlines()
    assert [line.split()[:2] for line in lines if "private-keys" in line] == [["failed", "private-keys"]]
    assert not any("\x1b" in line for line in lines)


@pytest.mark.long("test_what_is_planted_fails_by_its_name")
def test_an_image_of_one_host_is_not_to_be_shared(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("baking needs root")
    root = make_root_tree(tmp_path / "image")
    assert run_bake(root, Payload(), work=tmp_path / "work").returncode == 0
    found = verdicts(root, tmp_path / "work")
    assert {check for check, verdict in found.items() if verdict != "ok"} == {
        "private-keys",
        "certificates",
        "identity",
    }


def test_many_files_are_named_in_part(baked, tmp_path):
    for number in range(14):
        (baked / f"root/key{number:02d}").write_text(PRIVATE_KEY_PEM)
    done = run_hygiene(baked, tmp_path / "work")
    assert " and 4 more\n" in done.stdout
    assert done.stdout.count("/root/key") == 10


def test_an_unknown_name_is_refused(baked, tmp_path):
    done = run_hygiene(baked, tmp_path / "work", "hygiene", "--ignore", "swap")
    assert done.returncode == 2


@pytest.mark.long("test_what_cannot_be_told_is_not_good runs the copy")
def test_by_the_copy_that_is_left(host):
    """In the builder machine itself, where the bundle has gone; and from outside, on a tree."""
    assert host.run(host.unpack(BasePayload()), "bake").returncode == 0
    shutil.rmtree(host.path("/run/bundlegen-unpack.1.x"))
    host.path("/etc/machine-id").write_text("")
    host.unmount_interpreter()
    done = host.run(f"{GOLDEN_STATE_DIR}/bundle", "hygiene")
    assert done.returncode == 0, done.stdout
    host.write("/root/key", PRIVATE_KEY_PEM)
    assert host.run(f"{GOLDEN_STATE_DIR}/bundle", "hygiene").returncode == 11
    assert host.read_stub("calls") == ""


def test_what_cannot_be_told_is_not_good(host):
    """Without find, xargs and grep nobody knows."""
    assert host.run(host.unpack(BasePayload()), "bake").returncode == 0
    host.path("/etc/machine-id").write_text("")
    host.write("/var/stub/nothing")
    host.execute("/usr/bin/mount", "--bind", "/var/stub/nothing", "/usr/bin/find")
    done = host.run(f"{GOLDEN_STATE_DIR}/bundle", "hygiene", "--json")
    found = {check["name"]: check["verdict"] for check in json.loads(done.stdout)["checks"]}
    assert {name for name, verdict in found.items() if verdict == "failed"} == {
        "private-keys",
        "unlock-codes",
        "bundles",
    }


@pytest.mark.long("few images have several disks")
def test_other_disks_are_searched_and_what_is_no_disk_is_not(host):
    """A disk of its own below /var belongs to the image; a share, another tree's /proc or memory does not."""
    assert host.run(host.unpack(BasePayload()), "bake").returncode == 0
    host.path("/etc/machine-id").write_text("")
    host.unmount_interpreter()
    host.path("/srv/memory").mkdir(parents=True)
    host.execute("/usr/bin/mount", "-t", "tmpfs", "tmpfs", "/srv/memory")
    host.write("/srv/memory/key", PRIVATE_KEY_PEM)
    done = host.run(f"{GOLDEN_STATE_DIR}/bundle", "hygiene")
    assert done.returncode == 0, done.stdout
