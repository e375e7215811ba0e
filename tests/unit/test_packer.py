"""Properties of the Packer templates that `packer validate` does not check."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from bundlegen import packer
from bundlegen.packer import BUILDERS, quote_hcl, render_packer_templates
from bundlegen.spec.load import load_spec
from bundlegen.system import jinja, resources
from bundlegen.system.resources import list_templates, read_template

EXAMPLE = Path(__file__).parents[2] / "examples/three-hosts.yaml"
FILES = render_packer_templates(load_spec(EXAMPLE).cluster)
VARIABLE = re.compile(r'^variable "(\w+)" \{\n(.*?)^\}$', re.MULTILINE | re.DOTALL)


def list_variables(builder: str) -> dict[str, str]:
    """Return the body of each variable that a builder declares, by name."""
    texts = [text for name, text in FILES.items() if name.startswith(f"{builder}/") and name.endswith(".pkr.hcl")]
    return {name: body for text in texts for name, body in VARIABLE.findall(text)}


def test_every_template_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    used: set[str] = set()

    def read_and_record(name: str) -> str:
        used.add(name)
        return read_template(name)

    monkeypatch.setattr(packer, "read_template", read_and_record)
    monkeypatch.setattr(resources, "read_template", read_and_record)
    jinja.get_jinja_environment.cache_clear()
    render_packer_templates(load_spec(EXAMPLE).cluster)
    jinja.get_jinja_environment.cache_clear()
    assert used == {name for name in list_templates() if name.startswith("packer/")}


@pytest.mark.parametrize("builder", [builder.name for builder in BUILDERS])
def test_every_variable_has_a_type_and_description(builder: str) -> None:
    variables = list_variables(builder)
    assert {"change_folder", "base_sha256", "ssh_username"} <= set(variables)
    assert [name for name, body in variables.items() if "  type " not in body or '  description = "' not in body] == []


@pytest.mark.parametrize("builder", [builder.name for builder in BUILDERS])
def test_used_variables_equal_declared_variables(builder: str) -> None:
    text = "".join(text for name, text in FILES.items() if name.startswith(f"{builder}/"))
    assert set(re.findall(r"\bvar\.(\w+)", text)) == set(list_variables(builder))


def test_passwords_are_sensitive_and_have_no_default() -> None:
    passwords = {
        (builder.name, name): body
        for builder in BUILDERS
        for name, body in list_variables(builder.name).items()
        if re.search("password|secret|token", name)
    }
    assert list(passwords) == [("vsphere-iso", "vcenter_password")]
    for body in passwords.values():
        assert re.search(r"^  sensitive +=  ?true$", body, re.MULTILINE)
        assert "default" not in body


def test_required_plugins_appears_only_in_the_plugins_directory() -> None:
    """Packer 1.6 cannot parse that block."""
    paths = {name for name, text in FILES.items() if re.search(r"^ *required_plugins \{", text, re.MULTILINE)}
    assert paths == {f"{builder.name}/plugins/plugins.pkr.hcl" for builder in BUILDERS if any(builder.plugin)}


def test_quote_hcl_escapes_interpolation() -> None:
    assert quote_hcl('a "b" \\ ${c} %{d}\n') == r'"a \"b\" \\ $${c} %%{d}\n"'
