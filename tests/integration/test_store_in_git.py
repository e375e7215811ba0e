"""The manual's section on sharing a store, followed with the real Git and git-crypt."""

import fcntl
import os
import shlex
import subprocess

import pytest

from bundlegen.errors import StoreError
from bundlegen.store.private_files import hold_lock
from tests.support.manual import read_code_blocks, read_example
from tests.support.prerequisites import require_command
from tests.support.team import Host, Workstation

SET_UP, PULL, PUSH = (block.text for block in read_code_blocks("certificates.md", "Share a store"))
KEEP_BOTH_SIDES = f"bash -c {shlex.quote(read_example('merge-store.sh'))}\n"
ENVIRONMENT = {
    "GIT_CONFIG_GLOBAL": "/dev/null",
    "GIT_EDITOR": "true",
    **{f"GIT_{role}_{field}": "ops@example.net" for role in ("AUTHOR", "COMMITTER") for field in ("NAME", "EMAIL")},
}


def shell(station, script, *, fails=False):
    result = subprocess.run(
        ["sh", "-ec", script],
        cwd=station.path,
        env=os.environ | ENVIRONMENT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert bool(result.returncode) == fails, result.stdout + result.stderr
    return result.stdout


@pytest.fixture
def team(tmp_path):
    """Return two workstations with clones of one repository, and a host that has run the first change."""
    require_command("git-crypt")
    ann, bob, host = Workstation(tmp_path / "ann/site"), Workstation(tmp_path / "bob/site"), Host(tmp_path)
    origin, key = tmp_path / "origin", tmp_path / "key"
    shell(ann, f"git init --bare -b main {origin}; git clone {origin} .; git config push.autoSetupRemote true")
    shell(ann, f"{SET_UP}git-crypt export-key {key}")
    ann.edit()
    ann.run("build")
    shell(ann, PUSH)
    assert shell(ann, "git cat-file blob HEAD:pki/prod/ca/ca.key | head -c 9") == "\0GITCRYPT"
    shell(bob, f"git clone {origin} .; git-crypt unlock {key}\n{PULL}")
    host.install(ann.output / "create")
    return ann, bob, host


def list_files(station):
    return shell(station, "find pki -type f ! -name .gitignore | sort")


@pytest.mark.parametrize(
    ("setup", "command"),
    [
        ("", "build"),
        ("mkdir -m 700 pki out", "build"),
        ("", "build --pki a/keys --output a/bundles"),
        ("echo '*.tmp' > .gitignore; git add .gitignore; git commit -m Start", "build --pki a --output ."),
        ("mkdir out; echo text > out/notes.md; git add out; git commit -m Start", "build"),
        ("", "packer"),
        # Nothing encrypts in a clone that is still locked, or with another filter.
        ("echo 'pki/** filter=git-crypt' > .git/info/attributes", "build"),
        ("echo 'pki/** filter=lfs' > .git/info/attributes; git config filter.lfs.clean cat", "build"),
    ],
)
def test_git_stages_only_the_users_own_files(tmp_path, setup, command):
    ann = Workstation(tmp_path / "site")
    shell(ann, f"git init; mkdir a; {setup}")
    ann.edit()
    ann.run(command)
    staged = shell(ann, "echo text > a/notes.md; git add -A; git diff --cached --name-only").split()
    assert [name for name in staged if not name.endswith("/prod/store.pub")] == ["a/notes.md", "cluster.yaml"]


def test_store_from_before_the_encryption_is_not_left_out_silently_and_its_clone_is_complete(tmp_path):
    require_command("git-crypt")
    ann, bob = Workstation(tmp_path / "ann/site"), Workstation(tmp_path / "bob/site")
    origin, key = tmp_path / "origin", tmp_path / "key"
    shell(ann, f"git init --bare -b main {origin}; git clone {origin} .; git config push.autoSetupRemote true")
    ann.edit()
    ann.run("build")
    shell(ann, PUSH, fails=True)
    shell(ann, f"{SET_UP}git-crypt export-key {key}")
    ann.run("renew")
    shell(ann, PUSH)
    assert shell(ann, "git cat-file blob HEAD:pki/prod/ca/ca.key | head -c 9") == "\0GITCRYPT"
    shell(bob, f"git clone {origin} .; git-crypt unlock {key}\n{PULL}")
    assert list_files(bob) == list_files(ann)


def test_new_store_is_tracked_like_the_one_beside_it(tmp_path):
    """The whole repository may be encrypted, which Git's attributes do not show."""
    ann = Workstation(tmp_path / "site")
    shell(ann, "git init; mkdir -p -m 700 pki pki/old; touch pki/old/store.json; git add pki")
    ann.edit()
    ann.run("build")
    assert shell(ann, "git add pki; git ls-files pki") == shell(ann, "find pki -type f | LC_ALL=C sort")


def cause_conflict(team, method):
    """Let Bob push receipts while Ann replaces the CA, and let her pull."""
    ann, bob, host = team
    host.copy_receipts(bob.path)
    bob.run("reconcile receipts")
    shell(bob, PUSH)
    ann.run("rotate-ca --now")
    shell(ann, PUSH, fails=True)
    shell(ann, PULL.replace("--no-rebase", {"merge": "--no-rebase", "rebase": "--rebase"}[method]), fails=True)


@pytest.mark.parametrize("method", ["merge", "rebase"])
def test_conflict_keeps_the_change_and_the_receipts(team, method):
    ann, bob, _ = team
    cause_conflict(team, method)
    shell(ann, f"{KEEP_BOTH_SIDES}git {method} --continue; git push")
    shell(bob, PULL)
    assert sorted(entry["entry"] for entry in bob.read_history()) == ["begun", "change", "change", "receipt"]
    bob.run("renew")
    assert bob.read_record("3-renew")["cas"] == ann.read_record("2-rotate-ca")["cas"]


def test_conflict_that_drops_a_rotation_stops_builds_until_it_is_restored(team):
    ann, bob, _ = team
    cause_conflict(team, "rebase")
    shell(ann, "git add pki; git rebase --continue; git push")
    shell(bob, PULL)
    message = bob.run("renew", 4)
    assert "its history has lost 2-rotate-ca" in message
    bob.follow(message, "To restore the lost lines")
    bob.run("renew")
    assert bob.read_record("3-renew")["cas"] == ann.read_record("2-rotate-ca")["cas"]


def test_empty_lock_of_an_earlier_release_leaves_the_repository_so_that_merges_work(team):
    ann, bob, host = team
    shell(ann, "git rm -q pki/prod/.gitignore .gitignore; (umask 077; : > pki/prod/.lock)")
    shell(ann, PUSH)
    ann.run("renew")
    shell(ann, PUSH)
    # A killed run leaves these behind.
    shell(ann, "echo 123 > pki/prod/.lock; mkdir pki/prod/.new; echo key > pki/prod/.new/0")
    assert shell(ann, "git status --porcelain pki; git ls-files '*.lock'") == ""

    shell(bob, "echo text > notes.md; git add notes.md; git commit -m 'Add notes'")
    host.receipts.clear()
    host.install(ann.output / "2-renew")
    host.copy_receipts(bob.path)
    bob.run("reconcile receipts", 6)
    shell(bob, bob.find_commands(bob.run("renew", 4), "In Git"))
    bob.run("reconcile receipts")


def test_lock_excludes_others_although_its_previous_holder_has_just_removed_the_file(tmp_path, monkeypatch):
    lock = tmp_path / ".lock"

    def remove_and_lock(descriptor, operation):
        monkeypatch.undo()
        lock.unlink()
        fcntl.flock(descriptor, operation)

    monkeypatch.setattr(fcntl, "flock", remove_and_lock)
    with hold_lock(lock), pytest.raises(StoreError, match="in use"), hold_lock(lock):
        pass
    assert not lock.exists()


@pytest.mark.parametrize("command", ["renew", "rotate-ca --now"])
def test_files_that_were_not_committed_are_reported_and_leave_a_plan(team, command):
    ann, bob, host = team
    ann.run(command)
    host.install(next(ann.output.glob("2-*")))
    shell(ann, "git commit -a -m 'Update the store'; git push")
    shell(bob, PULL)
    message = bob.attempt("status").stderr
    assert "not committed" in message
    assert bob.diagnose([host])["outcome"] in ("healthy", "recoverable")
    shell(ann, ann.find_commands(message.replace(")\n", "\n"), "not committed") + "; git push")
    shell(bob, PULL)
    assert bob.attempt("status").stderr == ""
    bob.run("build")


def test_store_that_lacks_the_new_ca_is_rebuilt_if_its_files_cannot_be_had(team):
    ann, bob, host = team
    ann.run("rotate-ca --now")
    host.install(ann.output / "2-rotate-ca")
    shell(ann, "git commit -a -m 'Update the store'; git push")
    shell(bob, PULL)
    assert "not committed" in bob.diagnose([host])["findings"][0]["message"]
    bob.rebuild_store([host])


@pytest.mark.parametrize(
    ("command", "slip"),
    [
        ("renew", "git checkout -- .; rm -r out/prod/2-*"),
        ("rotate-ca", "git reset --hard"),
        ("renew", "git restore pki/prod/changes.jsonl"),
    ],
)
def test_one_printed_command_drops_a_trial_build_and_keeps_the_receipts(team, command, slip):
    ann, _, host = team
    host.copy_receipts(ann.path)
    ann.run("reconcile receipts")
    ann.run(command)
    shell(ann, f"{slip}; chmod -R go-rwx pki")
    assert ann.diagnose([host])["steps"]
    ann.follow(ann.run("status", 6), "was only a trial")
    assert ann.attempt("status").stdout.splitlines()[1].split()[:6] == ["prod", "create", "1", "1", "of", "1"]
    ann.run("renew")
    assert ann.read_record("2-renew")["cas"] == ann.read_record("create")["cas"]


def test_change_that_a_host_has_run_is_not_offered_to_be_dropped(team):
    ann, _, host = team
    ann.run("renew")
    host.install(ann.output / "2-renew")
    host.copy_receipts(ann.path)
    ann.run("reconcile receipts")
    shell(ann, "git checkout -- .; chmod -R go-rwx pki")
    message = ann.run("status", 6)
    assert ("To restore the lost lines" in message, "only a trial" in message) == (True, False)
