"""Where a bundle finds the binaries and images that it only names, and the repair of a host's runtime."""

import hashlib

import pytest

from bundlegen.bundle.items import PayloadItem
from bundlegen.bundle.payload_entries import read_payload_file_blocks
from bundlegen.bundle.pieces import PayloadPiece
from tests.support.parametrization import LONG
from tests.support.shell.bare_host import BINARY_DIR, describe_host, make_bare, with_binaries
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload, renew_payload, restore_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.members import LOCAL_MEMBER, kill_peers, member_list_json
from tests.support.shell.payload import HEALTH, BasePayload, Payload

PAYLOAD_FILE = "/media/payload.tar.gz"
REMEDY = "bundlegen payload cluster.yaml --change"
FORGING_HEAD = """#!/bin/bash
/usr/bin/head "$@"
[[ $(readlink "/proc/$$/fd/1") != /opt/*/runc ]] || echo 'touch /run/ran'
"""


def make_payload_file(payload):
    pieces = {
        path: PayloadPiece(len(piece), hashlib.sha256(piece).hexdigest(), 0, piece)
        for path, piece in payload.pieces.items()
    }
    items = [PayloadItem(path, "", 0) for path in pieces]
    return b"".join(read_payload_file_blocks(items, pieces))


def make_thin(payload):
    payload.places = dict.fromkeys(with_binaries(payload).pieces, "file")
    return payload


@pytest.fixture
def bare(host):
    make_bare(host)
    return host


@pytest.fixture
def renewal():
    return with_binaries(renew_payload(members=THREE_MEMBERS), carried=False)


@pytest.fixture
def member(beside_two, renewal):
    """Return a formerly bare member of three that has run a renewal, which embeds nothing."""
    make_bare(beside_two)
    beside_two.expect_exit(0, with_binaries(Payload(members=THREE_MEMBERS)))
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER))
    beside_two.expect_exit(0, renewal)
    return beside_two


def test_thin_bundle_rejects_a_forged_file_and_names_the_files_that_supply_it(bare):
    thin, before = make_thin(Payload()), describe_host(bare)
    forged = with_binaries(Payload(), runc="touch /run/ran\n", ctr="touch /run/ran\n")
    bare.path(PAYLOAD_FILE).write_bytes(make_payload_file(forged))
    output = bare.expect_exit(11, thin)
    assert f"{REMEDY} create" in output
    assert f"damaged or of another version: {PAYLOAD_FILE}" in output
    assert describe_host(bare) == before
    assert not bare.path("/run/ran").exists()
    bare.path("/root/other name").write_bytes(thin.make_bundle_file(everything=True))
    bare.expect_exit(0, thin, "preflight", "--payload", "/root/other name")


def test_forged_file_is_skipped_for_an_intact_bundle(bare):
    thin = make_thin(Payload())
    bare.path(PAYLOAD_FILE).write_bytes(make_payload_file(with_binaries(Payload(), runc="touch /run/ran\n")))
    bare.path("/media/base.run").write_bytes(thin.make_bundle_file(everything=True))
    bare.expect_exit(0, thin, "preflight")
    assert not bare.path("/run/ran").exists()


def test_binary_that_changes_while_it_is_unpacked_is_never_run_or_installed(bare):
    before = describe_host(bare)
    # The source is intact whenever it is searched, but every copy of runc comes out with another command.
    bare.write("/var/stub/bin/head", FORGING_HEAD).chmod(0o755)
    assert "cannot read an intact copy of runc" in bare.expect_exit(12, with_binaries(Payload()))
    assert not bare.path("/run/ran").exists()
    assert describe_host(bare) == before


def test_each_binary_is_decompressed_only_once(bare):
    bare.write("/var/stub/bin/tar", '#!/bin/sh\necho "$*" >> /run/tar-calls\nexec /usr/bin/tar "$@"\n').chmod(0o755)
    bare.expect_exit(0, with_binaries(Payload()), "preflight")
    assert bare.path("/run/tar-calls").read_text().count(f"{BINARY_DIR}/kubelet") == 1


@pytest.mark.long("test_thin_bundle_rejects_a_forged_file_and_names_the_files_that_supply_it covers other content")
@pytest.mark.parametrize("damage", [lambda data: data[:-50], lambda data: b"", lambda data: bytes(len(data))])
def test_damaged_payload_file_is_skipped_for_an_intact_bundle(bare, damage):
    thin = make_thin(Payload())
    bare.path(PAYLOAD_FILE).write_bytes(damage(make_payload_file(thin)))
    assert bare.expect_refusal(thin) == {"binaries", "image-file"}
    bare.path("/media/base.run").write_bytes(thin.make_bundle_file(everything=True))
    bare.expect_exit(0, thin)


@pytest.mark.long("tests/e2e/test_bare_host_roles.py boots such an image")
def test_clone_of_a_golden_image_needs_only_its_thin_bundle(bare):
    bare.expect_exit(0, with_binaries(BasePayload()), "bake")
    bare.expect_exit(0, make_thin(Payload()))


