"""No command passes a change that was altered in any way, and every command passes one that was only passed on."""

from __future__ import annotations

import gzip
import io
import json
import random
import shutil
import subprocess
import time
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from bundlegen.bundle import pieces
from bundlegen.errors import VerificationError
from bundlegen.reader.attachments import open_attachments
from bundlegen.store.signing_keys import load_keys
from tests.support import alterations
from tests.support.alterations import APPLE_DOUBLE, PLANTED_KEYS, Files, pack, read_files, write_files
from tests.support.builds import make_spec_data, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.bundle_tampering import set_conf_values
from tests.support.bundle_verification import repack_bundle, rewrite_checksums
from tests.support.etcd_database import make_snapshot
from tests.support.frozen import FROZEN_RELEASES, thaw_site
from tests.support.prerequisites import require_command

CHANGE = "out/prod/2-renew"
TRUST = ("--allowed-signers", "signers", "--signer", "ops")
CHECKS = ("verify", "audit", "inspect")


def build_site(directory: Path) -> Path:
    write_spec(directory, make_spec_data(2))
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"], check=True)
    (directory / "signers").write_text(f"ops {(directory / 'key.pub').read_text()}")
    for command in ("build", "renew"):
        assert run(directory, command, "--ticket", "CHG1", "--sign-key", "key").returncode == 0
    return directory


