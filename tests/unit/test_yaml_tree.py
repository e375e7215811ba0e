"""YAML aliases, anchors, tags and merge keys in a specification."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from bundlegen.errors import Problem, SpecError
from bundlegen.spec.load import LoadedSpec, load_spec
from bundlegen.spec.yaml_tree import YamlParseError, parse_yaml

HEADER = "name: a\nkubernetesVersion: v1.31.4\nhosts:\n"
ONE_HOST = f"{HEADER}  - name: h0\n    address: 10.0.0.1\n"


def load(tmp_path: Path, text: str) -> LoadedSpec:
    path = tmp_path / "cluster.yaml"
    path.write_bytes(text.encode())
    return load_spec(path)


def load_errors(tmp_path: Path, text: str) -> tuple[Problem, ...]:
    with pytest.raises(SpecError) as caught:
        load(tmp_path, text)
    return tuple(caught.value.problems)


def get_line(problem: Problem) -> int:
    return int(problem.location.rpartition(":")[2])


@pytest.mark.parametrize("value", ["*.example.net", "*example", "*", "&a.b", "&abc", "!abc", "!a.b c", "!a!b"])
@pytest.mark.parametrize(
    "template",
    [
        "    extraSANs:\n      - 10.0.0.9\n      - VALUE  # comment\n",
        "    # größe\r\n    extraSANs:\r\n      - VALUE\r\n",
        "    extraSANs: [a.example.net,\n      b.example.net,\n      VALUE , c.example.net]\n",
        "etcd:\n  extraArgs:\n    cors: VALUE\n",
        "etcd:\n  dataDir: /var/lib/etcd\n  extraArgs: {cors: VALUE }\n",
    ],
)
def test_unquoted_alias_anchor_or_tag_gets_advice_to_quote_it(tmp_path: Path, template: str, value: str) -> None:
    (problem,) = load_errors(tmp_path, ONE_HOST + template.replace("VALUE", value))
    assert problem.hint.endswith(f'quote it: "{value}"')
    assert get_line(problem) == 8


@pytest.mark.parametrize(
    ("template", "value"),
    [
        ("    extraSANs: [VALUE]\n", "*.example.net"),
        ("backup:\n  schedule: VALUE\n", "*-*-* 02,14:00:00"),
        ("images:\n  - VALUE\n", "*.tar"),
    ],
)
def test_following_the_advice_to_quote_makes_the_spec_valid(tmp_path: Path, template: str, value: str) -> None:
    (tmp_path / "image.tar").write_text("x")
    (problem,) = load_errors(tmp_path, ONE_HOST + template.replace("VALUE", value))
    quoted = problem.hint.partition("quote it: ")[2]
    assert yaml.safe_load(quoted) == value
    load(tmp_path, ONE_HOST + template.replace("VALUE", quoted))


def test_markdown_bullet_gets_no_advice_to_quote(tmp_path: Path) -> None:
    (problem,) = load_errors(tmp_path, f"{HEADER}  * name: h0\n")
    assert "'- '" in problem.hint


@pytest.mark.parametrize(("value", "token"), [("&abc", None), ("&abc def", "def")])
def test_unused_anchor_in_valid_spec_is_a_warning(tmp_path: Path, value: str, token: str | None) -> None:
    loaded = load(tmp_path, f"{ONE_HOST}etcd:\n  initialClusterToken: {value}\n")
    assert loaded.cluster.etcd.initial_cluster_token == token
    (warning,) = [warning for warning in loaded.warnings if warning.field == "etcd.initialClusterToken"]
    assert warning.hint.endswith(f'quote it: "{value}"')


def test_used_anchor_is_not_reported(tmp_path: Path) -> None:
    loaded = load(tmp_path, ONE_HOST.replace("h0", "&first h0") + "pki: {caKeyHost: *first}\n")
    assert [warning.field for warning in loaded.warnings] == ["hosts"]


@pytest.mark.parametrize(
    "text",
    [
        "a: &a {x: 1, z: 2}\nb: {<<: *a, x: 3}",
        "a: &a {x: 1, z: 2}\nb: {x: 3, <<: *a}",
        "a: &a {x: 1}\nb: &b {x: 2, z: 2}\nc: {<<: [*a, *b]}",
        "a: &a {x: 1}\nb: &b {<<: *a, z: 2}\nc: {<<: *b}",
        "a: &a {x: {p: 1}}\nb: {<<: *a, x: {q: 2}}",
        "a: &a {x: 1}\nb: {<<: *a, x: null}",
        "a: {<<: &a {x: 1}}\nb: {<<: *a}\nc: {<<: []}",
        'a: {"<<": {x: 1}}',
    ],
)
def test_merge_keys_give_the_same_data_as_pyyaml(text: str) -> None:
    tree = parse_yaml(text)
    assert tree.findings == []
    assert tree.data == yaml.safe_load(text)


def test_hosts_share_fields_through_a_merge_key(tmp_path: Path) -> None:
    hosts = (
        "  - &first {name: h0, address: 10.0.0.1, extraSANs: [etcd.example.net]}\n"
        "  - {<<: *first, name: h1, address: 10.0.0.2}\n"
    )
    second = load(tmp_path, HEADER + hosts).cluster.hosts[1]
    assert (second.name, second.address, second.extra_sans) == ("h1", "10.0.0.2", ("etcd.example.net",))


def test_errors_point_to_the_line_where_a_merged_or_overriding_field_is_written(tmp_path: Path) -> None:
    hosts = (
        "  - &first\n    name: h0\n    address: 10.0.0.1\n    extraSANs:\n      - BAD\n"
        "  - <<: *first\n    name: h1\n    address: nowhere\n"
    )
    assert [(problem.field, get_line(problem)) for problem in load_errors(tmp_path, HEADER + hosts)] == [
        ("hosts[0].extraSANs[0]", 8),
        ("hosts[1].extraSANs[0]", 8),
        ("hosts[1].address", 11),
    ]


@pytest.mark.parametrize(
    ("ports", "field"),
    [
        ("  peer: 2\n  <<: 5\n", "ports['<<']"),
        ("  peer: 2\n  <<: [{client: 1}, [5]]\n", "ports['<<']"),
        ("  peer: 2\n  <<: !tag {client: 1}\n", "ports['<<']"),
        ("  <<: {peer: 2}\n  <<: {client: 1}\n", "ports['<<']"),
        ("  <<: {peer: 2,\n    peer: 3}\n", "ports.peer"),
    ],
)
def test_invalid_merge_is_reported_on_its_line(tmp_path: Path, ports: str, field: str) -> None:
    (problem,) = load_errors(tmp_path, f"{ONE_HOST}ports:\n{ports}")
    assert (problem.field, get_line(problem)) == (field, 8)


@pytest.mark.parametrize(
    "text",
    [
        "a0: &a0 {x: 1}\n" + "".join(f"a{n + 1}: &a{n + 1} {{<<: [*a{n}, *a{n}, *a{n}]}}\n" for n in range(20)),
        "a0: &a0 x\n" + "".join(f"a{n + 1}: &a{n + 1} {'[' * 48}*a{n}{']' * 48}\n" for n in range(25)),
        "a: &a {<<: *a}",
    ],
    ids=["exponential", "deep", "cyclic"],
)
def test_alias_bomb_is_rejected(text: str) -> None:
    with pytest.raises(YamlParseError) as caught:
        parse_yaml(text)
    assert "alias" in caught.value.findings[0].message
