"""SELinux's labels in a tree that is worked on from outside: by its own policy, or at its first boot."""

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.payload import GOLDEN_STATE_DIR, PKI, BasePayload, Payload

IMAGE = "/tmp/img"
POLICY = f"{IMAGE}/etc/selinux/targeted"
CONFIG = "# SELINUX= can be one of three\nSELINUX={}\nSELINUXTYPE=targeted\n"
SETFILES = '#!/bin/bash\nprintf "%s\\n" "$@" >> /var/stub/setfiles\n'
NO_LABELS = "warning: this system uses SELinux, but the installed files could not be labeled: "
HINT = f"         To relabel all files at the first boot, run: touch {IMAGE}/.autorelabel\n"


@pytest.fixture
def tree(host):
    """A host with the tree of another system, in which SELinux is enforcing."""
    for folder in ("etc/systemd/system", "run", "usr/local/lib", "var/lib"):
        host.path(f"{IMAGE}/{folder}").mkdir(parents=True)
    host.write(f"{IMAGE}/etc/selinux/config", CONFIG.format("enforcing"))
    host.write(f"{POLICY}/policy/policy.33", "")
    return host


def stand_in(host, text=SETFILES):
    host.write("/usr/local/sbin/setfiles", text)
    host.path("/usr/local/sbin/setfiles").chmod(0o755)


@pytest.mark.parametrize(
    ("verb", "placed"),
    [
        ("bake", {"/etc/systemd/system/bundlegen-firstboot.service", GOLDEN_STATE_DIR}),
        ("install", {f"{PKI}/etcd/server.key", "/var/lib/bundlegen"}),
    ],
)
def test_what_is_placed_gets_the_labels_of_the_trees_own_policy(tree, verb, placed):
    stand_in(tree)
    payload = BasePayload() if verb == "bake" else Payload()
    done = tree.install(payload, verb, "--root", IMAGE)
    assert done.returncode == 0, done.stderr
    words = tree.read_stub("setfiles").splitlines()
    contexts = f"{POLICY}/contexts/files/file_contexts"
    assert words[:5] == ["-c", f"{POLICY}/policy/policy.33", "-r", IMAGE, contexts]
    assert {f"{IMAGE}{path}" for path in placed} <= set(words[5:])
    # a folder is labelled with all that is in it, so none is named that was there before
    assert not set(words[5:]) & {f"{IMAGE}{path}" for path in ("", "/etc", "/etc/systemd/system", "/usr/local/lib")}
    tree.path("/var/stub/setfiles").unlink()
    assert tree.install(payload, verb, "--root", IMAGE).returncode == 0
    assert tree.read_stub("setfiles") == ""


@pytest.mark.parametrize(
    "text",
    ["#!/bin/bash\necho 'no such context' >&2\nexit 255\n", pytest.param(None, marks=LONG)],
    ids=["fails", "missing"],
)
def test_without_labels_the_first_boot_has_to_set_them(tree, text):
    """Where the machine has a setfiles of its own, that fails: the tree has no list of labels."""
    if text is not None:
        stand_in(tree, text)
    done = tree.install(BasePayload(), "bake", "--root", IMAGE)
    assert done.returncode == 0
    assert NO_LABELS + ("no such context\n" if text else "") in done.stderr
    assert HINT in done.stderr


@pytest.mark.long("it would label too much")
@pytest.mark.parametrize("case", ["disabled", "no SELinux", "first boot"])
def test_a_tree_that_needs_none_is_left(tree, case):
    stand_in(tree)
    match case:
        case "disabled":
            tree.write(f"{IMAGE}/etc/selinux/config", CONFIG.format("disabled"))
        case "no SELinux":
            tree.path(f"{IMAGE}/etc/selinux/config").unlink()
        case _:
            tree.write(f"{IMAGE}/.autorelabel", "")
    done = tree.install(BasePayload(), "bake", "--root", IMAGE)
    assert (done.returncode, "SELinux" in done.stdout + done.stderr) == (0, False), done.stderr
    assert tree.read_stub("setfiles") == ""
