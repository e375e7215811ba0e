"""The first boot of a golden image: bundle selection, waiting and retries."""

import os
import time

import pytest

from bundlegen.bundle.stub import format_bundle_label
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.first_boot import (
    FIRSTBOOT_CONF_PATH,
    FIRSTBOOT_DIR,
    MEMBERS,
    UNIT_LINK,
    BakedHost,
    assert_firstboot_refused,
)
from tests.support.shell.payload import (
    CLUSTER_STATE_DIR,
    HEALTH,
    KUBEADM_CONFIG,
    PKI,
    POD_MANIFEST,
    BasePayload,
    Payload,
)
from tests.support.shell.sealed_keys import seal_keys
from tests.support.shell.signature_enforcement import DAMAGED, EXECUTION_MARKER, add_execution_marker, numbered_payload
from tests.support.shell.signing import sign_directory, with_required_signer

OTHER_HOST_PAYLOAD = Payload(host="infra1", members=MEMBERS)


@pytest.fixture
def image(host, stub):
    return BakedHost(host, stub)


def assert_firstboot_succeeds(image):
    result = image.boot()
    assert result.returncode == 0, result.stdout + result.stderr
    assert image.is_member()
    assert not image.enabled
    # The first boot deletes the bundle, and cannot tell whether it had private keys.
    assert "private keys" not in result.stdout
    assert "--write-back" not in result.stdout


@pytest.mark.long("only affects machines without a battery-backed clock")
@pytest.mark.parametrize("clock_catches_up", [True, False])
def test_firstboot_waits_for_clock_until_timeout(image, clock_catches_up):
    image.write_bundle(
        "infra0.run", Payload(conf={"NOT_BEFORE": str(int(time.time()) + (5 if clock_catches_up else 5000))})
    )
    image.write_settings(WAIT="60" if clock_catches_up else "0")
    if clock_catches_up:
        assert_firstboot_succeeds(image)
    else:
        assert_firstboot_refused(image, 11)


MOUNT_DATA_DISK = "mount -t tmpfs -o mode=0700 tmpfs /var/lib/etcd"


FSTAB = {"/etc/fstab": "/dev/vdb /var/lib/etcd ext4 nofail 0 2\n"}
MOUNT_UNIT = {"/etc/systemd/system/local-fs.target.wants/var-lib-etcd.mount": "[Mount]\nWhere=/var/lib/etcd\n"}


def list_data_disk(host, files=FSTAB):
    for path, text in files.items():
        host.write(path, text)
    host.path("/var/lib/etcd").mkdir(mode=0o700)


@pytest.mark.parametrize(
    ("is_baked", "files"),
    [(False, FSTAB), pytest.param(True, FSTAB, marks=LONG), pytest.param(False, MOUNT_UNIT, marks=LONG)],
    ids=["delivered bundle", "baked bundle", "mount unit"],
)
def test_refused_install_is_repeated_until_the_data_disk_arrives(host, stub, is_baked, files):
    image = BakedHost(host, stub, Payload() if is_baked else None)
    if not is_baked:
        image.write_bundle("infra0.run", Payload())
    list_data_disk(host, files)
    image.write_settings(WAIT="60")
    host.set_stub("while-it-sleeps-3", MOUNT_DATA_DISK)
    result = image.boot()
    assert (result.returncode, result.stdout.count("Trying again")) == (0, 1), result.stdout + result.stderr
    assert image.is_member()


@pytest.mark.long("a variation of test_refused_install_is_repeated_until_the_data_disk_arrives")
@pytest.mark.parametrize("path", ["/var/lib/containerd", "/var/lib/kubelet"])
def test_install_is_refused_while_a_mount_unit_of_the_runtime_or_kubelet_is_pending(image, path):
    image.write_bundle("infra0.run", Payload())
    image.host.write("/etc/systemd/system/local-fs.target.wants/store.mount", f"[Mount]\nWhere={path}\n")
    assert_firstboot_refused(image, 11)


# The job of the first boot ends when systemctl is asked for the third time.
FIRSTBOOT_JOB = """#!/bin/bash
echo >> /var/asked
if (($(wc -l < /var/asked) < 3)); then
  echo '7 bundlegen-firstboot.service start waiting'
else
  mkdir -p STATE/bundle && echo 'echo "$@"' > STATE/bundle/install.sh
fi
""".replace("STATE", CLUSTER_STATE_DIR)


