"""A tree that somebody else made, for --root, and a state that looks like ours: the machine's own files stay apart."""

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
BEGIN = f"begin install {'0' * 64} 0\n"
PATHS = (
    f"{UP}/etc/victim", f"/etc/kubernetes/..{UP}/etc/victim", "/etc/./victim", "//etc/victim", "/etc/../etc/victim",
    "/tmp/img/../../etc/victim", "/..", "/etc/victim/..", "/etc/kubernetes/../../../../etc/victim", "/etc/victim/",
)  # fmt: skip
LINES = {
    "absent": "absent {}", "file": "file 0 0644 link {}", "folder": "folder {}", "data": "data {}",
    "emptylog": "emptylog {}", "emptydata": "emptydata {}", "member": "member {}",
}  # fmt: skip

RUNS = [
    (f"{BEGIN}undo\n", "install"),
    (BEGIN, "rollback"),
    (BEGIN, "uninstall"),
    (BEGIN.replace("install", "bake"), "bake"),
]


def image(host, state=CLUSTER_STATE_DIR, journal=""):
    """A tree with what a run of ours has left; root's and private, as it must be."""
    for folder in ("etc", "run", "usr/local/lib"):
        host.path(f"{IMAGE}/{folder}").mkdir(parents=True, exist_ok=True)
    host.write("/etc/victim", "victim\n")
    if journal:
        kept = host.path(f"{IMAGE}{state}/transaction/kept")
        host.execute("/bin/bash", "-c", f"umask 077; mkdir -p {IMAGE}{state}/transaction/kept")
        (kept / "0").write_text("evil\n")
        (kept.parent / "journal").write_text(journal)
        host.execute("/bin/chmod", "-R", "go=", IMAGE + state)


def outside(host):
    """What a planted path or link would have changed."""
    return sorted(path.name for path in host.path("/etc").iterdir()), host.path("/etc/victim").read_text()


@pytest.mark.long("test_a_journal_names_no_path_beyond_a_link")
@pytest.mark.parametrize("word", LINES)
def test_a_journal_names_no_path_out_of_the_tree(host, word):
    own = host.install(Payload(), "identify").stdout.split()[-1]
    mine = BEGIN.replace("0" * 64, own)
    for path, (begin, verb) in zip(PATHS, 3 * RUNS, strict=False):
        line = LINES[word].format(path)
        host.execute("/bin/rm", "-rf", IMAGE)
        image(host, GOLDEN_STATE_DIR if verb == "bake" else CLUSTER_STATE_DIR, f"{begin.replace(BEGIN, mine)}{line}\n")
        before = outside(host)
        done = host.install(BasePayload() if verb == "bake" else Payload(), verb, "--root", IMAGE)
        assert done.returncode in {11, 13}, (line, verb, done.stdout, done.stderr)
        assert outside(host) == before


BEYOND = (
    "absent /etc/link/victim", "emptydata /etc/link/out", "emptydata /etc/link", "work /etc/link/.bundlegen-restore",
    "aside /etc/link/victim /etc/link/gone", "aside /etc/gone /etc/link/victim",
)  # fmt: skip


@pytest.mark.parametrize("line", mark_long_except_sample(BEYOND, 1))
def test_a_journal_names_no_path_beyond_a_link(host, line):
    """The link is in the tree, where any path may go; what it leads to is the machine's."""
    own = host.install(Payload(), "identify").stdout.split()[-1]
    image(host, CLUSTER_STATE_DIR, f"{BEGIN.replace('0' * 64, own)}{line}\n")
    host.path("/etc/out/member").mkdir(parents=True)
    host.path("/etc/member").mkdir()
    host.path("/etc/.bundlegen-restore").mkdir()
    host.execute("/bin/ln", "-s", "/etc", f"{IMAGE}/etc/link")
    before = outside(host), list(host.path("/etc/out").iterdir())
    done = host.install(Payload(), "rollback", "--root", IMAGE)
    assert (outside(host), list(host.path("/etc/out").iterdir())) == before
    assert done.returncode == 11


def test_a_journal_of_a_finished_run_is_read_the_same_way(host):
    own = host.install(Payload(), "identify").stdout.split()[-1]
    image(host, CLUSTER_STATE_DIR, f"{BEGIN.replace('0' * 64, own)}absent {PATHS[0]}\ncommit\n")
    done = host.install(Payload(), "install", "--root", IMAGE)
    assert done.returncode == 11
    assert "is damaged" in done.stderr


