"""SELinux labeling of a `--root` tree, either with the tree's own policy or at its first boot."""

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
    """Return a host that contains the root tree of a system with SELinux enforcing."""
    for directory in ("etc/systemd/system", "run", "usr/local/lib", "var/lib"):
        host.path(f"{IMAGE}/{directory}").mkdir(parents=True)
    host.write(f"{IMAGE}/etc/selinux/config", CONFIG.format("enforcing"))
    host.write(f"{POLICY}/policy/policy.33", "")
    return host


def install_setfiles_stub(host, text=SETFILES):
    host.write("/usr/local/sbin/setfiles", text)
    host.path("/usr/local/sbin/setfiles").chmod(0o755)


@pytest.mark.parametrize(
    ("verb", "placed"),
    [
        ("bake", {"/etc/systemd/system/bundlegen-firstboot.service", GOLDEN_STATE_DIR}),
        ("install", {f"{PKI}/etcd/server.key", "/var/lib/bundlegen"}),
    ],
)
def test_installed_files_are_labeled_with_policy_of_tree(tree, verb, placed):
    install_setfiles_stub(tree)
    payload = BasePayload() if verb == "bake" else Payload()
    result = tree.install(payload, verb, "--root", IMAGE)
    assert result.returncode == 0, result.stderr
    args = tree.read_stub("setfiles").splitlines()
    contexts = f"{POLICY}/contexts/files/file_contexts"
    assert args[:5] == ["-c", f"{POLICY}/policy/policy.33", "-r", IMAGE, contexts]
    assert {f"{IMAGE}{path}" for path in placed} <= set(args[5:])
    # setfiles is recursive, so it must not receive a directory that existed before.
    assert not set(args[5:]) & {f"{IMAGE}{path}" for path in ("", "/etc", "/etc/systemd/system", "/usr/local/lib")}
    tree.path("/var/stub/setfiles").unlink()
    assert tree.install(payload, verb, "--root", IMAGE).returncode == 0
    assert tree.read_stub("setfiles") == ""


@pytest.mark.long("it checks only a hint or a warning")
@pytest.mark.parametrize(
    "text",
    ["#!/bin/bash\necho 'no such context' >&2\nexit 255\n", pytest.param(None, marks=LONG)],
    ids=["fails", "missing"],
)
def test_labeling_failure_warns_and_suggests_autorelabel(tree, text):
    """Without the stub, a real setfiles also fails, because the tree has no file_contexts."""
    if text is not None:
        install_setfiles_stub(tree, text)
    result = tree.install(BasePayload(), "bake", "--root", IMAGE)
    assert result.returncode == 0
    assert NO_LABELS + ("no such context\n" if text else "") in result.stderr
    assert HINT in result.stderr


@pytest.mark.long("a regression would only cause unnecessary labeling")
@pytest.mark.parametrize("case", ["disabled", "no SELinux", "first boot"])
def test_labeling_is_skipped_when_not_needed(tree, case):
    install_setfiles_stub(tree)
    match case:
        case "disabled":
            tree.write(f"{IMAGE}/etc/selinux/config", CONFIG.format("disabled"))
        case "no SELinux":
            tree.path(f"{IMAGE}/etc/selinux/config").unlink()
        case _:
            tree.write(f"{IMAGE}/.autorelabel", "")
    result = tree.install(BasePayload(), "bake", "--root", IMAGE)
    assert (result.returncode, "SELinux" in result.stdout + result.stderr) == (0, False), result.stderr
    assert tree.read_stub("setfiles") == ""