@pytest.mark.parametrize(
    ("options", "status", "output"),
    [
        ("--cluster --wait 0300", 0, "health --cluster --wait 298"),
        ("--wait 1", 14, "has not finished"),
        ("--wait soon", 14, "has not finished"),
        ("", 14, "has not finished"),
    ],
)
def test_health_command_waits_for_the_first_boot_within_its_waiting_time(host, options, status, output):
    host.write(HEALTH, Payload().files[HEALTH][1].decode())
    host.write("/var/jobs/systemctl", FIRSTBOOT_JOB).chmod(0o755)
    host.write("/var/jobs/sleep", "#!/bin/sh\n").chmod(0o755)
    result = host.execute("/bin/bash", "-c", f"PATH=/var/jobs:/usr/bin bash -p {HEALTH} {options}")
    assert (result.returncode, output in result.stdout + result.stderr) == (status, True), result


@pytest.mark.long("a variation of test_refused_install_is_repeated_until_the_data_disk_arrives")
def test_refusals_end_with_the_waiting_time(image):
    image.write_bundle("infra0.run", Payload())
    list_data_disk(image.host)
    image.write_settings(WAIT="2")
    assert_firstboot_refused(image, 11)


@pytest.mark.parametrize(
    ("status", "is_repeated"), [(2, True), (10, True), (11, True), (15, True), (12, False), (13, False), (14, False)]
)
def test_install_is_repeated_only_if_it_was_refused(image, status, is_repeated):
    """A fake bundle exits with ``status`` the first time, and with 0 afterward."""
    script = f"""label="{format_bundle_label("test", "create", "infra0")}"
    if [ "$2" = identify ]; then echo digest {"0" * 64}; elif mkdir /var/attempted; then exit {status}; fi
    """
    image.host.write(f"{FIRSTBOOT_DIR}/infra0.run", script).chmod(0o600)
    image.write_settings(WAIT="60")
    assert image.boot().returncode == (0 if is_repeated else status)


@pytest.mark.parametrize("folder", [FIRSTBOOT_DIR, pytest.param("/var/lib/drop", marks=LONG)])
def test_firstboot_waits_for_the_unlock_code_and_deletes_it(image, folder):
    payload, _, code_file = seal_keys(image.host, Payload(conf={"SEALED": "yes"}))
    image.write_bundle("infra0.run", payload, folder)
    image.write_settings(WAIT="60", FOLDER=folder)
    image.host.set_stub("while-it-sleeps-3", f"mv {code_file} {folder}/unlock-code")
    assert_firstboot_succeeds(image)
    assert list(image.host.path(folder).iterdir()) == []


def test_unlock_code_is_expected_on_the_drive_only_if_the_settings_say_so():
    table = {
        "": f"{FIRSTBOOT_DIR}/unlock-code",
        "FIRSTBOOT_CONFIG[FOLDER]=": f"{FIRSTBOOT_DIR}/unlock-code",
        "FIRSTBOOT_CONFIG[FOLDER]=/drop": "/drop/unlock-code",
        "FIRSTBOOT_CONFIG[UNLOCK_FILE]=/run/code": "/run/code",
        "FIRSTBOOT_CONFIG[UNLOCK_FILE]=code": "/drive/code",
    }
    assert_decisions('show "$(print_unlock_file_path /drive)"', "", table)


@pytest.mark.long("a variation of test_firstboot_waits_until_bundle_arrives_or_is_run_manually")
def test_firstboot_waits_until_only_one_bundle_is_left(image):
    _write_conflicting_bundles(image)
    image.write_settings(WAIT="60")
    image.host.set_stub("while-it-sleeps-3", f"rm {FIRSTBOOT_DIR}/two.run")
    assert_firstboot_succeeds(image)


def _write_damaged_bundle(image):
    bundle = image.write_bundle("infra0.run", Payload())
    content = bytearray(bundle.read_bytes())
    content[-200] ^= 1
    bundle.write_bytes(content)


def _write_conflicting_bundles(image):
    image.write_bundle("one.run", Payload())
    image.write_bundle("two.run", Payload(etcd_argument="--snapshot-count=5"))


def _write_split_part(image):
    bundle = image.write_bundle("infra0.run", Payload())
    bundle.rename(f"{bundle}.001")


def _write_unrelated_executable(image):
    image.host.write(f"{FIRSTBOOT_DIR}/driver.run", f"#!/bin/sh\ntouch {EXECUTION_MARKER}\n").chmod(0o755)


def _write_hostile_files(image):
    """Create a file whose name imitates a line of output, and a FIFO without a writer."""
    image.host.write(f"{FIRSTBOOT_DIR}/a\n  b is for this machine\x1b[2J.run")
    os.mkfifo(image.host.path(f"{FIRSTBOOT_DIR}/pipe.run"))


def _write_group_writable_bundle(image):
    image.write_bundle("infra0.run", Payload()).chmod(0o620)


def _write_non_root_bundle(image):
    image.write_bundle("infra0.run", Payload())
    image.host.execute("/usr/bin/chown", "1000:1000", f"{FIRSTBOOT_DIR}/infra0.run")


def _write_bundle_in_writable_directory(image):
    image.write_bundle("infra0.run", Payload()).parent.chmod(0o777)