@pytest.fixture(scope="module")
def template(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_site(tmp_path_factory.mktemp("template"))


@pytest.fixture
def site(template: Path, tmp_path: Path) -> Path:
    return shutil.copytree(template, tmp_path / "site")


def prepare_approver(kind: str, site: Path) -> tuple[Path, Path]:
    """Return the directory in which the commands run, and the approved change."""
    if kind == "previous release":
        site = thaw_site(FROZEN_RELEASES[-1], "protected", site.parent)
        return site, site / "out/prod/4-replace"
    if kind == "without the store":
        # A signature would be enough to reveal a corrected checksum, so the forger gets the key of this store.
        (site := site.with_name("unsigned")).mkdir()
        write_spec(site, make_spec_data(2))
        for command in ("build", "renew"):
            assert run(site, command, "--pki", "elsewhere").returncode == 0
        return site, site / CHANGE
    if kind == "restore":
        return site, build_restore(site)
    return site, site / CHANGE


def build_restore(site: Path) -> Path:
    (site / "backup.db").write_bytes(make_snapshot("3.5.0"))
    assert run(site, "restore", "cluster.yaml", "--snapshot", "backup.db", "--sign-key", "key").returncode == 0
    return site / "out/prod/3-restore"


@pytest.mark.parametrize("kind", ["next to the store", "without the store", "previous release", "restore"])
@pytest.mark.parametrize(
    "count", [24, pytest.param(150, marks=pytest.mark.long("the same test with fewer alterations"))]
)
def test_no_command_passes_an_altered_change(site: Path, kind: str, count: int) -> None:
    for command, *_ in alterations.UNPACKERS:
        require_command(command)
    site, approved = prepare_approver(kind, site)
    original, rng, archive = read_files(approved), random.Random(f"{kind} {count}"), site / "ticket.zip"
    assert [run(site, command, str(approved)).returncode for command in CHECKS] == [0, 0, 0]
    for number in range(count):
        path = archive
        if number % 3 == 0:
            description, content = alterations.alter_archive(rng, original)
            archive.write_bytes(content)
            is_approved = all(
                files == original for files in alterations.unpack_with_each_tool(archive, site / "unpacked")
            )
        else:
            description, files = alterations.alter_files(rng, original, load_keys(site / "elsewhere/prod").values())
            archive.write_bytes(pack(files, method=rng.choice(alterations.METHODS)))
            is_approved, path = files == original, write_files(site / "copy", files) if number % 3 == 1 else archive
            # A change is complete without its sealed snapshot, which a ticket never has.
            if original.keys() - files.keys() == {"snapshot.sealed"} and files.items() <= original.items():
                continue
        if is_approved and "key" not in description:
            continue
        for command in CHECKS:
            result = run(site, command, str(path))
            assert result.returncode == 6, (description, command, result.stdout)
            assert "No secret is readable" not in result.stdout
            assert "may be attached" not in result.stdout
        result = run(site, "diff", str(approved), str(path))
        assert result.returncode in (1, 6), description
        assert "Nothing changes" not in result.stdout
        if path == archive:
            shutil.rmtree(site / "extracted", ignore_errors=True)
            bundle = next(name for name in original if name.endswith(".run"))
            assert run(site, "extract", f"{archive}/{bundle}", "extracted").returncode == 6, description


@pytest.mark.parametrize("step", [29, pytest.param(1, marks=pytest.mark.long("the same test with fewer bits"))])
def test_archive_with_a_flipped_header_bit_is_refused_or_unpacks_alike_with_every_tool(
    tmp_path: Path, step: int
) -> None:
    files, path = {"SHA256SUMS": b"first", "a.run": b"second"}, tmp_path / "a.zip"
    archive = pack(files)
    for offset, bit in [(offset, bit) for offset in alterations.list_header_offsets(archive) for bit in range(8)][
        ::step
    ]:
        path.write_bytes(archive[:offset] + bytes([archive[offset] ^ 1 << bit]) + archive[offset + 1 :])
        try:
            with open_attachments(path) as attachments:
                assert read_files(attachments.root) == files
        except VerificationError:
            continue
        assert [*alterations.unpack_with_each_tool(path, tmp_path / "unpacked")] == [files] * 3, (offset, bit)


def test_archive_with_a_key_between_its_last_file_and_its_index_is_refused(tmp_path: Path) -> None:
    with zipfile.ZipFile(path := tmp_path / "a.zip", "w") as archive:
        archive.writestr("SHA256SUMS", b"first")
        assert archive.fp
        archive.start_dir += archive.fp.write(PLANTED_KEYS[0])
    with pytest.raises(VerificationError, match="belongs to none of its files"), open_attachments(path):
        pass


@pytest.mark.parametrize("padding", [0, 2 << 20])
def test_archive_with_a_key_after_the_end_of_a_compressed_file_is_refused(tmp_path: Path, padding: int) -> None:
    files, path = {"SHA256SUMS": b"first", "a.run": b"second"}, tmp_path / "a.zip"
    for name in files:
        path.write_bytes(alterations.pack_with_trailer(files, name, bytes(padding) + PLANTED_KEYS[0]))
        assert zipfile.ZipFile(path).read(name) == files[name]
        with pytest.raises(VerificationError, match="belongs to none of its files"), open_attachments(path):
            pass


def test_only_the_snapshot_that_a_restore_names_may_lie_beside_it(site: Path) -> None:
    change = build_restore(site)
    shutil.copy(site / "backup.db", change / "snapshot.db")
    assert run(site, "verify", str(change)).returncode == 0
    (change / "snapshot.db").write_bytes(make_snapshot("3.4.0"))
    for command in CHECKS:
        result = run(site, command, str(change))
        assert (result.returncode, "snapshot.db" in result.stdout) == (6, True)


def test_key_in_the_gzip_header_of_a_bundle_is_not_called_absent(site: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    compress = pieces._compress_gzip_member

    def compress_with_comment(*arguments: Any) -> bytes:
        member = compress(*arguments)
        return member[:3] + b"\x10" + member[4:10] + PLANTED_KEYS[0] + b"\0" + member[10:]

    monkeypatch.setattr(pieces, "_compress_gzip_member", compress_with_comment)
    monkeypatch.setattr(pieces, "_compress_shared_script", pieces._compress_shared_script.__wrapped__)
    (site / "alone").mkdir()
    (site / "alone/infra0.run").write_bytes(repack_bundle(site / CHANGE / "infra0.run", lambda _: None))
    result = run(site / "alone", "audit", ".")
    assert (result.returncode, "gzip header" in result.stdout) == (6, True)


class _Pipe(io.BytesIO):
    def seek(self, *_arguments: int) -> int:
        raise OSError


def pack_like_finder(files: Files) -> bytes:
    """Finder writes data descriptors, directories, Unix times, and a file with the attributes of each file."""
    entries = {"change/": b"", "__MACOSX/._change": APPLE_DOUBLE, "change/.DS_Store": b"\0\0\0\1Bud1\0\0"}
    for name, content in files.items():
        entries |= {f"change/{name}": content, f"__MACOSX/change/._{name}": APPLE_DOUBLE}
    with zipfile.ZipFile(output := _Pipe(), "w") as archive:
        for name, content in entries.items():
            entry = zipfile.ZipInfo(name)
            entry.extra = b"UX\x08\0" + bytes(8)
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return output.getvalue()


def pack_like_windows(files: Files) -> bytes:
    """PowerShell writes backslashes, and 7-Zip repeats a name that is not ASCII."""

    def set_header(entry: zipfile.ZipInfo) -> None:
        entry.create_system, entry.external_attr, entry.compress_type = 0, 0x20, zipfile.ZIP_DEFLATED
        entry.extra = alterations.make_second_name(entry.filename, entry.filename)

    extras = {"desktop.ini": "\r\n[.ShellClassInfo]\r\n".encode("utf-16"), "Thumbs.db": b"\xd0\xcf\x11\xe0\0\1"}
    return pack({f"Änderung (1)\\{name}": content for name, content in (files | extras).items()}, set_header)


def list_repacked_archives(site: Path) -> Iterator[str]:
    packers: tuple[Callable[[Files], bytes], ...] = (pack_like_finder, pack_like_windows)
    for packer in packers:
        (site / f"{packer.__name__}.zip").write_bytes(packer(read_files(site / CHANGE)))
        yield f"{packer.__name__}.zip"
    for number, command in enumerate(("zip -qr", "zip -qr -fz", "7zz a -tzip", "bsdtar -a -cf")):
        require_command(command.split()[0])
        for name, directory, operand in ((f"{number}.zip", "out/prod", "2-renew"), (f"{number}-flat.zip", CHANGE, ".")):
            subprocess.run(
                [*command.split(), site / name, operand], cwd=site / directory, capture_output=True, check=True
            )
            yield name


def test_archive_that_another_tool_has_packed_passes(site: Path) -> None:
    shutil.rmtree(site / "pki")
    for name in list_repacked_archives(site):
        result = run(site, "verify", name, "--full", *TRUST)
        assert (result.returncode, "No secret is readable" in result.stdout) == (0, True), result.stdout
        assert run(site, "diff", CHANGE, name).returncode == 0


def test_drive_that_a_mac_has_touched_passes_but_is_searched(site: Path) -> None:
    change = {f"prod-2-renew/{name}": content for name, content in read_files(site / CHANGE).items()}
    added = {
        **dict.fromkeys(("._prod-2-renew", "._a.run", "prod-2-renew/._infra0.run"), APPLE_DOUBLE),
        "prod-2-renew/.DS_Store": b"\0\0\0\1Bud1",
        ".Spotlight-V100/Store-V2/store.db": b"8tsd\1\0",
        "notes.txt": b"hi",
        ".fseventsd/0000000001": gzip.compress(b"1SLD\0\0"),
    }
    write_files(site / "usb", change | added)
    for words in (*((command, "usb/prod-2-renew") for command in CHECKS), ("diff", CHANGE, "usb/prod-2-renew")):
        assert run(site, *words).returncode == 0
    assert run(site, "audit", "usb").stdout.endswith("These files may be attached to a ticket.\n")
    for (name, content), key in zip(added.items(), PLANTED_KEYS * 2, strict=False):
        write_files(site / "usb", change | {name: content + (gzip.compress(key) if "fsevents" in name else key)})
        result = run(site, "audit", "usb")
        assert (result.returncode, f"{name} contains a private key" in result.stdout) == (6, True)


@pytest.mark.parametrize("name", ["change.html", "change.json", "SHA256SUMS", "SHA256SUMS.sig", "infra0.run", "x.txt"])
def test_file_that_is_far_too_large_is_refused_at_once(site: Path, name: str) -> None:
    with (site / CHANGE / name).open("ab") as stream:
        stream.truncate(20 << 30)
    start = time.process_time()
    assert [run(site, command, CHANGE).returncode for command in CHECKS] == [6, 6, 6]
    assert time.process_time() - start < 10


def test_change_from_another_store_fails_next_to_the_store_that_knows_its_cluster(site: Path, tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    other = build_site(tmp_path / "other") / "out"
    for path in ("prod-2-renew.zip", "prod/2-renew", "prod/2-renew/infra0.run"):
        for command in CHECKS:
            result = run(site, command, str(other / path))
            assert (result.returncode, "is not part of a current change" in result.stdout) == (6, True)
        assert run(tmp_path, "verify", str(other / path)).returncode == 0
    shutil.copytree(site / CHANGE, site / "withdrawn")
    assert run(site, "withdraw", "cluster.yaml").returncode == 0
    assert run(site, "verify", "withdrawn").returncode == 6


def test_store_that_has_arrived_with_the_files_does_not_vouch_for_them(tmp_path: Path) -> None:
    site = thaw_site(FROZEN_RELEASES[-1], "plain", tmp_path)
    assert run(site, "verify", "out/prod/create/infra0.run").returncode == 0
    shutil.copy(site / "out/prod/create/infra0.run", site)
    result = run(site, "verify", "infra0.run")
    assert (result.returncode, "neither a trusted signature nor the store" in result.stdout) == (6, True)
    assert run(site, "verify", "infra0.run", "--pki", "pki").returncode == 0


@pytest.mark.parametrize("name", ["infra0.run", "other.run"])
def test_signature_does_not_vouch_for_a_bundle_that_its_checksums_do_not_list(site: Path, name: str) -> None:
    shutil.rmtree(site / "pki")
    path = site / CHANGE / name
    path.write_bytes(repack_bundle(site / CHANGE / "infra0.run", set_conf_values(BUNDLEGEN_VERSION="0.99.0")))
    for command in CHECKS:
        result = run(site, command, str(path), *TRUST)
        assert (result.returncode, "vouches for it" in result.stdout) == (6, False)


def test_voucher_covers_neither_an_altered_payload_nor_a_stray_key_of_an_earlier_release(tmp_path: Path) -> None:
    site = thaw_site(FROZEN_RELEASES[-1], "payload", tmp_path)
    change = site / "out/prod/create"
    original = read_files(change)
    for edit in ({"payload.tar.gz": b""}, {"receipts/peer.key": PLANTED_KEYS[0]}):
        write_files(change, original | edit)
        assert [run(site, command, str(change)).returncode for command in CHECKS] == [6, 6, 6]
    del original["payload.tar.gz"]
    write_files(change, original)
    assert json.loads(run(site, "verify", str(change), "--json").stdout)["good"]


def test_record_alone_does_not_pass_for_a_sealed_change(site: Path) -> None:
    files = {name: content for name, content in read_files(site / CHANGE).items() if not name.endswith(".run")}
    write_files(site / "copy", files | {"BUNDLES-NOT-ATTACHED": b""})
    assert run(site, "verify", "copy", *TRUST).returncode == 6
    rewrite_checksums(site / "copy")
    assert run(site, "verify", "copy").returncode == 6
