"""The `bake` verb, which installs files into a golden image without starting anything."""

import os
import shutil
import subprocess

import pytest

from tests.support.prerequisites import require_command
from tests.support.shell.image_baking import MULTI_USER_WANTS, make_root_tree, run_bake, snapshot_tree
from tests.support.shell.payload import (
    CLUSTER_STATE_DIR,
    DROP_IN,
    GOLDEN_STATE_DIR,
    GUARD,
    HEALTH,
    KUBELET_CONFIG,
    PKI,
    POD_MANIFEST,
    BasePayload,
    Payload,
    fast_install_script,
)

UNIT = "/etc/systemd/system/bundlegen-firstboot.service"
SSH_UNIT = "/etc/systemd/system/bundlegen-ssh-host-keys.service"
PRESETS = "/etc/systemd/system-preset/00-bundlegen.preset"
DROP_DIR = "/var/lib/bundlegen-firstboot"
SETTINGS = "/etc/bundlegen/firstboot.conf"
TIMERS = {f"/etc/systemd/system/bundlegen-health.{kind}" for kind in ("service", "timer")}
BUNDLE_COPY_FILES = {"install.sh", "image.sh", "bundle.conf", "MANIFEST"}
SERVICE_COMMANDS = ("systemctl", "kubelet", "kubeadm", "ctr", "crictl", "podman", "containerd")

CHROOT_SCRIPT = """
mkdir "$0" && mount -t tmpfs tmpfs "$0" && mkdir "$0"/{usr,etc,dev,payload} && touch "$0/dev/null"
mount --rbind /usr "$0/usr" && mount --bind "$1" "$0/payload" && mount --bind /dev/null "$0/dev/null"
for name in bin sbin lib lib64; do [[ ! -L /$name ]] || cp -a "/$name" "$0/"; done
chroot "$0" /bin/bash -p /payload/install.sh bake
"""


