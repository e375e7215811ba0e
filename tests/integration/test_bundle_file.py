"""The makeself stub of a bundle: options, exit statuses, the unpack directory and damaged files."""

from __future__ import annotations

import hashlib
import os
import re
from pathlib import Path

import pytest

from bundlegen import layout
from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.bundle.stub import MakeselfStub, adapt_makeself_stub, make_stub, recover_stub_template
from bundlegen.errors import ToolError
from bundlegen.reader import bundle_file
from tests.support.bundle_files import (
    LABEL,
    PROBE_INSTALLER,
    SHELLS,
    make_probe_bundle,
    read_probe_output,
    run_bundle_file,
)
from tests.support.parametrization import LONG
from tests.support.prerequisites import require_command


@pytest.fixture(scope="module")
def stub() -> MakeselfStub:
    return make_stub()


@pytest.fixture(params=SHELLS)
def shell(request: pytest.FixtureRequest) -> list[str]:
    args = SHELLS[request.param]
    require_command(args[0])
    return args


@pytest.fixture(params=[pytest.param(0, marks=LONG), 2], ids=["one-piece", "three-pieces"])
def bundle_path(request: pytest.FixtureRequest, tmp_path: Path, stub: MakeselfStub) -> Path:
    return make_probe_bundle(tmp_path, stub, images=request.param)


def test_reader_returns_packed_files(bundle_path: Path) -> None:
    bundle = bundle_file.read_bundle(bundle_path)
    assert bundle.content("/etc/kubernetes/pki/etcd/ca.crt") == b"certificate"
    assert bundle.content(layout.INSTALLER) == PROBE_INSTALLER


def test_check_accepts_intact_bundle(shell: list[str], bundle_path: Path) -> None:
    result = run_bundle_file(shell, bundle_path, "--check")
    assert (result.returncode, "All good" in result.stdout) == (0, True), result.stdout + result.stderr


def test_list_prints_files_and_images(shell: list[str], bundle_path: Path) -> None:
    result = run_bundle_file(shell, bundle_path, "--list")
    assert result.returncode == 0
    names = {line.split()[-1] for line in result.stdout.splitlines() if line.startswith(("-rw", "drw"))}
    assert {"./install.sh", "./bundle.conf", "./MANIFEST", "./files/etc/kubernetes/pki/etcd/ca.crt"} <= names
    assert {name for name in names if "images" in name and name.endswith(".tar")} == {
        f"./images/{number}.tar" for number in range(len(bundle_file.read_bundle(bundle_path).pieces) - 1)
    }


def test_help_lists_verbs_in_80_columns_without_makeself_text(shell: list[str], bundle_path: Path) -> None:
    result = run_bundle_file(shell, bundle_path, "--help")
    assert (result.returncode, result.stderr) == (0, "")
    for args in ("-- preflight", "-- plan", "-- rollback", "-- --help", "--check", "--noexec --target DIR"):
        assert f"\n  sh {bundle_path.name} {args} " in result.stdout
    assert "akeself" not in result.stdout
    assert max(map(len, result.stdout.splitlines())) <= 80


@pytest.mark.parametrize("words", [["--write-back"], ["--ignore", "swap", "--write-back"], ["stop", "--write-back"]])
def test_installer_gets_its_options_without_two_dashes(shell: list[str], bundle_path: Path, words: list[str]) -> None:
    assert run_bundle_file(shell, bundle_path, *words).returncode == 0
    assert read_probe_output(bundle_path, "arguments") == "".join(f"<{word}>" for word in words)


def test_noexec_unpacks_without_running_installer(shell: list[str], bundle_path: Path) -> None:
    result = run_bundle_file(shell, bundle_path, "--noexec", "--target", "unpacked")
    assert (result.returncode, result.stdout) == (0, ""), result.stderr
    assert not (bundle_path.parent / "probe" / "where").exists()
    bundle = bundle_file.read_bundle(bundle_path)
    unpacked = {
        str(path.relative_to(bundle_path.parent / "unpacked"))
        for path in (bundle_path.parent / "unpacked").rglob("*.*")
    }
    assert {layout.payload_path(name) for name in bundle.destinations if "." in name} <= unpacked


@pytest.mark.parametrize("code", [0, 14])
def test_verbs_and_exit_codes_pass_through(shell: list[str], bundle_path: Path, code: int) -> None:
    result = run_bundle_file(shell, bundle_path, "--", "health", "--wait", "5", "a b", "'\"$x", CODE=str(code))
    assert (result.returncode, result.stdout, result.stderr) == (code, "", "")
    assert read_probe_output(bundle_path, "arguments") == "<health><--wait><5><a b><'\"$x>"


def test_unpack_directory_is_private_and_removed_afterward(shell: list[str], bundle_path: Path) -> None:
    assert run_bundle_file(shell, bundle_path).returncode == 0
    assert read_probe_output(bundle_path, "mode") == "700"
    assert "bundlegen-unpack." in read_probe_output(bundle_path, "where")
    assert not Path(read_probe_output(bundle_path, "where")).exists()
    if os.geteuid() == 0 and os.access("/dev/shm", os.W_OK):
        assert read_probe_output(bundle_path, "disk") == "tmpfs"