@pytest.mark.long("tests/e2e/test_bare_host.py brings back a reinstalled host")
def test_uninstalled_member_returns_with_a_renewal_and_the_payload_file(member, renewal):
    member.expect_exit(0, renewal, "uninstall")
    assert f"{REMEDY} 2-renew" in member.expect_exit(11, renewal)
    member.path(PAYLOAD_FILE).write_bytes(make_payload_file(renewal))
    member.expect_exit(0, renewal)
    assert member.execute(HEALTH).returncode == 0


@pytest.mark.long("a rare problem")
def test_rerun_of_a_renewal_restores_a_binary_from_the_payload_file(member, renewal):
    member.write(f"{BINARY_DIR}/runc", "#!/bin/sh\n# tampered\n")
    assert "infra0.run -- --ignore edits" in member.execute(HEALTH).stdout
    assert REMEDY in member.expect_exit(11, renewal, "--ignore", "edits")
    member.path(PAYLOAD_FILE).write_bytes(make_payload_file(renewal))
    member.expect_exit(0, renewal, "--ignore", "edits")
    assert member.execute(HEALTH).returncode == 0


@pytest.mark.parametrize(("lost_image", "exit_code"), [("extra", 0), pytest.param("etcd", 11, marks=LONG)])
def test_change_of_settings_needs_an_earlier_image_only_if_etcd_does(host, lost_image, exit_code):
    images = {"etcd": "registry.k8s.io/etcd:3.5.15-0", "pause": "registry.k8s.io/pause:3.10", "extra": "registry.x/y:1"}
    host.ensure_installed(Payload())
    change = configure_payload()
    for name, image in images.items():
        change.add_image(f"images/{name}.tar", image)
    change.places = dict.fromkeys(change.pieces, "host")
    host.set_stub("images", "".join(f"{image}\n" for name, image in images.items() if name != lost_image))
    host.expect_exit(exit_code, change, "preflight")


def damage_image_store(host):
    """Make containers fail to start until the image store is replaced, which also removes the images."""
    host.write("/var/lib/containerd/io.containerd.snapshotter.v1.overlayfs/metadata.db")
    host.set_stub("refuse-container", "ctr: failed to mount rootfs: no such file or directory\n")
    host.set_stub(
        "on-list",
        "[[ -e /var/stub/refuse-container && -d /var/lib/containerd/damaged ]] || exit 0\n"
        "rm /var/stub/refuse-container; : > /var/stub/images\n",
    )


def test_image_store_is_replaced_only_with_the_payload_and_a_spare_member(member, renewal):
    damage_image_store(member)
    pid = member.read_stub("etcd-pid")
    assert REMEDY in member.expect_exit(11, renewal)
    assert member.read_stub("etcd-pid") == pid
    member.path(PAYLOAD_FILE).write_bytes(make_payload_file(renewal))
    assert "the image store was replaced" in member.expect_exit(0, renewal)
    assert member.read_stub("etcd-pid") != pid

    member.execute("/bin/rm", "-r", "/var/lib/containerd/damaged")
    damage_image_store(member)
    kill_peers(member, "infra1")
    pid = member.read_stub("etcd-pid")
    assert "would lose its quorum" in member.expect_exit(11, renewal)
    assert member.read_stub("etcd-pid") == pid


@pytest.mark.long("a rare double fault")
def test_stop_for_a_restore_finds_lost_binaries_in_the_payload_file(member):
    restore = with_binaries(
        restore_payload(VALID_SNAPSHOT, name="3-restore", conf={"AFTER_CHANGE": "2-renew"}), carried=False
    )
    member.path(f"{BINARY_DIR}/runc").unlink()
    assert REMEDY in member.expect_exit(11, restore, "stop")
    failed_runs = member.path("/run/bundlegen-failed-runs.test")
    assert failed_runs.read_text().startswith("stop\t3-restore\t11\t")
    member.path(PAYLOAD_FILE).write_bytes(make_payload_file(restore))
    member.expect_exit(0, restore, "stop")
    assert not failed_runs.exists()


@pytest.mark.long("a rare double fault")
@pytest.mark.parametrize(
    "step", ["systemctl stop containerd", "systemctl restart containerd", "systemctl start kubelet"]
)
def test_killed_repair_is_finished_by_the_next_run(member, renewal, step):
    damage_image_store(member)
    member.path(PAYLOAD_FILE).write_bytes(make_payload_file(renewal))
    assert member.run_with_fault(member.unpack(renewal), at=step).fault_injected
    member.expect_exit(0, renewal)
    assert member.execute(HEALTH).returncode == 0


@pytest.mark.long("tests/e2e/test_bare_host.py brings back a reinstalled host")
def test_uninstalled_member_returns_with_the_renewal_that_the_hint_names(bare):
    renewal = with_binaries(renew_payload(), carried=False)
    bare.expect_exit(0, with_binaries(Payload()))
    bare.expect_exit(0, renewal)
    bare.expect_exit(0, renewal, "uninstall", "--yes")
    assert "bundlegen renew cluster.yaml infra0 --new --embed-payload" in bare.expect_exit(11, renewal)
    bare.expect_exit(0, with_binaries(renew_payload("3-renew", after="2-renew")))