def _attach_unmountable_drive(image):
    image.host.execute("/usr/bin/mknod", "/var/stub/stick", "b", "7", "250")
    for name, text in (("blkid", "echo /var/stub/stick"), ("mount", "exit 32")):
        image.host.write(f"/usr/local/sbin/{name}", f"#!/bin/sh\n{text}\n").chmod(0o755)


@pytest.mark.parametrize(
    ("prepare", "code"),
    [
        (_write_conflicting_bundles, 11),
        pytest.param(_write_hostile_files, 10, marks=LONG),
        pytest.param(_attach_unmountable_drive, 10, marks=LONG),
        pytest.param(lambda image: None, 10, marks=LONG),
        pytest.param(lambda image: image.write_bundle("infra1.run", OTHER_HOST_PAYLOAD), 10, marks=LONG),
        pytest.param(lambda image: image.write_bundle("base.run", BasePayload()), 10, marks=LONG),
        *(
            pytest.param(prepare, 10, marks=LONG)
            for prepare in (
                _write_damaged_bundle,
                _write_split_part,
                _write_unrelated_executable,
                _write_group_writable_bundle,
                _write_non_root_bundle,
                _write_bundle_in_writable_directory,
            )
        ),
        pytest.param(
            lambda image: image.write_bundle("a.run", Payload(conf={"NOT_AFTER": "1000000000"})), 11, marks=LONG
        ),
    ],
)
def test_unusable_bundle_installs_nothing_and_retry_succeeds(image, prepare, code):
    prepare(image)
    assert_firstboot_refused(image, code)
    assert not image.host.path(EXECUTION_MARKER).exists()
    image.host.execute("/bin/sh", "-c", f"rm -rf {FIRSTBOOT_DIR}/*; chmod 0700 {FIRSTBOOT_DIR}")
    bundle = image.write_bundle("infra 0 (1).run.txt", Payload())
    assert_firstboot_succeeds(image)
    assert not bundle.exists()
    assert len(image.host.receipts()) == 1


@pytest.mark.long("a rare problem")
def test_huge_file_is_skipped(image):
    os.truncate(image.host.write(f"{FIRSTBOOT_DIR}/endless.run"), 1 << 40)
    assert image.boot().returncode == 10


@pytest.mark.long("a variation of test_unusable_bundle_installs_nothing_and_retry_succeeds")
def test_duplicate_bundles_are_deleted_and_other_hosts_bundle_is_kept(image):
    duplicates = [image.write_bundle(name, Payload(members=MEMBERS)) for name in ("infra0.run", "copy.run")]
    other = image.write_bundle("infra1.run", OTHER_HOST_PAYLOAD)
    image.host.set_stub("etcd-mode", "waiting")
    assert image.boot().returncode == 0
    assert ([bundle.exists() for bundle in duplicates], other.exists()) == ([False, False], True)


@pytest.mark.long("tests/e2e/test_bake.py covers waiting during a real boot")
@pytest.mark.parametrize("command", ["mv /root/infra0.run /var/lib/bundlegen-firstboot/", "sh /root/infra0.run"])
def test_firstboot_waits_until_bundle_arrives_or_is_run_manually(image, command):
    image.write_settings(WAIT="60")
    image.write_bundle("infra0.run", Payload(), folder="/root")
    image.host.set_stub("while-it-sleeps-3", f"{command} > /dev/null 2>&1")
    assert_firstboot_succeeds(image)


@pytest.mark.long("a variation of test_unusable_bundle_installs_nothing_and_retry_succeeds")
def test_firstboot_on_installed_member_only_cleans_up(image):
    """This is the state after a power loss between the install and the cleanup."""
    image.write_bundle("infra0.run", Payload())
    assert_firstboot_succeeds(image)
    bundle = image.write_bundle("infra0.run", Payload())
    newer = image.write_bundle("newer.run", Payload(etcd_argument="--snapshot-count=5"))
    image.host.path(UNIT_LINK).symlink_to("/x")
    receipts = image.host.receipts()
    assert_firstboot_succeeds(image)
    assert (bundle.exists(), newer.exists(), image.host.receipts()) == (False, True, receipts)


@pytest.mark.parametrize(
    "text",
    [
        "]='x'\n", "FOLDER='$(id)'\n",
        *(pytest.param(text, marks=LONG) for text in ("WAIT='soon'\n", "WAIT=1\n", "OTHER='x'\n", "FOLDER='../x'\n")),
    ],
)  # fmt: skip
def test_invalid_settings_are_usage_error(image, text):
    image.host.write(FIRSTBOOT_CONF_PATH, text)
    assert_firstboot_refused(image, 2)