@pytest.mark.parametrize("path_style", ["absolute", "./", "relative"])
def test_installer_gets_image_offset_and_images_stay_packed(
    shell: list[str], tmp_path: Path, stub: MakeselfStub, path_style: str
) -> None:
    bundle_path = make_probe_bundle(tmp_path, stub, images=2)
    names = {"absolute": bundle_path, "./": Path("./infra0.run"), "relative": Path("infra0.run")}
    result = run_bundle_file(
        shell, names[path_style], cwd=tmp_path, BUNDLEGEN_FILE="/etc/passwd", BUNDLEGEN_IMAGES_AT="1"
    )
    assert result.returncode == 0, result.stderr
    assert Path(read_probe_output(bundle_path, "file")) == bundle_path
    assert read_probe_output(bundle_path, "images") == ""
    assert set(read_probe_output(bundle_path, "unpacked").split()) == {
        "MANIFEST",
        "bundle.conf",
        "files",
        "images",
        "install.sh",
    }
    image_data = (tmp_path / "probe" / "pieces").read_bytes()
    pieces = bundle_file.read_bundle(bundle_path).images
    assert [hashlib.sha256(image_data[piece.offset : piece.offset + piece.size]).hexdigest() for piece in pieces] == [
        piece.sha256 for piece in pieces
    ]
    assert len(image_data) == sum(piece.size for piece in pieces)


@pytest.mark.parametrize(("answer", "runs"), [("y\n", True), ("n\n", False)])
def test_confirm_runs_installer_only_after_yes(shell: list[str], bundle_path: Path, answer: str, runs: bool) -> None:
    result = run_bundle_file(shell, bundle_path, "--confirm", stdin=answer)
    assert "Proceed ? [Y/n]" in result.stdout + result.stderr
    assert (bundle_path.parent / "probe" / "where").exists() is runs
    # Other tests unpack concurrently, so check only the directory that this run printed.
    [unpack_dir] = re.findall(r"About to extract \d+ KB in (\S+) ", result.stdout)
    assert "bundlegen-unpack." in unpack_dir
    assert not Path(unpack_dir).exists()


@pytest.mark.parametrize("piece", [0, 2])
def test_bundle_with_flipped_bit_is_refused(shell: list[str], tmp_path: Path, stub: MakeselfStub, piece: int) -> None:
    bundle_path = make_probe_bundle(tmp_path, stub, images=2)
    content = bytearray(bundle_path.read_bytes())
    bundle = bundle_file.read_bundle(bundle_path)
    start = len(bundle.stub) + sum(piece.size for piece in bundle.pieces[:piece])
    content[start + bundle.pieces[piece].size - 1] ^= 1
    bundle_path.write_bytes(content)
    # A normal run does not check the images here, because the installer verifies them when it reads them.
    runs: list[list[str]] = [
        ["--check"],
        ["--list"],
        ["--noexec", "--target", "unpacked"],
        *([[]] if piece == 0 else []),
    ]
    for args in runs:
        assert run_bundle_file(shell, bundle_path, *args).returncode != 0
    assert not (bundle_path.parent / "probe" / "where").exists()
    assert not (bundle_path.parent / "unpacked" / "install.sh").exists()


@pytest.mark.parametrize("suffix", [b"more", None])
def test_bundle_with_wrong_length_is_refused(shell: list[str], bundle_path: Path, suffix: bytes | None) -> None:
    content = bundle_path.read_bytes()
    bundle_path.write_bytes(content + suffix if suffix else content[:-1])
    assert run_bundle_file(shell, bundle_path).returncode != 0
    assert not (bundle_path.parent / "probe" / "where").exists()


def test_stub_template_is_recovered_from_header(stub: MakeselfStub) -> None:
    pieces = [PayloadPiece(123, "ab" * 32, 4567, content=b""), PayloadPiece(9, "cd" * 32, 10**9, content=b"")]
    header = stub.render_header(LABEL, pieces)
    assert recover_stub_template(header) == stub.template
    assert recover_stub_template(header.replace(b'quiet="y"', b'quiet="n"', 1)) != stub.template


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (b'\nskip="', b'\nhop="', "has no valid line count"),
        (b"generated using Makeself", b"generated by Makeself", "has no version number"),
        (b'\nquiet="n"\n', b'\nquiet="m"\n', "found 0 times"),
        (b"MS_Check", b"MS_Chuck", "found 0 times"),
        (b"\n# ", b"\n# @NEED@ ", "contains an @"),
    ],
)
def test_unsupported_makeself_stub_raises_tool_error(
    monkeypatch: pytest.MonkeyPatch, old: bytes, new: bytes, message: str
) -> None:
    archives: list[bytes] = []
    with monkeypatch.context() as patched:
        patched.setattr(
            "bundlegen.bundle.stub.adapt_makeself_stub",
            lambda archive: archives.append(archive) or adapt_makeself_stub(archive),
        )
        make_stub()
    with pytest.raises(ToolError, match=message):
        adapt_makeself_stub(archives[0].replace(old, new, 1 if b"#" in old else -1))


def test_label_is_within_the_lines_that_released_images_read(stub: MakeselfStub) -> None:
    """The first boot of an existing image reads 100 lines. makeself 2.7 puts two more lines before the label."""
    line_number = stub.template.splitlines().index("@LABEL@") + 1
    assert line_number <= (100 if stub.version >= "2.7" else 98)
