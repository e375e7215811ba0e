"""Untrusted `--root` trees and state directories, which must not give access to other files on the machine."""

import pytest

from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.payload import (
    CLUSTER_STATE_DIR,
    DROP_IN,
    GOLDEN_STATE_DIR,
    KUBEADM_CONFIG,
    PKI,
    BasePayload,
    Payload,
)

IMAGE = "/tmp/img"
UP = "/../../../../.."
JOURNAL_HEADER = f"begin install {'0' * 64} 0\n"
ESCAPING_PATHS = (
    f"{UP}/etc/victim", f"/etc/kubernetes/..{UP}/etc/victim", "/etc/./victim", "//etc/victim", "/etc/../etc/victim",
    "/tmp/img/../../etc/victim", "/..", "/etc/victim/..", "/etc/kubernetes/../../../../etc/victim", "/etc/victim/",
)  # fmt: skip
JOURNAL_ENTRIES = {
    "absent": "absent {}", "file": "file 0 0644 link {}", "folder": "folder {}", "data": "data {}",
    "emptylog": "emptylog {}", "emptydata": "emptydata {}", "member": "member {}",
}  # fmt: skip

RUNS = [
    (f"{JOURNAL_HEADER}undo\n", "install"),
    (JOURNAL_HEADER, "rollback"),
    (JOURNAL_HEADER, "uninstall"),
    (JOURNAL_HEADER.replace("install", "bake"), "bake"),
]


def create_image_tree(host, state=CLUSTER_STATE_DIR, journal=""):
    """Create the image tree, optionally with an open transaction that only root can access."""
    for directory in ("etc", "run", "usr/local/lib"):
        host.path(f"{IMAGE}/{directory}").mkdir(parents=True, exist_ok=True)
    host.write("/etc/victim", "victim\n")
    if journal:
        kept = host.path(f"{IMAGE}{state}/transaction/kept")
        host.execute("/bin/bash", "-c", f"umask 077; mkdir -p {IMAGE}{state}/transaction/kept")
        (kept / "0").write_text("evil\n")
        (kept.parent / "journal").write_text(journal)
        host.execute("/bin/chmod", "-R", "go=", IMAGE + state)


def snapshot_outside_files(host):
    """Return the state outside the tree that a planted path or link would change."""
    return sorted(path.name for path in host.path("/etc").iterdir()), host.path("/etc/victim").read_text()


@pytest.mark.long("test_journal_path_through_symlink_is_refused covers a similar escape")
@pytest.mark.parametrize("entry_type", JOURNAL_ENTRIES)
def test_journal_path_outside_tree_is_refused(host, entry_type):
    digest = host.install(Payload(), "identify").stdout.split()[-1]
    matching_header = JOURNAL_HEADER.replace("0" * 64, digest)
    for path, (header, verb) in zip(ESCAPING_PATHS, 3 * RUNS, strict=False):
        line = JOURNAL_ENTRIES[entry_type].format(path)
        host.execute("/bin/rm", "-rf", IMAGE)
        create_image_tree(
            host,
            GOLDEN_STATE_DIR if verb == "bake" else CLUSTER_STATE_DIR,
            f"{header.replace(JOURNAL_HEADER, matching_header)}{line}\n",
        )
        before = snapshot_outside_files(host)
        result = host.install(BasePayload() if verb == "bake" else Payload(), verb, "--root", IMAGE)
        assert result.returncode in {11, 13}, (line, verb, result.stdout, result.stderr)
        assert snapshot_outside_files(host) == before


ENTRIES_THROUGH_SYMLINK = (
    "absent /etc/link/victim", "emptydata /etc/link/out", "emptydata /etc/link", "work /etc/link/.bundlegen-restore",
    "aside /etc/link/victim /etc/link/gone", "aside /etc/gone /etc/link/victim",
)  # fmt: skip