@pytest.fixture
def root(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("baking needs root")
    return make_root_tree(tmp_path / "image")


def test_base_bundle_installs_only_shared_files(root, tmp_path):
    before = snapshot_tree(root)
    payload = BasePayload()
    result = run_bake(root, payload, work=tmp_path / "work")
    assert result.returncode == 0, result.stderr
    after = snapshot_tree(root)
    new = {path for path in after.keys() - before.keys() if not (root / path[1:]).is_dir()}
    copies = {f"{GOLDEN_STATE_DIR}/bundle/{name}" for name in BUNDLE_COPY_FILES}
    links = {f"{MULTI_USER_WANTS}/bundlegen-firstboot.service", f"{MULTI_USER_WANTS}/kubelet.service"}
    assert new == {KUBELET_CONFIG, DROP_IN, HEALTH, GUARD, UNIT, SSH_UNIT, PRESETS, SETTINGS, *TIMERS, *copies, *links}
    assert {path: attributes for path, attributes in after.items() if path in before} == before
    for path, (mode, data) in payload.files.items():
        if path.startswith("/"):
            assert (root / path[1:]).read_bytes() == data
            assert f"0{(root / path[1:]).stat().st_mode & 0o7777:o}" == mode
    targets = {path.name: str(path.readlink()) for path in (root / MULTI_USER_WANTS[1:]).iterdir()}
    assert targets == {
        "kubelet.service": "/usr/lib/systemd/system/kubelet.service",
        "bundlegen-firstboot.service": UNIT,
    }
    modes = {
        path: (root / path[1:]).stat().st_mode & 0o7777
        for path in (GOLDEN_STATE_DIR, f"{GOLDEN_STATE_DIR}/bundle/bundle.conf", MULTI_USER_WANTS, DROP_DIR)
    }
    assert list(modes.values()) == [0o700, 0o600, 0o755, 0o700]


@pytest.mark.parametrize("mode", ["kubeadm", "rendered"])
def test_host_bundle_installs_everything_except_pod_manifest(root, tmp_path, mode):
    payload = Payload(mode=mode)
    result = run_bake(root, payload, work=tmp_path / "work")
    assert result.returncode == 0, result.stderr
    placed = {path for path in payload.files if path.startswith("/")} - {POD_MANIFEST}
    assert {path for path in placed if not (root / path[1:]).is_file()} == set()
    assert (root / PKI[1:] / "etcd/server.key").stat().st_mode & 0o7777 == 0o600
    assert not (root / POD_MANIFEST[1:]).exists()
    assert not (root / "var/lib/etcd").exists()
    copy = root / CLUSTER_STATE_DIR[1:] / "bundle"
    kept = {str(path.relative_to(copy)) for path in copy.rglob("*") if path.is_file()}
    assert kept == BUNDLE_COPY_FILES | ({f"files{POD_MANIFEST}"} if mode == "rendered" else set())
    assert [path.name for path in (root / CLUSTER_STATE_DIR[1:]).iterdir()] == ["bundle"]


def test_baking_same_bundle_twice_produces_identical_images(tmp_path):
    """Compare the content, mode, owner and mtime of files, and the mtime of new directories."""
    if os.geteuid() != 0:
        pytest.skip("baking needs root")
    trees = []
    payload = Payload()
    for name in ("one", "another"):
        directory = make_root_tree(tmp_path / name)
        for path in sorted(directory.rglob("*")):
            os.utime(path, (1_000_000_000, 1_000_000_000))
        old = {str(path.relative_to(directory)) for path in directory.rglob("*")}
        assert run_bake(directory, payload, work=tmp_path / "work").returncode == 0
        tree = snapshot_tree(directory)
        new = [path for path in directory.rglob("*") if path.is_dir() and str(path.relative_to(directory)) not in old]
        trees.append((tree, {str(path.relative_to(directory)): path.stat().st_mtime_ns for path in new}))
    assert trees[0] == trees[1]
    assert set(trees[0][1].values()) == {315532800 * 10**9}


@pytest.mark.long("the test of identical images covers a repeated bake")
def test_second_bake_changes_nothing(root, tmp_path):
    assert run_bake(root, BasePayload(), work=tmp_path / "work").returncode == 0
    (root / SETTINGS[1:]).write_text("WAIT='7'\n")
    before = snapshot_tree(root)
    result = run_bake(root, BasePayload(), work=tmp_path / "work")
    assert result.returncode == 0, result.stderr
    assert "placed" not in result.stdout
    assert snapshot_tree(root) == before


def test_bake_starts_no_service_and_opens_no_connection(root, tmp_path):
    require_command("strace")
    work, log = tmp_path / "work", tmp_path / "trace"
    payload = BasePayload().write(work)
    args = [
        "strace",
        "-f",
        "-qq",
        "-e",
        "trace=execve,connect",
        "-o",
        str(log),
        "/bin/bash",
        "-p",
        str(payload / "install.sh"),
    ]
    result = subprocess.run(
        [*args, "bake", "--root", str(root)], capture_output=True, text=True, timeout=300, check=False
    )
    assert result.returncode == 0, result.stderr
    calls = log.read_text().splitlines()
    programs = {line.split('"')[1].rsplit("/", 1)[-1] for line in calls if "execve(" in line and line.endswith("= 0")}
    assert {"bash", "mv", "sync"} <= programs
    assert not programs & set(SERVICE_COMMANDS)
    assert [line for line in calls if "connect(" in line and "nscd" not in line] == []


@pytest.mark.long("few image builders use a chroot")
def test_bake_succeeds_without_systemd_or_kubelet(host):
    for name in SERVICE_COMMANDS:
        host.path(f"/var/stub/bin/{name}").unlink(missing_ok=True)
    shutil.rmtree(host.path("/run/systemd"))
    result = host.run(host.unpack(BasePayload()), "bake")
    assert result.returncode == 0, result.stderr
    assert host.path(f"{MULTI_USER_WANTS}/bundlegen-firstboot.service").is_symlink()


def test_bake_refuses_chroot_without_proc(tmp_path):
    if os.geteuid() != 0:
        pytest.skip("chroot needs root")
    jail = tmp_path / "jail"
    work = BasePayload().write(tmp_path / "work")
    command = ["unshare", "--mount", "/bin/bash", "-c", CHROOT_SCRIPT, str(jail), str(work)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 11, result.stdout + result.stderr


@pytest.mark.parametrize(
    ("planted", "message"),
    [
        ("/var/lib/etcd/member/snap/db", "/var/lib/etcd/member exists"),
        (POD_MANIFEST, f"{POD_MANIFEST} exists"),
        ("/var/lib/bundlegen/other/generations/0001/journal", "/var/lib/bundlegen/other/generations exists"),
    ],
)
def test_bake_refuses_tree_that_contains_member(root, tmp_path, planted, message):
    (root / planted[1:]).parent.mkdir(parents=True)
    (root / planted[1:]).write_text("x")
    before = snapshot_tree(root)
    result = run_bake(root, BasePayload(), work=tmp_path / "work")
    assert result.returncode == 11
    assert message in result.stderr
    assert snapshot_tree(root) == before


def test_bake_refuses_when_etcd_is_running(host):
    host.spawn("etcd", "-c", "import time; time.sleep(1000)", "--data-dir=/var/lib/etcd")
    host.wait_until(
        lambda: b"--data-dir" in b"".join(path.read_bytes() for path in host.path("/proc").glob("[0-9]*/cmdline"))
    )
    before = host.tree(times=True)
    result = host.run(host.unpack(BasePayload()), "bake")
    assert result.returncode == 11
    assert host.tree(times=True) == before


def test_bake_refuses_masked_kubelet(root, tmp_path):
    (root / "etc/systemd/system/kubelet.service").symlink_to("/dev/null")
    before = snapshot_tree(root)
    result = run_bake(root, BasePayload(), work=tmp_path / "work")
    assert result.returncode == 11
    assert snapshot_tree(root) == before


@pytest.mark.parametrize("key", ["HOST", "MEMBERS", "INITIAL_CLUSTER_TOKEN"])
def test_base_bundle_with_host_identity_is_reported_as_damaged(root, tmp_path, key):
    payload = BasePayload()
    payload.conf[key] = Payload().conf[key]
    result = run_bake(root, payload, work=tmp_path / "work")
    assert result.returncode == 12


def test_identify_describes_bundle_and_exits_by_host_match(host):
    members = {"infra0": "10.0.0.6", "infra1": "10.0.0.7"}
    for name, code in (("infra0", 0), ("infra1", 10)):
        directory = host.unpack(Payload(host=name, members=members))
        result = host.run(directory, "identify")
        assert result.returncode == code
        fields = dict(line.split(" ", 1) for line in result.stdout.splitlines())
        digest = subprocess.run(
            ["sha256sum", host.path(f"{directory}/MANIFEST")], capture_output=True, text=True, check=True
        )
        assert fields == {
            "kind": "host", "host": name, "address": members[name], "cluster": "test", "change": "create",
            "valid-from": Payload().conf["NOT_BEFORE"], "digest": digest.stdout.split()[0],
        }  # fmt: skip
    host.path(f"{directory}/bundle.conf").write_text("FORMAT='1'\n")
    assert host.run(directory, "identify").returncode == 12


def test_installer_contains_no_private_key_marker():
    """`hygiene` would report the installer's copy in the image as a private key."""
    assert "PRIVATE KEY" not in fast_install_script()


def test_units_keep_their_state_when_systemd_applies_its_presets(root, tmp_path):
    result = run_bake(root, BasePayload(), work=tmp_path / "work")
    assert result.stdout.endswith(f"install.sh hygiene --root {root}\n"), result.stdout
    links = set(root.glob("etc/systemd/system/*.wants/*"))
    for policy in ("enable", "disable"):
        (root / "etc/systemd/system-preset/99-default.preset").write_text(f"{policy} *\n")
        subprocess.run(["systemctl", f"--root={root}", "preset-all"], capture_output=True, check=True)
        assert set(root.glob("etc/systemd/system/*.wants/*")) == links
