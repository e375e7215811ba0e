"""The `hygiene` verb, which finds secrets and machine identities in a golden image."""

import base64
import json
import os
import shutil
from pathlib import Path

import pytest

from bundlegen.bundle import stub
from bundlegen.pki import sealed_keys
from tests.support.parametrization import LONG, mark_long_except_sample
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
    "identity", "authorized-keys", "identities", "network", "cloud-init", "signature",
]  # fmt: skip
CLEAN_VERDICTS = dict.fromkeys(CHECKS, "ok") | {"signature": "warning"}  # This image accepts unsigned bundles.
UNLOCK_CODE = sealed_keys.format_unlock_code(0x1234567890ABCDEF1234567890ABCDEF1)
BUNDLE_HEADER = f'#!/bin/sh\nlabel="{stub.format_bundle_label("prod", "create", "infra0")}"\n'
OPENSSH_KEY = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAA\n-----END OPENSSH PRIVATE KEY-----\n"
MACHINE_ID = "0123456789abcdef0123456789abcdef"


def kubeconfig_with_key(kind):
    """Return a kubeconfig that embeds a base64-encoded private key of the given kind."""
    text = base64.b64encode(f"-----BEGIN {kind}PRIVATE KEY-----\nAAAA\n".encode()).decode()
    return f"users:\n- user:\n    client-key-data: {text}\n"


PLANTED = [
    ("private-keys", "/root/notes.txt", PRIVATE_KEY_PEM),
    ("private-keys", "/home/user/.ssh/id_ed25519", OPENSSH_KEY),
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
        ("private-keys", f"/root/.kube/{kind.strip() or 'plain'}", kubeconfig_with_key(kind))
        for kind in ("", "EC ", "RSA ", "DSA ", "OPENSSH ", "ENCRYPTED ")
    ),
    ("private-keys", "/etc/default/in-one-line", f'TLS_KEY="{PRIVATE_KEY_PEM.replace(chr(10), " ")}"\n'),
    ("private-keys", "/etc/default/joined", f"TLS_KEY={PRIVATE_KEY_PEM.replace(chr(10), '')}\n"),
    ("private-keys", "/var/lib/state.json", json.dumps(json.dumps(PRIVATE_KEY_PEM))),
    ("private-keys", "/etc/ssh/ssh_host_ed25519_key.old", OPENSSH_KEY),
    ("private-keys", "/etc/ssh/ssh_host_keys.d/my_key", OPENSSH_KEY),
    ("private-keys", "/key.pem", PRIVATE_KEY_PEM),
    ("private-keys", "/.hidden/key.pem", PRIVATE_KEY_PEM),
    ("private-keys", "/data/backup/key.pem", PRIVATE_KEY_PEM),
    ("private-keys", "/boot/key.pem", PRIVATE_KEY_PEM),
    ("ssh-host-keys", "/etc/ssh/ssh_host_ed25519_key", OPENSSH_KEY),
    ("certificates", f"{PKI}/etcd/server.crt", "x"),
    ("certificates", f"{PKI}/apiserver-etcd-client.crt", "x"),
    ("certificates", "/var/lib/kubelet/pki/kubelet.crt", "x"),
    ("etcd-data", "/var/lib/etcd/member/snap/db", "x"),
    ("etcd-data", "/var/lib/etcd/.hidden", "x"),
    ("etcd-data", "/var/lib/etcd.bundlegen-20260101T000000Z/member/wal/0.wal", "x"),
    ("etcd-data", "/srv/elsewhere/member/snap/db", "x"),
    ("machine-id", "/etc/machine-id", f"{MACHINE_ID}\n"),
    ("machine-id", "/var/lib/dbus/machine-id", f"{MACHINE_ID}\n"),
    ("receipts", f"{CLUSTER_STATE_DIR}/receipts/20260101T000000Z-install.json", "{}"),
    ("receipts", f"{CLUSTER_STATE_DIR}/generations/0001/journal", "x"),
    ("receipts", f"{GOLDEN_STATE_DIR}/transaction/journal", "x"),
    ("unlock-codes", "/root/codes", f"HOST    UNLOCK CODE\ninfra0  {UNLOCK_CODE}\n"),
    ("bundles", "/root/infra0.run", BUNDLE_HEADER),
    ("bundles", "/var/lib/bundlegen-firstboot/infra0.run.txt", BUNDLE_HEADER),
    ("bundles", "/root/renamed", BUNDLE_HEADER),
    ("bundles", "/root/large", BUNDLE_HEADER + "\0" * (3 << 20)),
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
    ("identities", "/etc/nvme/hostid", f"{MACHINE_ID}\n"),
    ("identities", "/etc/nvme/hostnqn", f"nqn.2014-08.org.nvmexpress:uuid:{MACHINE_ID}\n"),
    ("identities", "/var/lib/systemd/random-seed", "x" * 32),
    ("identities", "/var/lib/systemd/credential.secret", "x" * 32),
    ("identities", "/var/lib/NetworkManager/secret_key", "x" * 32),
    ("identities", "/var/lib/dhcp/dhclient.eth0.leases", "lease {}\n"),
    ("cloud-init", "/var/lib/cloud/instances/i-1/obj.pkl", "x"),
    ("cloud-init", "/var/lib/cloud/data/instance-id", "i-1\n"),
]
SHARD_COUNT = 4


