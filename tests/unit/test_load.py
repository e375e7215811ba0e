"""Loading a specification file: encodings, file types, referenced files and fuzzing."""

from __future__ import annotations

import gzip
import os
import re
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from bundlegen.errors import SpecError
from bundlegen.spec.load import load_spec
from bundlegen.spec.spec_file import MAX_BYTES
from tests.support.strategies import as_yaml, specifications, yaml_like_text

VALID_SPEC = "name: a\nkubernetesVersion: v1.31.4\nhosts:\n  - {name: h0, address: 10.0.0.1}\n"
INIT_HINT = " (to learn how to create a specification, run: bundlegen init --help)"
FAST = settings(
    max_examples=30, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow]
)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be"])
def test_specification_is_the_same_however_it_is_saved(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_text(f"{VALID_SPEC}backup: {{keep: 9}}\n")
    expected = load_spec(path).cluster
    text = f'{VALID_SPEC}backup\xa0: {{keep: "9"}}\n'.replace(" ", "\xa0")
    path.write_text(text, encoding, newline="\r\n")
    assert load_spec(path).cluster == expected


def problems(path: Path) -> list[str]:
    with pytest.raises(SpecError) as caught:
        load_spec(path)
    return [line.removeprefix(str(path)) for line in caught.value.lines()]


@pytest.mark.parametrize(
    ("raw", "expected"),
    [
        (b"", ":1: the specification is empty" + INIT_HINT),
        (b"\xef\xbb\xbf", ":1: the specification is empty" + INIT_HINT),
        (b"name: a\nx: \xff\n", ":2: is not valid UTF-8: found byte 0xff (save it as UTF-8)"),
        (b"name: \xc3", ":1: is not valid UTF-8: found byte 0xc3 (save it as UTF-8)"),
        ("name: a".encode("utf-16")[:-1], ":1: is not valid UTF-16-LE: found byte 0x61 (save it as UTF-8)"),
        (gzip.compress(b"name: a", mtime=0), " is compressed with gzip (unpack it first with gunzip)"),
        (b"name: a\n\0", ":2: contains the control character \\x00 (remove it; a specification must be plain text)"),
        (b"name: \x1b[31m", ":1: contains the control character \\x1b (remove it; a specification must be plain text)"),
        (b"#" * (MAX_BYTES + 1), " is larger than 1 MiB (check that this is the right file)"),
    ],
    ids=lambda value: repr(value[:20]),
)
def test_unreadable_content_is_reported(tmp_path: Path, raw: bytes, expected: str) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_bytes(raw)
    assert [re.sub("^: is", " is", line) for line in problems(path)] == [expected]


@pytest.mark.parametrize("name", ["no.yaml", ".", "pipe", "loop", "a\0b"])
def test_path_that_is_not_a_regular_file_is_reported_without_blocking(tmp_path: Path, name: str) -> None:
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "loop").symlink_to("loop")
    assert len(problems(tmp_path / name)) == 1


@pytest.mark.parametrize("prefix", [b"", b"\xef\xbb\xbf", b"# comment\r\n"])
def test_bom_and_crlf_are_accepted(tmp_path: Path, prefix: bytes) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_bytes(prefix + VALID_SPEC.replace("\n", "\r\n" if prefix.endswith(b"\r\n") else "\n").encode())
    assert load_spec(path).cluster.hosts[0].address == "10.0.0.1"


@pytest.mark.parametrize("is_searchable", [True, False])
def test_image_directory_without_oci_layout_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_searchable: bool
) -> None:
    directory = tmp_path / "directory"
    directory.mkdir()
    real_stat = os.stat

    def stat(path: Any, **options: Any) -> os.stat_result:
        if not is_searchable and str(path).startswith(f"{directory}/"):
            raise PermissionError(13, "Permission denied", str(path))
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", stat)
    (tmp_path / "cluster.yaml").write_text(VALID_SPEC + "images: [directory]\n")
    hint = "specify an archive, or a directory that contains oci-layout and index.json"
    assert problems(tmp_path / "cluster.yaml") == [
        f":5: images[0]: {directory} is a directory but not an OCI layout ({hint})"
    ]


def test_ca_and_image_paths_are_relative_to_the_specification(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "a\u00a0b" / "images").mkdir(parents=True)
    for name in ("ca.crt", "ca.key", "images/b.tar", "images/a.tar"):
        (tmp_path / "a\u00a0b" / name).write_text("x")
    text = VALID_SPEC + "pki: {ca: {certificate: ca.crt, key: ca.key}}\nimages: ['images/*.tar', images/a.tar]\n"
    (tmp_path / "a\u00a0b" / "cluster.yaml").write_text(text)
    monkeypatch.chdir(tmp_path)
    loaded = load_spec(Path("a\u00a0b/cluster.yaml"))
    assert loaded.path == Path("a\u00a0b/cluster.yaml")
    assert loaded.images == (tmp_path / "a\u00a0b/images/a.tar", tmp_path / "a\u00a0b/images/b.tar")
    assert loaded.cluster.pki.ca_files is not None
    assert loaded.cluster.pki.ca_files.key == str(tmp_path / "a\u00a0b/ca.key")
    assert loaded.cluster.images == ("images/*.tar", "images/a.tar")


def test_specification_with_300_hosts_loads(tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    hosts = "".join(
        f"  - {{name: h{i}, address: 10.0.{i // 256}.{i % 256}, extraSANs: [s{i}.example]}}\n" for i in range(1, 301)
    )
    path.write_text(f"name: a\nkubernetesVersion: v1.31.4\nhosts:\n{hosts}")
    assert len(load_spec(path).cluster.hosts) == 300


@FAST
@given(data=specifications())
def test_valid_specifications_load(tmp_path: Path, data: dict[str, Any]) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_text(as_yaml(data))
    cluster = load_spec(path).cluster
    assert [host.name for host in cluster.hosts] == [host["name"] for host in data["hosts"]]
    assert cluster.etcd.extra_args == data.get("etcd", {}).get("extraArgs", {})


def assert_loads_or_reports_problems(path: Path) -> None:
    try:
        load_spec(path)
    except SpecError as error:
        problems = error.problems
    else:
        return
    assert problems
    assert all(str(problem).isprintable() and problem.hint for problem in problems)


@FAST
@given(
    raw=st.binary(max_size=200)
    | yaml_like_text.map(str.encode)
    | st.text(max_size=100).map(lambda s: s.encode("utf-8", "replace"))
)
def test_arbitrary_bytes_load_or_raise_spec_error(tmp_path: Path, raw: bytes) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_bytes(raw)
    assert_loads_or_reports_problems(path)


yaml_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=8),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=8), inner, max_size=3),
    max_leaves=6,
)


@FAST
@given(data=specifications(), choice=st.randoms(use_true_random=False), value=yaml_values)
def test_specification_with_one_arbitrary_value_loads_or_raises_spec_error(
    tmp_path: Path, data: dict[str, Any], choice: Any, value: Any
) -> None:
    node: Any = data
    while True:
        key = choice.choice(sorted(node) if isinstance(node, dict) else range(len(node)))
        if not isinstance(node[key], dict | list) or not node[key] or choice.random() < 0.3:
            break
        node = node[key]
    node[key] = value
    path = tmp_path / "cluster.yaml"
    path.write_text(as_yaml(data))
    assert_loads_or_reports_problems(path)
