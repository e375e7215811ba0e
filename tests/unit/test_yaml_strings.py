"""Every string in a generated YAML file stays a string for the program that reads that file."""

from __future__ import annotations

import pytest

from bundlegen.bundle.render import Renderer
from bundlegen.spec.starter import render_starter_spec
from bundlegen.spec.yaml_tree import parse_yaml
from bundlegen.system import jinja
from tests.support.go_yaml import load_strings, make_tricky_strings
from tests.support.specs import minimal_spec_data, parse_spec

NAMES = ("089", "1e3", "0o17", "0x1f", "n", "off", "null")


def test_strings_survive_as_keys_and_values_in_every_writer() -> None:
    tree = {text: [text] for text in make_tricky_strings(10_000)}
    assert load_strings(jinja.format_yaml_block(tree)) == [tree]
    for write in (jinja.format_yaml_scalar, jinja.quote_yaml_scalar):
        assert load_strings("".join(f"{write(text)}:\n- {write(text)}\n" for text in tree)) == [tree]


def test_strings_that_earlier_releases_wrote_correctly_keep_their_form() -> None:
    """Any other form would restart kubelet at the next change."""
    assert jinja.format_yaml_block(["127.0.0.1", "10Mi", "5", "_1"]) == "- 127.0.0.1\n- 10Mi\n- '5'\n- _1\n"


@pytest.mark.parametrize("name", NAMES)
def test_strings_of_the_specification_survive_in_the_files_of_a_member(name: str) -> None:
    data = minimal_spec_data(
        hosts=[{"name": name, "address": "10.0.0.6"}],
        etcd={"initialClusterToken": name},
        kubelet={"extraConfig": {"providerID": name}},
    )
    cluster = parse_spec(data)
    renderer = Renderer(cluster, name)
    init, configuration = load_strings(renderer.render_kubeadm_config(cluster.hosts[0]))
    assert init["nodeRegistration"]["name"] == name
    assert "None" not in str(configuration)
    (pod,) = load_strings(renderer.render_static_pod(cluster.hosts[0]))
    assert f"--name={name}" in pod["spec"]["containers"][0]["command"]
    assert load_strings(renderer.render_template("kubelet/kubelet.conf.j2"))[0]["providerID"] == name


@pytest.mark.parametrize("name", NAMES)
def test_names_survive_in_a_new_specification(name: str) -> None:
    data = parse_yaml(render_starter_spec([f"{name}=10.0.0.6"], name)).data
    assert (data["name"], data["hosts"][0]["name"]) == (name, name)
