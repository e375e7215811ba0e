"""A history or ledger whose last entry is complete but lacks its newline, because of an editor or a crash."""

import shutil

import pytest

from bundlegen.store import history_file, ledger
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen


@pytest.mark.parametrize("remnant", [b"", b"\0\0\0"])
def test_append_keeps_unterminated_entry(tmp_path, remnant):
    path = tmp_path / "issued.jsonl"
    path.write_bytes(b'{"a":1}\n{"b":2}' + remnant)
    assert ledger.split_json_lines(path.read_bytes()) == [b'{"a":1}', b'{"b":2}']
    ledger.append_json_lines(path, [{"c": 3}])
    assert path.read_bytes() == b'{"a":1}\n{"b":2}\n{"c":3}\n'


def test_build_continues_after_crash_just_before_the_newline(tmp_path):
    def run(*arguments):
        run_bundlegen(tmp_path, *arguments, "cluster.yaml")

    write_spec(tmp_path, make_spec_data(1))
    run("build")
    store, checksums = tmp_path / "pki/prod", tmp_path / "out/prod/create/SHA256SUMS"
    original_checksums = checksums.read_bytes()
    fingerprints = ledger.load_ledger(store / "issued.jsonl").fingerprints
    originals = {path: path.read_bytes() for path in (store / "changes.jsonl", store / "issued.jsonl")}
    for path, content in originals.items():
        path.write_bytes(content.removesuffix(b"\n"))
    # A build publishes the change directory only after it has written the history.
    shutil.rmtree(checksums.parent)

    assert history_file.load_history(store).latest.name == "create"
    assert ledger.load_ledger(store / "issued.jsonl").fingerprints == fingerprints
    run("build")
    assert checksums.read_bytes() == original_checksums
    run("renew")
    assert history_file.load_history(store).latest.name == "2-renew"
    assert all(path.read_bytes().startswith(content) for path, content in originals.items())
