"""etcd flags that name files that are not available in etcd's container."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from bundlegen.errors import SpecError
from bundlegen.spec import canonical, etcd_flags
from bundlegen.spec.load import LoadedSpec, load_spec
from tests.support.specs import minimal_spec_data, parse_spec

FILE_FLAGS = [
    ("client-crl-file", "/etc/kubernetes/pki/etcd/crl.der"),
    ("peer-crl-file", "/etc/ssl/crl.der"),
    ("auth-token", "jwt,pub-key=/etc/jwt.pub,priv-key=/etc/jwt.key,sign-method=RS256"),
    ("log-outputs", "stderr,/var/log/etcd.log"),
    ("log-outputs", "/var/lib/etcd/../etcd.log"),
    ("log-outputs", "etcd.log"),
]


def load(tmp_path: Path, flags: dict[str, str], current: dict[str, str] | None = None, **fields: Any) -> LoadedSpec:
    """Load a specification with these flags, for a new cluster or for one that has the ``current`` flags."""
    path = tmp_path / "cluster.yaml"
    path.write_text(json.dumps(minimal_spec_data(etcd={"extraArgs": flags}, **fields)))
    if current is None:
        return load_spec(path)
    current_spec = canonical.spec_to_dict(parse_spec(minimal_spec_data(etcd={"extraArgs": current})))
    return load_spec(path, recorded=lambda _cluster: [current_spec] if current_spec else [])


@pytest.mark.parametrize(("name", "value"), FILE_FLAGS)
@pytest.mark.parametrize("cluster", ["new", "without the flag", "with another value"])
def test_new_file_flag_is_refused(tmp_path: Path, name: str, value: str, cluster: str) -> None:
    current = {"new": None, "without the flag": {}, "with another value": {name: f"{value}2"}}[cluster]
    with pytest.raises(SpecError) as caught:
        load(tmp_path, {name: value}, current)
    assert [problem.field for problem in caught.value.problems] == [f"etcd.extraArgs.{name}"]


@pytest.mark.parametrize(("name", "value"), FILE_FLAGS)
def test_existing_file_flag_only_warns_even_when_other_fields_change(tmp_path: Path, name: str, value: str) -> None:
    loaded = load(tmp_path, {name: value, "snapshot-count": "5000"}, {name: value}, kubernetesVersion="v1.32.0")
    assert loaded.cluster.etcd.extra_args[name] == value
    assert [warning.field for warning in loaded.warnings] == [f"etcd.extraArgs.{name}"]


@pytest.mark.parametrize("name", [name for name in etcd_flags.FLAGS if name.endswith(("-file", "-dir", "-cacert"))])
def test_every_path_flag_of_etcd_is_refused_outside_the_mounts(tmp_path: Path, name: str) -> None:
    with pytest.raises(SpecError) as caught:
        load(tmp_path, {name: "/srv/file"})
    assert [problem.field for problem in caught.value.problems] == [f"etcd.extraArgs.{name}"]


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("client-crl-file", ""),
        ("auth-token", "simple"),
        ("log-outputs", "default"),
        ("log-outputs", "/dev/stdout"),
        ("log-outputs", "stderr,/var/lib/etcd/etcd.log"),
    ],
)
def test_flag_that_needs_no_unavailable_file_is_accepted(tmp_path: Path, name: str, value: str) -> None:
    assert load(tmp_path, {name: value}).warnings == ()
