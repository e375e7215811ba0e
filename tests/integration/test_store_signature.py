"""The keys with which a store signs, its public file, and the printed steps that follow from them."""

import re
import shutil
import subprocess

import pytest

from bundlegen import layout
from bundlegen.pki.signatures import list_signers
from tests.support.builds import read_tree
from tests.support.team import Host, Workstation

APPLY = f"sudo {layout.APPLY_COMMAND} /mnt/usb/"


@pytest.fixture
def mine(tmp_path):
    workstation = Workstation(tmp_path / "mine")
    workstation.edit()
    workstation.run("build")
    return workstation


@pytest.fixture
def host(mine, tmp_path):
    host = Host(tmp_path)
    install(mine, host, "create")
    return host


def install(mine, host, change):
    host.install(mine.output / change)
    host.copy_receipts(host.path)
    mine.attempt(f"reconcile cluster.yaml {host.path}/receipts")


def run_shell(directory, script, **options):
    return subprocess.run(["bash", "-c", script], cwd=directory, capture_output=True, text=True, check=False, **options)


def test_steps_rely_on_the_signature_only_where_a_receipt_shows_the_key(mine, host):
    assert f"{APPLY}prod-2-renew\n" in mine.run("renew")
    for command in ("replace infra0", f"restore --snapshot sha256:{'1' * 64}"):
        other = mine.clone(mine.path.with_name(command[:7]))
        assert APPLY not in other.attempt(command).stdout
    host.roll_back()
    host.copy_receipts(host.path)
    mine.attempt(f"reconcile cluster.yaml {host.path}/receipts")
    assert APPLY not in mine.run("renew --new")


def test_hosts_with_and_without_the_key_get_headings_of_their_own(tmp_path):
    mine = Workstation(tmp_path / "mine", host_count=3)
    mine.edit()
    mine.run("build")
    install(mine, Host(tmp_path, "infra2"), "create")
    commands = re.findall(r"^On (infra[\w, ]*\d).*:\n  sudo (\S+)", mine.run("renew"), re.MULTILINE)
    assert commands == [("infra0, infra1", "sha256sum"), ("infra2", layout.APPLY_COMMAND)]


def test_lost_key_is_replaced_and_its_hosts_get_the_command_with_a_checksum(mine, host):
    shutil.rmtree(mine.store / "signing")
    output = mine.run("renew")
    assert f"| grep {mine.read_record('2-renew')['hosts'][0]['sha256'][:32]} && sudo sh " in output
    install(mine, host, "2-renew")
    assert APPLY in mine.run("renew --new")


def test_new_ca_brings_a_new_key_and_the_earlier_one_still_signs(mine, host, tmp_path):
    earlier = shutil.copy(mine.store / "store.pub", tmp_path / "earlier.pub")
    mine.run("renew")
    install(mine, host, "2-renew")
    assert APPLY in mine.run("rotate-ca --now")
    first, second, third = (mine.read_record(name)["signingKeys"] for name in ("create", "2-renew", "3-rotate-ca"))
    assert (len(first), second, third[:1], len(set(third))) == (1, first, first, 2)
    for key in (earlier, "pki/prod/store.pub"):
        assert "Signed by the store" in mine.run(f"verify out/prod/3-rotate-ca --store-key {key}")
    built, published = read_tree(mine.output / "2-renew"), (mine.store / "store.pub").read_bytes()
    shutil.rmtree(mine.output / "2-renew")
    mine.run("build --change 2-renew")
    assert read_tree(mine.output / "2-renew") == built
    # The rebuild must not publish the earlier key again.
    assert (mine.store / "store.pub").read_bytes() == published


def test_host_that_has_missed_rotations_can_verify_every_later_change(mine):
    changes = ["create"]
    for number, command in enumerate(("rotate-ca --now", "renew", "rotate-ca --now", "renew"), start=2):
        mine.run(command)
        directory = mine.output / f"{number}-{command.split()[0]}"
        files = [(directory / name).read_bytes() for name in (layout.CHECKSUMS_FILE, layout.STORE_SIGNATURE_FILE)]
        changes.append(directory.name)
        installed_keys = {mine.read_record(name)["signingKeys"][-1] for name in changes}
        assert set(list_signers(*files)) == installed_keys
    assert len(installed_keys) == 3


def test_public_file_vouches_for_a_report_and_only_for_its_own_store(mine, tmp_path):
    stranger = Workstation(tmp_path / "stranger")
    stranger.edit()
    stranger.run("build")
    mine.run("report")
    for path in ("create", "create/infra0.run", "report/report.run"):
        mine.run(f"verify out/prod/{path} --store-key pki/prod/store.pub")
        mine.run(f"verify out/prod/{path} --store-key {stranger.store}/store.pub", 6)
    assert "is not the public key of a store" in mine.run("verify out/prod/create --store-key cluster.yaml", 2)
    (mine.output / "create" / layout.STORE_SIGNATURE_FILE).unlink()
    mine.run("verify out/prod/create", 6)
    # Without the record, only the option demands a signature.
    (mine.output / "create" / layout.RECORD_JSON).unlink()
    mine.run("verify out/prod/create/infra0.run --store-key pki/prod/store.pub", 6)


def test_clone_has_only_the_public_file_and_makes_no_second_ca_until_told_to(mine, tmp_path):
    commit = "git -c user.name=x -c user.email=x@example.net commit -qm create"
    files = run_shell(mine.path, f"git init -q && git add -A && {commit} && git clone -q . ../clone && git ls-files")
    assert files.stdout.split() == ["cluster.yaml", "pki/prod/store.pub"]
    clone = Workstation(tmp_path / "clone")
    refusal = clone.attempt("build")
    assert (refusal.returncode, [path.name for path in clone.store.iterdir()]) == (4, ["store.pub"])
    assert run_shell(clone.path, re.search(r"new cluster, run: (.*)\)", refusal.stderr)[1]).returncode == 0
    clone.run("build")


def test_approved_checksum_is_printed_only_for_the_approved_files(mine, tmp_path):
    [command] = re.findall(r"^  (.* APPROVED.*)$", mine.run("renew --ticket CHG1"), re.MULTILINE)
    approved = re.search(r"[0-9a-f]{64}", mine.run("verify out/prod-2-renew.zip"))[0]
    drive = shutil.copytree(mine.output / "2-renew", tmp_path / "usb/prod-2-renew")
    command = command.replace("/mnt/usb", str(drive.parent))
    assert run_shell(tmp_path, command).returncode == 1
    command = command.replace("APPROVED", approved)
    assert approved in run_shell(tmp_path, command).stdout
    for name in ("infra0.run", "SHA256SUMS"):
        original = (drive / name).read_bytes()
        (drive / name).write_bytes(original + b"\n")
        assert approved not in run_shell(tmp_path, command).stdout
        (drive / name).write_bytes(original)


def test_codes_are_not_written_into_a_change(mine):
    (mine.output / "create/receipts").mkdir()
    for path in ("out/prod/create/codes.txt", "out/prod/create/receipts/codes.txt"):
        assert "travels with the bundles" in mine.run(f"unlock-codes prod --file {path}", 2)
        assert not (mine.path / path).exists()