@pytest.mark.parametrize("line", mark_long_except_sample(ENTRIES_THROUGH_SYMLINK, 1))
def test_journal_path_through_symlink_is_refused(host, line):
    """The path is inside the tree, but a link in it points to the machine's /etc."""
    digest = host.install(Payload(), "identify").stdout.split()[-1]
    create_image_tree(host, CLUSTER_STATE_DIR, f"{JOURNAL_HEADER.replace('0' * 64, digest)}{line}\n")
    host.path("/etc/out/member").mkdir(parents=True)
    host.path("/etc/member").mkdir()
    host.path("/etc/.bundlegen-restore").mkdir()
    host.execute("/bin/ln", "-s", "/etc", f"{IMAGE}/etc/link")
    before = snapshot_outside_files(host), list(host.path("/etc/out").iterdir())
    result = host.install(Payload(), "rollback", "--root", IMAGE)
    assert (snapshot_outside_files(host), list(host.path("/etc/out").iterdir())) == before
    assert result.returncode == 11


def test_committed_journal_with_escaping_path_is_refused(host):
    digest = host.install(Payload(), "identify").stdout.split()[-1]
    create_image_tree(
        host, CLUSTER_STATE_DIR, f"{JOURNAL_HEADER.replace('0' * 64, digest)}absent {ESCAPING_PATHS[0]}\ncommit\n"
    )
    result = host.install(Payload(), "install", "--root", IMAGE)
    assert result.returncode == 11
    assert "is damaged" in result.stderr


SYMLINKS = {
    "the receipts": (f"{CLUSTER_STATE_DIR}/receipts", "/etc/out"),
    "the open transaction": (f"{CLUSTER_STATE_DIR}/transaction", "/etc/out"),
    "the generations": (f"{CLUSTER_STATE_DIR}/generations", "/etc/out"),
    "a generation": (f"{CLUSTER_STATE_DIR}/generations/0001", "/etc/out"),
    "the rollback in progress": (f"{CLUSTER_STATE_DIR}/undone", "/etc/out"),
    "the saved edited files": (f"{CLUSTER_STATE_DIR}/edited", "/etc/out"),
    "the bundle copy": (f"{CLUSTER_STATE_DIR}/bundle", "/etc/out"),
    "a file in the bundle copy": (f"{CLUSTER_STATE_DIR}/bundle/bundle.conf", "/etc/victim"),
    "the state directory": (CLUSTER_STATE_DIR, "/etc/out"),
    "the journal": (f"{CLUSTER_STATE_DIR}/transaction/journal", "/etc/victim"),
    "the temporary journal": (f"{CLUSTER_STATE_DIR}/transaction/journal.mended", "/etc/victim"),
    "the file backups": (f"{CLUSTER_STATE_DIR}/transaction/kept", "/etc/out"),
    "the manifest's record": (f"{CLUSTER_STATE_DIR}/transaction/manifest.record", "/etc/victim"),
    "the member record": (f"{CLUSTER_STATE_DIR}/member", "/etc/victim"),
    "the temporary member record": (f"{CLUSTER_STATE_DIR}/.member.1", "/etc/victim"),
    "a temporary receipt": (f"{CLUSTER_STATE_DIR}/receipts/.new", "/etc/victim"),
    "a receipt": (f"{CLUSTER_STATE_DIR}/receipts/20260101T000000Z-infra0-install.json", "/etc/victim"),
    "the journal of a generation": (f"{CLUSTER_STATE_DIR}/generations/0001/journal", "/etc/victim"),
    "the machine-id": ("/etc/machine-id", "/etc/secret"),
    "the host name": ("/etc/hostname", "/etc/secret"),
    "the lock": ("/run/bundlegen/lock", "/etc/victim"),
    "the lock directory": ("/run/bundlegen", "/etc/out"),
    "an installed file": (KUBEADM_CONFIG, "/etc/secret"),
    "the PKI directory": (PKI, "/etc/out"),
    "a drop-in": (f"{DROP_IN.rpartition('/')[0]}/99-other.conf", "/etc/secret"),
    "a static Pod": ("/etc/kubernetes/manifests/other.yaml", "/etc/secret"),
    "the images": (f"{GOLDEN_STATE_DIR}/images.tar.gz", "/etc/secret"),
    "the data directory": ("/var/lib/etcd", "/etc/out"),
    "the member directory": ("/var/lib/etcd/member", "/etc/out"),
}  # fmt: skip


