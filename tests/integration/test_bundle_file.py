"""A bundle as a file that a shell runs: makeself's switches, verbs, exit codes, where it unpacks, damage."""

from __future__ import annotations

import hashlib
import os
import re
import shutil
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.bundle.stub import MakeselfStub, adapt_makeself_stub, make_stub, recover_stub_template
from bundlegen.errors import ToolError
from bundlegen.verify import reader
from tests.support.bundle_files import (
    LABEL,
    PROBE_INSTALLER,
    SHELLS,
    make_probe_bundle,
    read_probe_output,
    run_bundle_file,
)


@pytest.fixture(scope="module")
def stub() -> MakeselfStub:
    return make_stub()


@pytest.fixture(params=SHELLS)
def shell(request: pytest.FixtureRequest) -> list[str]:
    words = SHELLS[request.param]
    if shutil.which(words[0]) is None:
        pytest.skip(f"{words[0]} is not installed")
    return words


@pytest.fixture(params=[0, 2], ids=["one-piece", "three-pieces"])
def made(request: pytest.FixtureRequest, tmp_path: Path, stub: MakeselfStub) -> Path:
    return make_probe_bundle(tmp_path, stub, images=request.param)


def test_it_is_read_back(made: Path) -> None:
    found = reader.read_bundle(made)
    assert found.content("/etc/kubernetes/pki/etcd/ca.crt") == b"certificate"
    assert found.content(layout.INSTALLER) == PROBE_INSTALLER


def test_check(shell: list[str], made: Path) -> None:
    done = run_bundle_file(shell, made, "--check")
    assert (done.returncode, "All good" in done.stdout) == (0, True), done.stdout + done.stderr


def test_list(shell: list[str], made: Path) -> None:
    done = run_bundle_file(shell, made, "--list")
    assert done.returncode == 0
    names = {line.split()[-1] for line in done.stdout.splitlines() if line.startswith(("-rw", "drw"))}
    assert {"./install.sh", "./bundle.conf", "./MANIFEST", "./files/etc/kubernetes/pki/etcd/ca.crt"} <= names
    assert {name for name in names if "images" in name and name.endswith(".tar")} == {
        f"./images/{number}.tar" for number in range(len(reader.read_bundle(made).pieces) - 1)
    }


def test_help_is_for_who_runs_a_bundle(shell: list[str], made: Path) -> None:
    """In 80 columns, without a word of makeself's; a pipe gets it as well."""
    done = run_bundle_file(shell, made, "--help")
    assert (done.returncode, done.stderr) == (0, "")
    for words in ("-- preflight", "-- plan", "-- rollback", "-- --help", "--check", "--noexec --target DIR"):
        assert f"\n  sh {made.name} {words} " in done.stdout
    assert "akeself" not in done.stdout
    assert max(map(len, done.stdout.splitlines())) <= 80


@pytest.mark.parametrize("option", ["--preflight", "-x", "--chekc"])
def test_an_option_that_there_is_not(shell: list[str], made: Path, option: str) -> None:
    done = run_bundle_file(shell, made, option)
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.startswith(f"error: unknown option {option}\n")
    assert f"sh {made} -- --help" in done.stderr


def test_noexec(shell: list[str], made: Path) -> None:
    done = run_bundle_file(shell, made, "--noexec", "--target", "unpacked")
    assert (done.returncode, done.stdout) == (0, ""), done.stderr
    assert not (made.parent / "told" / "where").exists()
    found = reader.read_bundle(made)
    there = {str(path.relative_to(made.parent / "unpacked")) for path in (made.parent / "unpacked").rglob("*.*")}
    assert {layout.payload_path(name) for name in found.destinations if "." in name} <= there


@pytest.mark.parametrize("code", [0, 14])
def test_verbs_and_exit_codes_pass_through(shell: list[str], made: Path, code: int) -> None:
    done = run_bundle_file(shell, made, "--", "health", "--wait", "5", "a b", "'\"$x", CODE=str(code))
    assert (done.returncode, done.stdout, done.stderr) == (code, "", "")
    assert read_probe_output(made, "arguments") == "<health><--wait><5><a b><'\"$x>"


def test_it_unpacks_privately_and_is_gone_afterwards(shell: list[str], made: Path) -> None:
    assert run_bundle_file(shell, made).returncode == 0
    assert read_probe_output(made, "mode") == "700"
    assert "bundlegen-unpack." in read_probe_output(made, "where")
    assert not Path(read_probe_output(made, "where")).exists()
    if os.geteuid() == 0 and os.access("/dev/shm", os.W_OK):
        assert read_probe_output(made, "disk") == "tmpfs"