@pytest.mark.long("test_hygiene.py checks the content of a host-specific image")
@pytest.mark.parametrize("mode", ["kubeadm", pytest.param("rendered", marks=LONG)])
def test_host_image_boots_and_can_be_configured_and_uninstalled(host, stub, mode):
    image = BakedHost(host, stub, Payload(mode=mode))
    assert not host.path(POD_MANIFEST).exists()
    assert_firstboot_succeeds(image)
    assert host.path(POD_MANIFEST).is_file()
    assert_firstboot_succeeds(image)
    # A later change also works on a host that was installed from the image.
    host.expect_exit(0, configure_payload(mode=mode))
    assert image.is_member()
    # Uninstalling with the baked copy of the installer returns the host to the baked state.
    assert host.run(image.copy, "uninstall").returncode == 0
    assert not host.path(POD_MANIFEST).exists()
    assert host.path(KUBEADM_CONFIG).is_file()


@pytest.mark.parametrize(
    ("payload", "code"), [(OTHER_HOST_PAYLOAD, 10), (Payload(), 12)], ids=["wrong host", "modified file"]
)
def test_host_image_is_refused_on_wrong_host_or_when_modified(host, stub, payload, code):
    image = BakedHost(host, stub, payload)
    if code == 12:
        host.path(KUBEADM_CONFIG).write_text("other\n")
    before = image.tree()
    assert image.boot().returncode == code
    assert (image.tree(), image.enabled) == (before, True)


def test_firstboot_selects_only_an_intact_bundle_of_this_machine():
    # Each bundle is named after the status with which it identifies itself, and the last digit of its digest.
    setup = """
    given read_bundle_label; without demands_signature
    stub identify_bundle 'printf "digest %064d" "${1#*-}"; return "${1%-*}"'
    drive() { for name; do classify_bundle "${name}" drive; done; }
    """
    table = {
        "drive 0-1": "0-1",
        "drive 0-1 0-1": "0-1",
        "drive 0-1 0-2": "none",
        "drive ${EXIT_WRONG_HOST}-2": "none",
        "drive ${EXIT_DAMAGED}-2": "none",
        "drive ${EXIT_WRONG_HOST}-2 0-1": "0-1",
    }
    assert_decisions('select_matching_bundle; show "${SELECTED_BUNDLE:-none}"', setup, table)


def test_firstboot_from_bundle_is_usage_error(host):
    """Only the copy of the installer in the image can run `firstboot`."""
    host.expect_exit(2, BasePayload(), "firstboot")


class TestSignatureRequired:
    """First boot of an image that requires signed bundles."""

    @pytest.fixture
    def image(self, host, stub, keys):
        base = with_required_signer(BasePayload(), keys)
        base.conf |= {"CHANGE": "3-configure", "CHANGE_NUMBER": "3"}
        return BakedHost(host, stub, base)

    @pytest.mark.parametrize("case", ["unsigned", "untrusted key", "older than the image"])
    def test_untrusted_or_outdated_bundle_is_not_run(self, image, keys, case):
        if case == "older than the image":
            image.write_bundle("infra0.run", Payload())
            sign_directory(image.host.path(FIRSTBOOT_DIR), keys)
        else:
            add_execution_marker(image.write_bundle("infra0.run", numbered_payload(keys, 3)))
        if case == "untrusted key":
            sign_directory(image.host.path(FIRSTBOOT_DIR), keys, keys.other)
        assert image.boot().returncode != 0
        assert not (image.host.path(EXECUTION_MARKER).exists())
        assert not (image.host.path(PKI).exists())

    def test_bundle_swapped_after_identification_is_not_run(self, image, keys):
        """The bundle is read again for the install, so its signature must be verified again."""
        bundle = image.write_bundle("infra0.run", numbered_payload(keys, 3))
        sign_directory(image.host.path(FIRSTBOOT_DIR), keys)
        evil = image.host.path("/var/evil")
        evil.write_bytes(bundle.read_bytes())
        add_execution_marker(evil)
        swap = f'#!/bin/bash\ncp /var/evil {FIRSTBOOT_DIR}/infra0.run\nexec /usr/bin/gzip "$@"\n'
        image.host.write("/usr/local/sbin/gzip", swap).chmod(0o755)
        result = image.boot()
        assert "infra0.run" in result.stdout, result.stderr
        assert result.returncode != 0
        assert not (image.host.path(EXECUTION_MARKER).exists())
        assert not (image.host.path(CLUSTER_STATE_DIR).exists())

    @pytest.mark.long("requires a tampered image")
    def test_firstboot_refuses_when_allowed_signers_was_emptied(self, image, keys):
        add_execution_marker(image.write_bundle("infra0.run", numbered_payload(keys, 3)))
        image.host.path("/etc/bundlegen/allowed_signers").write_text("")
        assert image.boot().returncode == DAMAGED
        assert not image.host.path(EXECUTION_MARKER).exists()