@pytest.mark.long("it needs a hostile tree under --root, and shows that no path of the install leads out of it")
@pytest.mark.parametrize("case", mark_long_except_sample(SYMLINKS, 8))
def test_symlink_out_of_tree_is_neither_read_nor_written(host, case):
    link, target = SYMLINKS[case]
    pinned = Payload()
    pinned.conf["MACHINE_ID"] = "0" * 32
    for verb, payload in (("install", Payload()), ("plan", Payload()), ("identify", pinned), ("bake", Payload())):
        host.execute("/bin/rm", "-rf", IMAGE, "/etc/out")
        create_image_tree(host)
        host.write("/etc/secret", "SECRET-OF-THE-MACHINE\n")
        host.path("/etc/out").mkdir()
        host.execute(
            "/bin/bash", "-c", f"umask 077; mkdir -p {IMAGE}{link.rpartition('/')[0]}; ln -s {target} {IMAGE}{link}"
        )
        before = snapshot_outside_files(host)
        result = host.install(payload, verb, "--root", IMAGE)
        print(verb, result.returncode, result.stderr)
        assert snapshot_outside_files(host) == before
        assert list(host.path("/etc/out").iterdir()) == []
        leaked = host.execute("/bin/grep", "-r", "SECRET-OF", IMAGE).stdout
        assert "SECRET-OF" not in leaked + result.stdout + result.stderr
        if verb == "install":
            assert result.returncode == 11, result.stdout + result.stderr
            assert "nothing was changed" in result.stderr
            assert result.stderr.count("error:") == 1


INSECURE_STATES = {
    "journal is a FIFO": "mkfifo {}/transaction/journal",
    "receipt is a FIFO": "mkdir {0}/receipts; mkfifo {0}/receipts/.new",
    "state directory not owned by root": "chown 1000 {}",
    "transaction not owned by root": "chown 1000 {}/transaction",
    "group-writable state directory": "chmod 0770 {}",
    "world-writable transaction": "chmod 0777 {}/transaction",
    "world-readable receipts": "mkdir -m 0755 {}/receipts",
    "group-readable generation": "mkdir -p {0}/generations/1; chmod g+r {0}/generations/1",
    "transaction is a file": "rm -r {0}/transaction; : > {0}/transaction",
    "state directory is a file": "rm -r {0}; : > {0}",
}


@pytest.mark.parametrize("case", mark_long_except_sample(INSECURE_STATES, 1))
def test_insecure_state_directory_is_refused_with_one_error(host, case):
    host.execute(
        "/bin/bash",
        "-c",
        f"umask 077; mkdir -p {CLUSTER_STATE_DIR}/transaction; {INSECURE_STATES[case].format(CLUSTER_STATE_DIR)}",
    )
    before = host.tree()
    for verb in ("install", "rollback", "uninstall"):
        result = host.install(Payload(), verb)
        assert result.returncode == 11, result.stdout + result.stderr
        assert "nothing was changed" in result.stderr
        assert result.stderr.count("error:") == 1
    assert host.tree() == before


MALFORMED_GENERATION_NAMES = (
    "0+BASH_VERSINFO[$(>$HOME.PWNED)]", "0a[$(>PWNED)]", "1$(>PWNED)", "0001 ", "08", "9999999999999999999999", "0x10",
    "0001\n0002", "1-1", "0*", "00001a",
)  # fmt: skip


@pytest.mark.long("unlikely malicious input")
def test_malformed_generation_names_are_ignored(host):
    for name in MALFORMED_GENERATION_NAMES:
        (host.path(f"{CLUSTER_STATE_DIR}/generations") / name).mkdir(parents=True, mode=0o700)
    host.execute("/bin/chmod", "-R", "0700", "/var/lib/bundlegen")
    result = host.install(Payload())
    assert result.returncode == 0, result.stderr
    assert host.path(f"{CLUSTER_STATE_DIR}/generations/0001/journal").is_file()
    assert host.execute("/usr/bin/find", "/", "-xdev", "-name", "*PWNED").stdout == ""
    result = host.install(Payload(), "rollback", "--yes")
    assert result.returncode == 0, result.stderr