def run_checks(root, work, *args):
    """Run `hygiene --json` and return the checks by name."""
    result = run_hygiene(root, work, "hygiene", "--json", *args)
    document = json.loads(result.stdout)
    assert result.returncode == document["exitCode"]
    return {check["name"]: check for check in document["checks"]}


def get_verdicts(root, work, *args):
    return {name: check["verdict"] for name, check in run_checks(root, work, *args).items()}


def test_freshly_baked_image_passes_and_is_not_modified(baked, tmp_path):
    before = snapshot_tree(baked)
    for args in (("hygiene",), ("bake", "--check")):
        result = run_hygiene(baked, tmp_path / "work", *args)
        assert result.returncode == 0, result.stdout
        *rows, summary, _ = result.stdout.splitlines()
        assert [row.split()[1] for row in rows if row[2] != " "] == CHECKS
        assert summary.startswith("Not checked: network. ")
    results = run_checks(baked, tmp_path / "work")
    states = dict.fromkeys(CHECKS, "checked") | {"network": "not-checked"}
    assert {name: check["state"] for name, check in results.items()} == states
    assert {name: check["verdict"] for name, check in results.items()} == CLEAN_VERDICTS
    assert snapshot_tree(baked) == before


@pytest.mark.parametrize("content", ["", "uninitialized\n", None])
def test_unset_machine_id_passes(baked, tmp_path, content):
    if content is not None:
        (baked / "etc/machine-id").write_text(content)
    (baked / "var/lib/dbus").mkdir()
    (baked / "var/lib/dbus/machine-id").symlink_to("/etc/machine-id")
    assert run_hygiene(baked, tmp_path / "work").returncode == 0


def test_harmless_lookalikes_pass(baked, tmp_path):
    for path, content in {
        "usr/local/lib/tool.py": 'if b"-----BEGIN PRIVATE KEY-----" in text:\n    pass\n',
        "etc/ssh/ssh_host_ed25519_key.pub": "ssh-ed25519 AAAA\n",
        "root/base.run": f'#!/bin/sh\nlabel="{stub.format_bundle_label("prod", "create", "")}"\n',
        "opt/driver.run": '#!/bin/sh\nlabel="some driver: 1.0"\n',
        "var/lib/etcd/lost+found/.keep": "",
        "usr/local/lib/tables.so": f"\0x{UNLOCK_CODE}\0{UNLOCK_CODE}0\0",
        "root/.ssh/authorized_keys": "",
        "etc/nvme/hostid": "",
        "etc/iscsi/initiatorname.iscsi": "# generated at the first boot\nGenerateName=yes\n",
        "var/lib/cloud/seed/nocloud/meta-data": "",
        "home/user/words": f"{UNLOCK_CODE[:-1]}{'0' if UNLOCK_CODE[-1] != '0' else '1'}\n",
    }.items():
        (baked / path).parent.mkdir(parents=True, exist_ok=True)
        (baked / path).write_text(content)
    result = run_hygiene(baked, tmp_path / "work")
    assert result.returncode == 0, result.stdout


@pytest.mark.parametrize("shard", range(SHARD_COUNT))
def test_planted_file_fails_matching_check(baked, tmp_path, shard):
    planted = PLANTED[shard::SHARD_COUNT]
    for _, path, content in planted:
        location = baked / path[1:]
        location.parent.mkdir(parents=True, exist_ok=True)
        location.write_text(content)
    results = run_checks(baked, tmp_path / "work")
    failed = dict.fromkeys((name for name, _, _ in planted), "failed")
    assert {name: check["verdict"] for name, check in results.items()} == CLEAN_VERDICTS | failed
    for name, path, _ in planted:
        # The finding names either the file or one of its parent directories.
        assert any(f" {location} " in f"{results[name]['text']} " for location in (path, *Path(path).parents[:-1])), (
            path
        )


@pytest.mark.long("test_hygiene_allowed.py covers exceptions")
def test_failed_check_is_printed_and_can_be_ignored(baked, tmp_path):
    (baked / "key.pem").write_text(PRIVATE_KEY_PEM)
    result = run_hygiene(baked, tmp_path / "work")
    assert result.returncode == 11
    assert "  failed   private-keys   " in result.stdout
    ignored = run_hygiene(baked, tmp_path / "work", "hygiene", "--ignore", "private-keys")
    assert ignored.returncode == 0
    assert "(ignored because of --ignore)" in ignored.stdout