@pytest.mark.parametrize("where", ["as it is", "./", "from its folder"])
def test_the_installer_is_told_where_the_images_are_and_they_are_not_unpacked(
    shell: list[str], tmp_path: Path, stub: MakeselfStub, where: str
) -> None:
    made = make_probe_bundle(tmp_path, stub, images=2)
    names = {"as it is": made, "./": Path("./infra0.run"), "from its folder": Path("infra0.run")}
    done = run_bundle_file(shell, names[where], told_in=tmp_path, BUNDLEGEN_FILE="/etc/passwd", BUNDLEGEN_IMAGES_AT="1")
    assert done.returncode == 0, done.stderr
    assert Path(read_probe_output(made, "file")) == made
    assert read_probe_output(made, "images") == ""
    assert set(read_probe_output(made, "unpacked").split()) == {
        "MANIFEST",
        "bundle.conf",
        "files",
        "images",
        "install.sh",
    }
    sent = (tmp_path / "told" / "pieces").read_bytes()
    pieces = reader.read_bundle(made).images
    assert [hashlib.sha256(sent[each.offset : each.offset + each.size]).hexdigest() for each in pieces] == [
        each.sha256 for each in pieces
    ]
    assert len(sent) == sum(each.size for each in pieces)


@pytest.mark.parametrize(("answer", "runs"), [("y\n", True), ("n\n", False)])
def test_confirm(shell: list[str], made: Path, answer: str, runs: bool) -> None:
    done = run_bundle_file(shell, made, "--confirm", stdin=answer)
    assert "Proceed ? [Y/n]" in done.stdout + done.stderr
    assert (made.parent / "told" / "where").exists() is runs
    # Other tests unpack at the same time: the folder is named, and must be gone.
    [place] = re.findall(r"About to extract \d+ KB in (\S+) ", done.stdout)
    assert "bundlegen-unpack." in place
    assert not Path(place).exists()


@pytest.mark.parametrize("piece", [0, 2])
def test_one_wrong_byte_is_refused(shell: list[str], tmp_path: Path, stub: MakeselfStub, piece: int) -> None:
    made = make_probe_bundle(tmp_path, stub, images=2)
    whole = bytearray(made.read_bytes())
    found = reader.read_bundle(made)
    start = len(found.stub) + sum(each.size for each in found.pieces[:piece])
    whole[start + found.pieces[piece].size - 1] ^= 1
    made.write_bytes(whole)
    # the installer itself looks at the images, where it needs them
    runs: list[list[str]] = [
        ["--check"],
        ["--list"],
        ["--noexec", "--target", "unpacked"],
        *([[]] if piece == 0 else []),
    ]
    for words in runs:
        assert run_bundle_file(shell, made, *words).returncode != 0
    assert not (made.parent / "told" / "where").exists()
    assert not (made.parent / "unpacked" / "install.sh").exists()


@pytest.mark.parametrize("change", [b"more", None])
def test_another_length_is_refused(shell: list[str], made: Path, change: bytes | None) -> None:
    whole = made.read_bytes()
    made.write_bytes(whole + change if change else whole[:-1])
    assert run_bundle_file(shell, made).returncode != 0
    assert not (made.parent / "told" / "where").exists()


def test_a_header_says_which_stub_it_was_made_from(stub: MakeselfStub) -> None:
    pieces = [PayloadPiece(123, "ab" * 32, 4567, content=b""), PayloadPiece(9, "cd" * 32, 10**9, content=b"")]
    header = stub.render_header(LABEL, pieces)
    assert recover_stub_template(header) == stub.template
    assert recover_stub_template(header.replace(b'quiet="y"', b'quiet="n"', 1)) != stub.template


@pytest.mark.parametrize(
    ("old", "new", "what"),
    [
        (b'\nskip="', b'\nhop="', "has no valid line count"),
        (b"generated using Makeself", b"generated by Makeself", "has no version number"),
        (b'\nquiet="n"\n', b'\nquiet="m"\n', "found 0 times"),
        (b"MS_Check", b"MS_Chuck", "found 0 times"),
        (b"\n# ", b"\n# @NEED@ ", "contains an @"),
    ],
)
def test_a_stub_of_another_kind_is_refused(monkeypatch: pytest.MonkeyPatch, old: bytes, new: bytes, what: str) -> None:
    kept: list[bytes] = []
    with monkeypatch.context() as patched:
        patched.setattr(
            "bundlegen.bundle.stub.adapt_makeself_stub",
            lambda archive: kept.append(archive) or adapt_makeself_stub(archive),
        )
        make_stub()
    with pytest.raises(ToolError, match=what):
        adapt_makeself_stub(kept[0].replace(old, new, 1 if b"#" in old else -1))


def test_label_is_within_the_lines_that_released_images_read(stub: MakeselfStub) -> None:
    """The first boot of an existing image reads 100 lines. makeself 2.7 puts two more lines before the label."""
    line_number = stub.template.splitlines().index("@LABEL@") + 1
    assert line_number <= (100 if stub.version >= "2.7" else 98)
