"""The first boot of an image: which bundle it takes, what it does where there is none, and how it goes on."""

import os
import time

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.first_boot import (
    FIRSTBOOT_CONF_PATH,
    FIRSTBOOT_DIR,
    MEMBERS,
    UNIT_LINK,
    BakedHost,
    assert_firstboot_refused,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, KUBEADM_CONFIG, PKI, POD_MANIFEST, BasePayload, Payload
from tests.support.shell.signature_enforcement import DAMAGED, EXECUTION_MARKER, add_execution_marker, numbered_payload
from tests.support.shell.signing import sign_directory, with_required_signer

OTHERS = Payload(host="infra1", members=MEMBERS)


@pytest.fixture
def image(host, stub):
    return BakedHost(host, stub)


def boots(image):
    done = image.boot()
    assert done.returncode == 0, done.stdout + done.stderr
    assert image.is_member()
    assert not image.enabled


@pytest.mark.long("a machine without a battery")
@pytest.mark.parametrize("late", [True, False])
def test_the_clock_is_behind(image, late):
    """Until the network tells it the time, or for good."""
    image.write_bundle("infra0.run", Payload(conf={"NOT_BEFORE": str(int(time.time()) + (5 if late else 5000))}))
    image.write_settings(WAIT="60" if late else "0")
    if late:
        boots(image)
    else:
        assert_firstboot_refused(image, 11)


def _damaged(image):
    place = image.write_bundle("infra0.run", Payload())
    content = bytearray(place.read_bytes())
    content[-200] ^= 1
    place.write_bytes(content)


def _two(image):
    image.write_bundle("one.run", Payload())
    image.write_bundle("two.run", Payload(etcd_argument="--snapshot-count=5"))


def _part(image):
    place = image.write_bundle("infra0.run", Payload())
    place.rename(f"{place}.001")


def _program(image):
    image.host.write(f"{FIRSTBOOT_DIR}/driver.run", f"#!/bin/sh\ntouch {EXECUTION_MARKER}\n").chmod(0o755)


def _odd_files(image):
    """One whose name looks like another line, and one that nobody writes to."""
    image.host.write(f"{FIRSTBOOT_DIR}/a\n  b is for this machine\x1b[2J.run")
    os.mkfifo(image.host.path(f"{FIRSTBOOT_DIR}/pipe.run"))


def _others_may_write(image):
    image.write_bundle("infra0.run", Payload()).chmod(0o620)


def _another_owner(image):
    image.write_bundle("infra0.run", Payload())
    image.host.execute("/usr/bin/chown", "1000:1000", f"{FIRSTBOOT_DIR}/infra0.run")


def _open_folder(image):
    image.write_bundle("infra0.run", Payload()).parent.chmod(0o777)


def _unmountable(image):
    image.host.execute("/usr/bin/mknod", "/var/stub/stick", "b", "7", "250")
    for name, text in (("blkid", "echo /var/stub/stick"), ("mount", "exit 32")):
        image.host.write(f"/usr/local/sbin/{name}", f"#!/bin/sh\n{text}\n").chmod(0o755)


@pytest.mark.parametrize(
    ("prepare", "code"),
    [
        (_two, 11),
        pytest.param(_odd_files, 10, marks=LONG),
        pytest.param(_unmountable, 10, marks=LONG),
        pytest.param(lambda image: None, 10, marks=LONG),
        pytest.param(lambda image: image.write_bundle("infra1.run", OTHERS), 10, marks=LONG),
        pytest.param(lambda image: image.write_bundle("base.run", BasePayload()), 10, marks=LONG),
        *(
            pytest.param(prepare, 10, marks=LONG)
            for prepare in (_damaged, _part, _program, _others_may_write, _another_owner, _open_folder)
        ),
        pytest.param(
            lambda image: image.write_bundle("a.run", Payload(conf={"NOT_AFTER": "1000000000"})), 11, marks=LONG
        ),
    ],
)
def test_without_its_bundle_nothing_is_half_installed(image, prepare, code):
    """When it is put right, the first boot is triggered again."""
    prepare(image)
    assert_firstboot_refused(image, code)
    assert not image.host.path(EXECUTION_MARKER).exists()
    image.host.execute("/bin/sh", "-c", f"rm -rf {FIRSTBOOT_DIR}/*; chmod 0700 {FIRSTBOOT_DIR}")
    place = image.write_bundle("infra 0 (1).run.txt", Payload())
    boots(image)
    assert not place.exists()
    assert "--job-mode=ignore-dependencies restart kubelet.service" in image.host.read_stub("calls").splitlines()
    assert len(image.host.receipts()) == 1


def test_a_file_without_end(image):
    os.truncate(image.host.write(f"{FIRSTBOOT_DIR}/endless.run"), 1 << 40)
    assert image.boot().returncode == 10


@pytest.mark.long("test_without_its_bundle_nothing_is_half_installed")
def test_the_same_one_twice(image):
    """Both copies go; another's stays."""
    ours = [image.write_bundle(name, Payload(members=MEMBERS)) for name in ("infra0.run", "copy.run")]
    other = image.write_bundle("infra1.run", OTHERS)
    image.host.set_stub("etcd-mode", "waiting")
    assert image.boot().returncode == 0
    assert ([place.exists() for place in ours], other.exists()) == ([False, False], True)


@pytest.mark.long("e2e/test_bake.py: it waits while the machine boots")
@pytest.mark.parametrize("how", ["mv /root/infra0.run /var/lib/bundlegen-firstboot/", "sh /root/infra0.run"])
def test_it_waits_for_the_bundle(image, how):
    """Which comes later, or is run by hand meanwhile."""
    image.write_settings(WAIT="60")
    image.write_bundle("infra0.run", Payload(), folder="/root")
    image.host.set_stub("while-it-sleeps-3", f"{how} > /dev/null 2>&1")
    boots(image)


@pytest.mark.long("test_without_its_bundle_nothing_is_half_installed, run again")
def test_a_member_already(image):
    """As after a power cut between the install and the tidying: the bundle goes, nothing is done again."""
    image.write_bundle("infra0.run", Payload())
    boots(image)
    place = image.write_bundle("infra0.run", Payload())
    newer = image.write_bundle("newer.run", Payload(etcd_argument="--snapshot-count=5"))
    image.host.path(UNIT_LINK).symlink_to("/x")
    receipts = image.host.receipts()
    boots(image)
    assert (place.exists(), newer.exists(), image.host.receipts()) == (False, True, receipts)


@pytest.mark.parametrize(
    "text",
    [
        "]='x'\n", "FOLDER='$(id)'\n",
        *(pytest.param(text, marks=LONG) for text in ("WAIT='soon'\n", "WAIT=1\n", "OTHER='x'\n", "FOLDER='../x'\n")),
    ],
)  # fmt: skip
def test_settings_that_are_none(image, text):
    image.host.write(FIRSTBOOT_CONF_PATH, text)
    assert_firstboot_refused(image, 2)


@pytest.mark.long("test_hygiene.py finds what such an image holds")
@pytest.mark.parametrize("mode", ["kubeadm", pytest.param("rendered", marks=LONG)])
def test_an_image_of_one_host(host, stub, mode):
    image = BakedHost(host, stub, Payload(mode=mode))
    assert not host.path(POD_MANIFEST).exists()
    boots(image)
    assert host.path(POD_MANIFEST).is_file()
    boots(image)
    # beside the copy, what its first boot needed is still that of the image
    host.expect_exit(0, configure_payload(mode=mode))
    assert image.is_member()
    # back to what was baked, with the copy that is left
    assert host.run(image.copy, "uninstall").returncode == 0
    assert not host.path(POD_MANIFEST).exists()
    assert host.path(KUBEADM_CONFIG).is_file()


@pytest.mark.parametrize(("payload", "code"), [(OTHERS, 10), (Payload(), 12)], ids=["of another host", "changed"])
def test_an_image_of_one_host_that_is_not_right(host, stub, payload, code):
    image = BakedHost(host, stub, payload)
    if code == 12:
        host.path(KUBEADM_CONFIG).write_text("other\n")
    before = image.tree()
    assert image.boot().returncode == code
    assert (image.tree(), image.enabled) == (before, True)


def test_it_belongs_to_the_copy(host):
    host.expect_exit(2, BasePayload(), "firstboot")


class TestDemanded:
    """An image that demands a signature."""

    @pytest.fixture
    def image(self, host, stub, keys):
        base = with_required_signer(BasePayload(), keys)
        base.conf |= {"CHANGE": "3-configure", "CHANGE_NUMBER": "3"}
        return BakedHost(host, stub, base)

    @pytest.mark.parametrize("case", ["unsigned", "another's key", "older than the image"])
    def test_none_is_run(self, image, keys, case):
        if case == "older than the image":
            image.write_bundle("infra0.run", Payload())
            sign_directory(image.host.path(FIRSTBOOT_DIR), keys)
        else:
            add_execution_marker(image.write_bundle("infra0.run", numbered_payload(keys, 3)))
        if case == "another's key":
            sign_directory(image.host.path(FIRSTBOOT_DIR), keys, keys.other)
        assert image.boot().returncode != 0
        assert not (image.host.path(EXECUTION_MARKER).exists())
        assert not (image.host.path(PKI).exists())

    def test_swapped_once_it_was_known(self, image, keys):
        """Whose it is was asked first; it is read anew for the install, and must be signed then as well."""
        place = image.write_bundle("infra0.run", numbered_payload(keys, 3))
        sign_directory(image.host.path(FIRSTBOOT_DIR), keys)
        evil = image.host.path("/var/evil")
        evil.write_bytes(place.read_bytes())
        add_execution_marker(evil)
        swap = f'#!/bin/bash\ncp /var/evil {FIRSTBOOT_DIR}/infra0.run\nexec /usr/bin/gzip "$@"\n'
        image.host.write("/usr/local/sbin/gzip", swap).chmod(0o755)
        done = image.boot()
        assert "infra0.run" in done.stdout, done.stderr
        assert done.returncode != 0
        assert not (image.host.path(EXECUTION_MARKER).exists())
        assert not (image.host.path(CLUSTER_STATE_DIR).exists())

    @pytest.mark.long("an image that was tampered with")
    def test_without_what_demands_it(self, image, keys):
        add_execution_marker(image.write_bundle("infra0.run", numbered_payload(keys, 3)))
        image.host.path("/etc/bundlegen/allowed_signers").write_text("")
        assert image.boot().returncode == DAMAGED
        assert not image.host.path(EXECUTION_MARKER).exists()