@pytest.mark.parametrize("target", mark_long_except_sample(["/data/home", "data/home", "var/home"], 1))
def test_symlinked_directory_is_searched(baked, tmp_path, target):
    (baked / "home").symlink_to(target)
    location = baked / target.lstrip("/") / "user"
    location.mkdir(parents=True)
    (location / "key").write_text(PRIVATE_KEY_PEM)
    assert get_verdicts(baked, tmp_path / "work")["private-keys"] == "failed"


@pytest.mark.parametrize("target", ["../var/lib/id", "/var/lib/id"])
def test_symlinked_machine_id_is_found(baked, tmp_path, target):
    (baked / "var/lib/id").write_text(f"{MACHINE_ID}\n")
    (baked / "etc/machine-id").unlink(missing_ok=True)
    (baked / "etc/machine-id").symlink_to(target)
    assert get_verdicts(baked, tmp_path / "work")["machine-id"] == "failed"


def test_scan_handles_special_files_and_hostile_names(baked, tmp_path):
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


@pytest.mark.long("test_planted_file_fails_matching_check covers these checks")
def test_host_specific_image_fails(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("baking needs root")
    root = make_root_tree(tmp_path / "image")
    assert run_bake(root, Payload(), work=tmp_path / "work").returncode == 0
    results = get_verdicts(root, tmp_path / "work")
    assert {check for check, verdict in results.items() if verdict != CLEAN_VERDICTS[check]} == {
        "private-keys",
        "certificates",
        "identity",
    }


def test_long_list_of_findings_is_truncated(baked, tmp_path):
    for number in range(14):
        (baked / f"root/key{number:02d}").write_text(PRIVATE_KEY_PEM)
    result = run_hygiene(baked, tmp_path / "work")
    assert " and 4 more\n" in result.stdout
    assert result.stdout.count("/root/key") == 10


def test_ignoring_unknown_check_is_usage_error(baked, tmp_path):
    result = run_hygiene(baked, tmp_path / "work", "hygiene", "--ignore", "swap")
    assert result.returncode == 2


@pytest.mark.long("test_no_check_that_needs_the_scan_passes_without_its_tools also runs the baked installer")
def test_baked_installer_scans_running_system_without_bundle(host):
    assert host.run(host.unpack(BasePayload()), "bake").returncode == 0
    shutil.rmtree(host.path("/run/bundlegen-unpack.1.x"))
    host.path("/etc/machine-id").write_text("")
    host.unmount_interpreter()
    result = host.run(f"{GOLDEN_STATE_DIR}/bundle", "hygiene")
    assert result.returncode == 0, result.stdout
    host.write("/root/key", PRIVATE_KEY_PEM)
    assert host.run(f"{GOLDEN_STATE_DIR}/bundle", "hygiene").returncode == 11
    assert host.read_stub("calls") == ""


@pytest.mark.parametrize(
    ("tool", "script"),
    [("find", None), *(pytest.param(tool, "#!/bin/sh\nexit 1\n", marks=LONG) for tool in ("find", "xargs"))],
    ids=["missing find", "broken find", "broken xargs"],
)
def test_no_check_that_needs_the_scan_passes_without_its_tools(host, tool, script):
    assert host.run(host.unpack(BasePayload()), "bake").returncode == 0
    host.path("/etc/machine-id").write_text("")
    host.write("/var/stub/tool", script or "").chmod(0o755 if script else 0o644)
    host.execute("/usr/bin/mount", "--bind", "/var/stub/tool", f"/usr/bin/{tool}")
    checks = json.loads(host.run(f"{GOLDEN_STATE_DIR}/bundle", "hygiene", "--json").stdout)["checks"]
    unchecked = {check["name"]: check["verdict"] for check in checks if check["state"] == "not-checked"}
    unchecked.pop("network", None)
    assert unchecked == {"private-keys": "failed", "unlock-codes": "failed", "bundles": "failed", "etcd-data": "ok"}


@pytest.mark.long("few images have several file systems")
def test_tmpfs_mount_is_not_searched(host):
    assert host.run(host.unpack(BasePayload()), "bake").returncode == 0
    host.path("/etc/machine-id").write_text("")
    host.unmount_interpreter()
    host.path("/srv/memory").mkdir(parents=True)
    host.execute("/usr/bin/mount", "-t", "tmpfs", "tmpfs", "/srv/memory")
    host.write("/srv/memory/key", PRIVATE_KEY_PEM)
    result = host.run(f"{GOLDEN_STATE_DIR}/bundle", "hygiene")
    assert result.returncode == 0, result.stdout
