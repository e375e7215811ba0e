"""One altered byte in anything that root runs: no command calls the bundle good, and ``diff`` shows it."""

from __future__ import annotations

import hashlib
import random
from pathlib import Path

import pytest

from bundlegen import layout, releases
from bundlegen.reader.bundle_file import Bundle, read_bundle
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.bundle_tampering import combine_edits, set_conf_values
from tests.support.bundle_verification import Entries, put_entry, repack_bundle

SEED = 20_270_105
STUB = "the stub"
CONTROL_PLANE = {"hosts": [{"name": "cp0", "address": "10.0.0.20"}]}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("site")
    write_spec(directory, make_spec_data(1) | {"controlPlane": CONTROL_PLANE})
    assert run_cli_in_process(directory, "build", "--base").returncode == 0
    (directory / "ticket").mkdir()
    return directory


def list_code(bundle: Bundle) -> list[str]:
    """Return the stub and every script, unit and configuration file."""
    files = (path for path in sorted(bundle.destinations) if not path.endswith((".crt", ".key")))
    return [
        STUB,
        *(path for path in files if bundle.content(path) and path not in (layout.SPEC_FILE, layout.BUNDLE_CONF)),
    ]


def alter_byte(content: bytes, generator: random.Random) -> bytes:
    position = generator.randrange(len(content))
    value = generator.choice([value for value in b"\n #;0Aa$" if value != content[position]])
    return content[:position] + bytes([value]) + content[position + 1 :]


def forge(original: Path, target: str, version: str, generator: random.Random) -> bytes:
    """Return the bundle with one byte of ``target`` altered, and with all checksums inside it corrected."""

    def alter_file(entries: Entries) -> None:
        if target != STUB:
            put_entry(entries, target, alter_byte(entries[target].content or b"", generator), entries[target].mode)

    edit = combine_edits(alter_file, *([set_conf_values(BUNDLEGEN_VERSION=version)] if version else []))
    return repack_bundle(original, edit, lambda stub: alter_byte(stub, generator) if target == STUB else stub)


def assert_noticed(site: Path, name: str, content: bytes, case: str, *commands: str) -> None:
    (site / "ticket" / name).write_bytes(content)
    (site / "ticket" / layout.CHECKSUMS_FILE).write_text(f"{hashlib.sha256(content).hexdigest()}  {name}\n")
    for command in commands:
        assert run_cli_in_process(site, command, f"ticket/{name}").returncode == 6, (command, case)
    result = run_cli_in_process(site, "diff", f"out/prod/create/{name}", f"ticket/{name}")
    assert (result.returncode, "Traceback" in result.stderr) in ((1, False), (6, False)), case


def check_bundle(site: Path, name: str, seed: int, *, is_thorough: bool) -> None:
    generator, original = random.Random(seed), site / "out/prod/create" / name
    other_versions = ("0.99.0", releases.list_released_versions()[-1])
    assert run_cli_in_process(site, "verify", str(original), "--full").returncode == 0
    for target in list_code(read_bundle(original)):
        for version in ("", *(other_versions if is_thorough else [generator.choice(other_versions)])):
            commands = ("inspect", "audit") if is_thorough or target in (STUB, layout.INSTALLER) else ()
            content = forge(original, target, version, generator)
            assert_noticed(site, name, content, f"{target} as {version!r}", "verify", *commands)
    for _ in range(3):
        assert_noticed(site, name, alter_byte(original.read_bytes(), generator), "uncorrected checksums", "verify")


def test_altered_byte_is_noticed(site: Path) -> None:
    check_bundle(site, "infra0.run", SEED, is_thorough=False)


@pytest.mark.long("test_altered_byte_is_noticed covers a member's bundle")
@pytest.mark.parametrize("name", ["infra0.run", "cp0.run", "base.run"])
def test_altered_byte_is_noticed_in_every_kind_of_bundle(site: Path, name: str) -> None:
    check_bundle(site, name, SEED + 1, is_thorough=True)


def test_diff_shows_an_edit_among_the_differences_of_a_renewal(site: Path) -> None:
    def edit(entries: Entries) -> None:
        for path in (layout.HEALTH_COMMAND, layout.KUBEADM_CONFIG):
            put_entry(entries, path, (entries[path].content or b"") + b"# edited\n", 0o700)

    run_cli_in_process(site, "renew")
    content = repack_bundle(
        site / "out/prod/2-renew/infra0.run",
        combine_edits(edit, set_conf_values(HEALTH_COMMAND="/tmp/edited")),
        lambda stub: stub.replace(b'label="etcd', b'label="`id`', 1),
    )
    (site / "ticket/edited.run").write_bytes(content)
    text = run_cli_in_process(site, "diff", "out/prod/create/infra0.run", "ticket/edited.run").stdout
    edited = read_bundle(site / "ticket/edited.run")
    checksums = [line.sha256 for line in edited.manifest if line.mode == 0o700 and line.destination.startswith("/")]
    assert [word for word in ("UNKNOWN script", "/tmp/edited", *checksums) if word not in text] == []