LINKS = {
    "the receipts": (f"{CLUSTER_STATE_DIR}/receipts", "/etc/out"),
    "the open transaction": (f"{CLUSTER_STATE_DIR}/transaction", "/etc/out"),
    "the generations": (f"{CLUSTER_STATE_DIR}/generations", "/etc/out"),
    "a generation": (f"{CLUSTER_STATE_DIR}/generations/0001", "/etc/out"),
    "what is being undone": (f"{CLUSTER_STATE_DIR}/undone", "/etc/out"),
    "what was edited": (f"{CLUSTER_STATE_DIR}/edited", "/etc/out"),
    "the copy of the bundle": (f"{CLUSTER_STATE_DIR}/bundle", "/etc/out"),
    "a file of that copy": (f"{CLUSTER_STATE_DIR}/bundle/bundle.conf", "/etc/victim"),
    "the state": (CLUSTER_STATE_DIR, "/etc/out"),
    "the journal": (f"{CLUSTER_STATE_DIR}/transaction/journal", "/etc/victim"),
    "the journal being mended": (f"{CLUSTER_STATE_DIR}/transaction/journal.mended", "/etc/victim"),
    "what is kept": (f"{CLUSTER_STATE_DIR}/transaction/kept", "/etc/out"),
    "the manifest's record": (f"{CLUSTER_STATE_DIR}/transaction/manifest.record", "/etc/victim"),
    "what was written down": (f"{CLUSTER_STATE_DIR}/member", "/etc/victim"),
    "what is being written down": (f"{CLUSTER_STATE_DIR}/.member.1", "/etc/victim"),
    "a receipt being written": (f"{CLUSTER_STATE_DIR}/receipts/.new", "/etc/victim"),
    "a receipt": (f"{CLUSTER_STATE_DIR}/receipts/20260101T000000Z-infra0-install.json", "/etc/victim"),
    "the journal of a generation": (f"{CLUSTER_STATE_DIR}/generations/0001/journal", "/etc/victim"),
    "the machine-id": ("/etc/machine-id", "/etc/secret"),
    "the host name": ("/etc/hostname", "/etc/secret"),
    "the lock": ("/run/bundlegen/lock", "/etc/victim"),
    "the lock's folder": ("/run/bundlegen", "/etc/out"),
    "a file": (KUBEADM_CONFIG, "/etc/secret"),
    "a folder of files": (PKI, "/etc/out"),
    "a drop-in": (f"{DROP_IN.rpartition('/')[0]}/99-other.conf", "/etc/secret"),
    "a static Pod": ("/etc/kubernetes/manifests/other.yaml", "/etc/secret"),
    "the images": (f"{GOLDEN_STATE_DIR}/images.tar.gz", "/etc/secret"),
    "the data": ("/var/lib/etcd", "/etc/out"),
    "the member in the data": ("/var/lib/etcd/member", "/etc/out"),
}  # fmt: skip


@pytest.mark.long("test_a_journal_names_no_path_beyond_a_link")
@pytest.mark.parametrize("what", mark_long_except_sample(LINKS, 8))
def test_a_link_leads_nowhere_out_of_the_tree(host, what):
    at, to = LINKS[what]
    pinned = Payload()
    pinned.conf["MACHINE_ID"] = "0" * 32
    for verb, payload in (("install", Payload()), ("plan", Payload()), ("identify", pinned), ("bake", Payload())):
        host.execute("/bin/rm", "-rf", IMAGE, "/etc/out")
        image(host)
        host.write("/etc/secret", "SECRET-OF-THE-MACHINE\n")
        host.path("/etc/out").mkdir()
        host.execute("/bin/bash", "-c", f"umask 077; mkdir -p {IMAGE}{at.rpartition('/')[0]}; ln -s {to} {IMAGE}{at}")
        before = outside(host)
        done = host.install(payload, verb, "--root", IMAGE)
        print(verb, done.returncode, done.stderr)
        assert outside(host) == before
        assert list(host.path("/etc/out").iterdir()) == []
        found = host.execute("/bin/grep", "-r", "SECRET", IMAGE).stdout
        assert "SECRET" not in found + done.stdout + done.stderr
        if verb == "install":
            assert done.returncode == 11, done.stdout + done.stderr
            assert "nothing was changed" in done.stderr
            assert done.stderr.count("error:") == 1


STRANGE = {
    "a journal that is a pipe": "mkfifo {}/transaction/journal",
    "a receipt that is a pipe": "mkdir {0}/receipts; mkfifo {0}/receipts/.new",
    "a state of another user": "chown 1000 {}",
    "a transaction of another user": "chown 1000 {}/transaction",
    "a state that others may write to": "chmod 0770 {}",
    "a transaction that all may write to": "chmod 0777 {}/transaction",
    "receipts that others may read": "mkdir -m 0755 {}/receipts",
    "a generation that others may read": "mkdir -p {0}/generations/1; chmod g+r {0}/generations/1",
    "a transaction that is a file": "rm -r {0}/transaction; : > {0}/transaction",
    "a state that is a file": "rm -r {0}; : > {0}",
}


@pytest.mark.parametrize("what", mark_long_except_sample(STRANGE, 1))
def test_a_state_that_is_not_roots_alone_is_refused(host, what):
    """In one sentence, on the running system as well."""
    host.execute(
        "/bin/bash",
        "-c",
        f"umask 077; mkdir -p {CLUSTER_STATE_DIR}/transaction; {STRANGE[what].format(CLUSTER_STATE_DIR)}",
    )
    before = host.tree()
    for verb in ("install", "rollback", "uninstall"):
        done = host.install(Payload(), verb)
        assert done.returncode == 11, done.stdout + done.stderr
        assert "nothing was changed" in done.stderr
        assert done.stderr.count("error:") == 1
    assert host.tree() == before


NAMES = (
    "0+BASH_VERSINFO[$(>$HOME.PWNED)]", "0a[$(>PWNED)]", "1$(>PWNED)", "0001 ", "08", "9999999999999999999999", "0x10",
    "0001\n0002", "1-1", "0*", "00001a",
)  # fmt: skip


@pytest.mark.long("hostile, and not likely")
def test_a_generations_name_is_no_number_because_it_begins_like_one(host):
    for name in NAMES:
        (host.path(f"{CLUSTER_STATE_DIR}/generations") / name).mkdir(parents=True, mode=0o700)
    host.execute("/bin/chmod", "-R", "0700", "/var/lib/bundlegen")
    done = host.install(Payload())
    assert done.returncode == 0, done.stderr
    assert host.path(f"{CLUSTER_STATE_DIR}/generations/0001/journal").is_file()
    assert host.execute("/usr/bin/find", "/", "-xdev", "-name", "*PWNED").stdout == ""
    done = host.install(Payload(), "rollback")
    assert done.returncode == 0, done.stderr
