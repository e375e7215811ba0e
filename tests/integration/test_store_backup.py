"""The ``backup`` command, its file format, and the reminder that a backup is due."""

from __future__ import annotations

import errno
import io
import os
import re
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Callable
from hashlib import sha256
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from bundlegen.errors import VerificationError
from bundlegen.store import backup, backup_format
from bundlegen.store.backup_state import get_backup_reminder
from bundlegen.store.private_files import hold_lock
from tests.support import manual
from tests.support.builds import make_environment, make_spec_data, run_cli, write_spec
from tests.support.cli import run_bundlegen, type_bundlegen
from tests.support.enrollment import write_receipt
from tests.support.prerequisites import require_command
from tests.support.terminal import answer_prompts

PASSPHRASE = "correct horse battery stäple"
ITERATIONS = backup_format._ITERATIONS
AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")


@pytest.fixture(scope="module")
def built_site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("site")
    write_spec(directory, make_spec_data(1))
    run_bundlegen(directory, "build")
    return directory


@pytest.fixture
def site(built_site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a workstation, next to an empty one in ``new``. In this process, deriving a key takes no time."""
    monkeypatch.setattr(backup_format, "_ITERATIONS", 1000)
    write_passphrase(tmp_path, PASSPHRASE)
    (tmp_path / "new").mkdir()
    return Path(shutil.copytree(built_site, tmp_path / "site"))


def write_passphrase(directory: Path, text: str) -> None:
    (directory / "passphrase").touch(0o600)
    (directory / "passphrase").write_text(f"{text}\n")


def back_up(site: Path, arguments: str = "../saved", expect: int = 0) -> str:
    output = type_bundlegen(site, f"backup {arguments} --passphrase-file ../passphrase", expect)
    assert PASSPHRASE not in output
    return output


def restore(directory: Path, expect: int = 0) -> str:
    return back_up(directory, "--restore ../saved", expect)


def read_tree(directory: Path) -> dict[str, bytes]:
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_restored_backup_is_private_and_builds_the_same_change(site: Path, tmp_path: Path) -> None:
    (site / "cluster.yaml").rename(tmp_path / "linked.yaml")
    (site / "cluster.yaml").symlink_to("../linked.yaml")
    back_up(site)
    new = tmp_path / "new"
    assert "Its latest change is create" in restore(new)
    assert read_tree(new / "pki") == read_tree(site / "pki")
    assert {path.stat().st_mode & 0o077 for path in (tmp_path / "saved", *new.rglob("*"))} == {0}
    run_bundlegen(new, "build")
    assert read_tree(new / "out") == read_tree(site / "out")


def test_commands_of_the_manual_back_up_and_restore_the_store(site: Path, tmp_path: Path) -> None:
    environment = make_environment(BUNDLEGEN_BACKUP_PASSPHRASE_FILE=str(tmp_path / "passphrase"))
    for section, directory in (("Back up the store", site), ("Restore the store", tmp_path / "new")):
        _, *words = next(manual.read_code_blocks("backups.md", section)).text.replace("~", str(tmp_path)).split()
        result = run_cli(directory, *words, env=environment)
        assert result.returncode == 0, result.stderr
    assert read_tree(tmp_path / "new/pki") == read_tree(site / "pki")


def test_status_and_reconcile_say_when_the_store_has_changed_since_its_backup(site: Path) -> None:
    reminder = "has changed since its last backup; run: bundlegen backup cluster.yaml"
    back_up(site)
    assert reminder not in type_bundlegen(site, "status")
    write_receipt(site / "usb/receipt.json", site / "out/prod/create", "infra0")
    for command in ("reconcile usb", "status"):
        assert reminder in type_bundlegen(site, command)
    back_up(site)
    for command in ("reconcile usb", "status"):
        assert "backup" not in type_bundlegen(site, command)


def test_backup_opens_by_the_manual_without_bundlegen(
    site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backup_format, "_ITERATIONS", ITERATIONS)
    back_up(site, "../prod-etcd.backup")
    content = (tmp_path / "prod-etcd.backup").read_bytes()
    assert (content[:19], content[-32:]) == (b"bundlegen backup 1\n", sha256(content[:-32]).digest())
    [script] = (block.text for block in manual.read_code_blocks("backups.md", "The format of a backup"))
    assert "bundlegen" not in script
    subprocess.run(
        ["bash", "-eo", "pipefail", "-c", script.replace("python3", sys.executable)],
        cwd=tmp_path / "new",
        env=make_environment(HOME=str(tmp_path)),
        input=f"{PASSPHRASE}\n".encode(),
        start_new_session=True,
        check=True,
    )
    assert read_tree(tmp_path / "new/pki") == read_tree(site / "pki")
    run_bundlegen(tmp_path / "new", "renew")


def test_backup_of_0_12_opens_by_the_manual_and_is_not_replaced(site: Path, tmp_path: Path) -> None:
    written = "tar -czf - cluster.yaml pki/prod | openssl aes-256-cbc -pbkdf2 -iter 600000 -out ../saved"
    script = f"{manual.TYPE_PASSPHRASE}; {written}; cd ../new; {manual.format_backup_unpacking('../saved')}"
    subprocess.run(["bash", "-ec", script], cwd=site, check=True)
    assert read_tree(tmp_path / "new/pki") == read_tree(site / "pki")
    assert "bundlegen help backups" in restore(site, expect=6)
    assert "another name" in back_up(site, expect=4)


def test_files_that_the_specification_names_are_saved_or_named(site: Path, tmp_path: Path) -> None:
    shutil.move(site / "pki/prod/ca/ca.crt", site)
    shutil.move(site / "pki/prod/ca/ca.key", tmp_path)
    (site / "sites").mkdir()
    pki = {"encryptionAlgorithm": "ECDSA-P256", "ca": {"certificate": "../ca.crt", "key": str(tmp_path / "ca.key")}}
    write_spec(site, make_spec_data(1, name="berlin", pki=pki), "sites/berlin.yaml")
    run_bundlegen(site, "build", "sites/berlin.yaml", "--pki", "my pki")
    write_spec(site, make_spec_data(1, name="berlin", pki=pki, images=["etcd.tar"]), "sites/berlin.yaml")
    arguments = "sites/berlin.yaml ../saved --pki 'my pki'"
    assert re.search("does not have .*the downloaded binaries and images", back_up(site, arguments))
    assert f"relocated/berlin/1/ca.key was {tmp_path}/ca.key" in restore(tmp_path / "new")
    restored = read_tree(tmp_path / "new")
    assert restored["relocated/berlin/1/ca.key"] == (tmp_path / "ca.key").read_bytes()
    assert {"sites/berlin.yaml", "ca.crt", "pki/berlin/changes.jsonl"} <= restored.keys()
    (tmp_path / "ca.key").unlink()
    assert re.search(r"does not have .*/ca\.key \(no such file", back_up(site, arguments.replace("saved", "second")))


def test_later_backup_replaces_an_earlier_one_but_not_the_reverse(site: Path, tmp_path: Path) -> None:
    back_up(site)
    for command in ("renew", "encrypt-ca-key --ca-passphrase-file ../passphrase"):
        earlier = Path(shutil.copytree(site, tmp_path / command[:5]))
        type_bundlegen(site, command)
        back_up(site)
        saved = (tmp_path / "saved").read_bytes()
        assert "the store is older" in back_up(earlier, expect=4)
        assert (tmp_path / "saved").read_bytes() == saved


def test_store_with_an_earlier_ca_passphrase_does_not_replace_a_backup(site: Path, tmp_path: Path) -> None:
    type_bundlegen(site, "encrypt-ca-key --ca-passphrase-file ../passphrase")
    earlier = Path(shutil.copytree(site, tmp_path / "earlier"))
    write_passphrase(site, f"another passphrase\n{PASSPHRASE}")
    type_bundlegen(site, "encrypt-ca-key --ca-passphrase-file passphrase")
    back_up(site)
    assert "a version of ca/ca.key" in back_up(earlier, expect=4)


def start_another_store(site: Path) -> None:
    for name in ("pki", "out"):
        shutil.rmtree(site / name)
    run_bundlegen(site, "build")


@pytest.mark.parametrize(
    ("alter", "reason"),
    [
        (start_another_store, "is the backup of another store"),
        (lambda site: (site / "pki/prod/unlock/infra0").unlink(), "a version of unlock/infra0"),
        (lambda site: (site / "pki/prod/ca/ca.key").write_text("-----BEGIN"), "ca.key"),
        (lambda site: (site / "pki/prod/changes.jsonl").write_bytes(b"\0GITCRYPT\0..."), "still encrypted"),
        (lambda site: write_passphrase(site.parent, "another passphrase"), "wrong passphrase"),
        (lambda site: (site / "../saved").write_text("notes"), "is not a backup"),
        (lambda site: os.truncate(site / "../saved", 500), "is damaged"),
    ],
)
def test_existing_file_is_kept_if_anything_in_it_could_be_lost(
    site: Path, tmp_path: Path, alter: Callable[[Path], object], reason: str
) -> None:
    back_up(site)
    alter(site)
    before = read_tree(tmp_path)
    assert reason in back_up(site, expect=4)
    assert read_tree(tmp_path) == before


@pytest.mark.parametrize(
    ("arguments", "status", "reason"),
    [
        ("", 2, "bundlegen backup cluster.yaml ~/prod.backup"),
        ("cluster.yaml", 2, "needs FILE"),
        ("../new", 2, "such as ../new/prod.backup"),
        ("pki/prod/saved", 2, "inside the store"),
        ("../absent/saved", 7, "cannot write ../absent/saved"),
        ("../saved --pki ../new", 4, "there is no store"),
        ("../saved --restore ../saved", 2, "only one of"),
        ("--restore ../absent", 2, "cannot read ../absent"),
        ("--check other", 4, "there is no store"),
    ],
)
def test_bad_command_line_writes_nothing(site: Path, tmp_path: Path, arguments: str, status: int, reason: str) -> None:
    before = read_tree(tmp_path)
    assert reason in back_up(site, arguments, expect=status)
    assert read_tree(tmp_path) == before


def test_backup_needs_a_usable_passphrase_and_a_store_that_is_not_in_use(site: Path, tmp_path: Path) -> None:
    assert "add --passphrase-file FILE" in run_cli(site, "backup", "../saved").stderr
    with hold_lock(site / "pki/prod/.lock"):
        assert "is in use" in back_up(site, expect=4)
    for text, reason in (("short", "too short"), (f"{PASSPHRASE}\nanother line", "more than one line")):
        write_passphrase(tmp_path, text)
        assert reason in back_up(site, expect=2)
    assert not (tmp_path / "saved").exists()


@pytest.mark.long("starts bundlegen three times; the tests of encrypted CA keys cover the same prompts")
def test_terminal_asks_twice_for_a_new_passphrase_and_once_for_an_existing_one(site: Path, tmp_path: Path) -> None:
    status, output = answer_prompts(site, ["backup", "../saved"], [PASSPHRASE, "mistyped", PASSPHRASE, PASSPHRASE])
    assert (status, output.count("New passphrase for the backup"), PASSPHRASE in output) == (0, 2, False)
    assert answer_prompts(site, ["backup", "../saved"], [PASSPHRASE])[0] == 0
    assert answer_prompts(tmp_path / "new", ["backup", "--restore", "../saved"], ["wrong", PASSPHRASE])[0] == 0


def test_wrong_passphrase_and_damage_restore_nothing(site: Path, tmp_path: Path) -> None:
    back_up(site)
    saved, new = tmp_path / "saved", tmp_path / "new"
    content = saved.read_bytes()
    for position in (0, 17, 19, 40, 100, len(content) - 40, len(content) - 1):
        altered = content[:position] + bytes([content[position] ^ 2]) + content[position + 1 :]
        for damaged in (altered, content[:position]):
            saved.write_bytes(damaged)
            assert "damaged" in restore(new, expect=6)
        if 19 <= position < len(content) - 32:
            saved.write_bytes(altered[:-32] + sha256(altered[:-32]).digest())
            assert "the file was altered" in restore(new, expect=4)
    newer = content[:-32].replace(b"backup 1", b"backup 2", 1)
    saved.write_bytes(newer + sha256(newer).digest())
    assert "upgrade bundlegen" in restore(new, expect=4)
    saved.write_bytes(content)
    write_passphrase(tmp_path, "wrong")
    assert "wrong passphrase" in restore(new, expect=4)
    assert not list(new.iterdir())


@pytest.mark.parametrize(
    ("name", "kind", "size"),
    [
        ("../x", tarfile.REGTYPE, 0),
        ("/x", tarfile.REGTYPE, 0),
        ("x", tarfile.SYMTYPE, 0),
        ("x", tarfile.REGTYPE, 40000),
    ],
)
def test_archive_has_only_files_inside_it_and_a_bounded_size(
    name: str, kind: bytes, size: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    def pack(name: str, kind: bytes, size: int) -> bytes:
        index = b'{"cluster": "a", "created": "", "bundlegen": "", "spec": "", "relocated": {}, "omitted": []}'
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
            for file, file_kind, content in (
                (backup_format.INDEX_FILE, tarfile.REGTYPE, index),
                (name, kind, bytes(size)),
            ):
                member = tarfile.TarInfo(file)
                member.type, member.size = file_kind, len(content)
                archive.addfile(member, io.BytesIO(content))
        return buffer.getvalue()

    monkeypatch.setattr(backup_format, "MAX_BYTES", 20000)
    assert backup_format.unpack_archive(Path("saved"), pack("x", tarfile.REGTYPE, 1)).site_files == {"x": b"\0"}
    with pytest.raises(VerificationError, match="valid archive"):
        backup_format.unpack_archive(Path("saved"), pack(name, kind, size))


def test_restore_completes_a_clone_and_overwrites_nothing(site: Path, tmp_path: Path) -> None:
    back_up(site)
    new = tmp_path / "new"
    (new / "pki/prod").mkdir(parents=True)
    for name in ("cluster.yaml", "pki/prod/store.pub"):
        (new / name).write_text("edited")
        before = read_tree(new)
        assert "exists and differs" in restore(new, expect=4)
        assert read_tree(new) == before
        (new / name).write_bytes((site / name).read_bytes().replace(b"\n", b"\r\n"))
    restore(new)
    run_bundlegen(new, "renew")
    before = read_tree(new)
    assert "pki/prod exists and differs" in restore(new, expect=4)
    assert read_tree(new) == before


def test_backup_that_the_disk_has_altered_does_not_replace_the_earlier_one(
    site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    back_up(site)
    run_bundlegen(site, "renew")
    before = read_tree(tmp_path)
    monkeypatch.setattr(backup, "write_all", lambda descriptor, content: os.write(descriptor, content[:-1]))
    assert "the disk returns other data" in back_up(site, expect=7)
    assert read_tree(tmp_path) == before


def test_drive_without_hard_links_works(site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_arguments: Any) -> None:
        raise OSError(errno.EPERM, "Operation not permitted")

    monkeypatch.setattr(os, "link", refuse)
    back_up(site)
    restore(tmp_path / "new")


def run_in_mount_namespace(site: Path, setup: str, arguments: str, afterward: str = ":") -> tuple[int, str]:
    script = f'{setup} || exit 99; "$@"; status=$?; {afterward}; exit $status'
    words = ("backup", *arguments.split(), "--passphrase-file", str(site.parent / "passphrase"))
    result = run_cli(site, *words, before=["unshare", "--mount", "sh", "-c", script, "sh"])
    return result.returncode, result.stdout + result.stderr


@AS_ROOT
@pytest.mark.parametrize("options", ["size=4k", pytest.param("ro", marks=pytest.mark.long("it fails even earlier"))])
def test_full_or_read_only_target_is_reported_and_stays_empty(site: Path, options: str) -> None:
    setup = f"mount -t tmpfs -o {options} none ../new"
    status, output = run_in_mount_namespace(site, setup, "../new/saved", "echo files: $(ls -A ../new).")
    assert (status, "cannot write ../new/saved" in output, "files: ." in output) == (7, True, True)
    assert get_backup_reminder(site / "pki/prod")


@AS_ROOT
@pytest.mark.long("starts bundlegen twice, with the real number of iterations")
def test_read_only_store_can_be_saved_and_a_full_disk_gets_no_part_of_it(site: Path) -> None:
    assert run_in_mount_namespace(site, "mount --bind -o ro pki pki", "../saved")[0] == 0
    setup = "mount -t tmpfs -o size=32k none ../new && cd ../new"
    status, output = run_in_mount_namespace(site, setup, "--restore ../saved", "echo files: $(ls -A pki).")
    assert (status, "No space left" in output, "files: ." in output) == (7, True, True)


def run_until_killed(action: Callable[[], object], step: int) -> bool:
    """Run ``action`` in a process that dies before its change number ``step`` to a file. Return whether it has died."""
    if pid := os.fork():
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        assert status in (0, 9)
        return status == 9
    steps = count()

    def die_at_step(event: str, arguments: tuple[Any, ...]) -> None:
        is_write = event == "open" and arguments[2] & os.O_CREAT
        if (is_write or event in ("os.rename", "os.link", "os.remove", "os.rmdir")) and next(steps) == step:
            os._exit(9)

    try:
        sys.addaudithook(die_at_step)
        action()
        os._exit(0)
    finally:
        os._exit(1)


def test_kill_at_any_point_of_a_backup_leaves_a_complete_one(site: Path, tmp_path: Path) -> None:
    back_up(site)
    run_bundlegen(site, "renew")
    earlier, outcomes = (tmp_path / "saved").read_bytes(), set()
    for step in count():
        (tmp_path / "saved").write_bytes(earlier)
        shutil.rmtree(site / "pki/prod/backups", ignore_errors=True)
        was_killed = run_until_killed(lambda: back_up(site), step)
        (tmp_path / str(step)).mkdir()
        outcomes.add(("2-renew" in restore(tmp_path / str(step)), get_backup_reminder(site / "pki/prod") is None))
        if not was_killed:
            break
        back_up(site)
        assert not list(tmp_path.glob(".unfinished-*"))
    assert outcomes == {(False, False), (True, False), (True, True)}


def test_kill_at_any_point_of_a_restore_leaves_no_partial_store_and_can_be_repeated(site: Path, tmp_path: Path) -> None:
    back_up(site)
    new, expected = tmp_path / "new", read_tree(site / "pki/prod")
    for step in count():
        was_killed = run_until_killed(lambda: restore(new), step)
        assert read_tree(new / "pki/prod") in ({}, expected)
        restore(new)
        assert read_tree(new).keys() == {"cluster.yaml", *(f"pki/prod/{name}" for name in expected)}
        if not was_killed:
            break
        shutil.rmtree(new)
        new.mkdir()
    assert step > len(expected)


def test_reminder_lasts_from_a_change_until_the_next_backup(site: Path) -> None:
    store = site / "pki/prod"
    assert "has no recorded backup" in str(get_backup_reminder(store))
    back_up(site)
    for command in ("build", "status", "plan", "verify", "backup --check cluster.yaml"):
        type_bundlegen(site, command)
    assert get_backup_reminder(store) is None
    run_bundlegen(site, "renew")
    assert re.search("has changed since its last backup.*bundlegen backup", str(get_backup_reminder(store)))
    assert "bundlegen backup cluster.yaml ~/prod.backup" in back_up(site, "--check prod", expect=6)
    back_up(site)
    assert get_backup_reminder(store) is None


def test_no_reminder_where_no_backup_could_clear_it(
    site: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("changes.jsonl", "store.pub"):
        shutil.copy(site / "pki/prod" / name, tmp_path / "new")
    assert (get_backup_reminder(tmp_path / "new"), get_backup_reminder(tmp_path / "absent")) == (None, None)
    monkeypatch.setattr(os, "access", lambda *_arguments: False)
    assert get_backup_reminder(site / "pki/prod") is None


def test_backups_of_two_clones_merge_and_count_for_both(site: Path, tmp_path: Path) -> None:
    def run_git(directory: Path, script: str) -> None:
        git = 'git() { command git -c user.name=a -c user.email=a@example.org "$@"; }'
        env = make_environment(HOME=str(tmp_path))
        subprocess.run(["bash", "-ec", f"{git}; {script}; chmod -R go-rwx pki"], cwd=directory, env=env, check=True)

    require_command("git")
    clone, commit = tmp_path / "new", "git add cluster.yaml pki; git commit -qm store"
    run_git(site, f"rm pki/prod/.gitignore; git init -q; {commit}")
    run_git(clone, "git clone -q -c core.autocrlf=true ../site .")
    back_up(site)
    run_git(site, commit)
    back_up(clone)
    run_git(clone, f"{commit}; git pull -q --no-rebase --no-edit")
    run_bundlegen(site, "renew")
    back_up(site)
    run_git(site, commit)
    run_git(clone, "git pull -q --no-rebase --no-edit")
    assert get_backup_reminder(clone / "pki/prod") is None
