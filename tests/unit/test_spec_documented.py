"""The manual's description of the specification."""

from __future__ import annotations

import re

import pytest

from bundlegen.manual.fields import render_fields_page
from bundlegen.spec.validate import validate_spec
from tests.support.specs import minimal_spec_data

IMMUTABLE = "Cannot be changed after the cluster is created."


@pytest.mark.parametrize(
    ("field", "ending"),
    [
        ("hosts[].name", "Required."),
        ("controlPlane.binaries", "Default: `true`."),
        ("pki.notBeforeMargin", "Default: `5m0s`."),
        ("pki.encryptionAlgorithm", "`ECDSA-P256`, `ECDSA-P384`. Default: `RSA-2048`."),
        ("ports.peer", f"Default: `2380`. {IMMUTABLE}"),
        ("containerd.root", f"Default: `/var/lib/containerd`. {IMMUTABLE}"),
        ("ports.metrics", "Default: `2381`."),
    ],
)
def test_generated_row_states_default_values_and_immutability(field: str, ending: str) -> None:
    rows = dict(re.findall(r"^\| `(\S+)` \| (.+) \|$", render_fields_page(), re.MULTILINE))
    assert rows[field].endswith(ending)


def test_reserved_kubelet_fields_are_documented() -> None:
    text = render_fields_page().partition("## Extra kubelet configuration")[2].partition("##")[0]
    for name in ("staticPodPath", "staticPodURL", "address", "authentication", "authorization", "apiVersion", "kind"):
        result = validate_spec(minimal_spec_data(kubelet={"extraConfig": {name: "x"}}))
        assert [finding.field for finding in result.problems] == [f"kubelet.extraConfig.{name}"]
        assert f"`{name}`" in text
