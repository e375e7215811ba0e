"""The examples in docs/development/recipes.md, applied to a copy of the code as a contributor would apply them."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import textwrap
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.support.builds import ROOT, make_environment, make_spec_data, write_spec
from tests.support.manual import read_code_blocks

MODEL = "bundlegen/spec/model.py"
FILE_TABLE = "bundlegen/bundle/file_table.py"
ALLOWED_PATHS = "templates/shared/effects/allowed_paths.sh"
ETCD_FIELDS = '    """The etcd image and settings."""\n'
FILES = "    *BINARY_FILES,\n"
DESTINATIONS = "readonly ALLOWED_DESTINATIONS=(\n"
MANIFEST = "files/etc/kubernetes/manifests/etcd.yaml"
KUBEADM_CONFIG = "files/etc/kubernetes/kubeadmcfg.yaml"
INVALID_SPEC = 3
LONG = pytest.mark.long("it checks an example for contributors")


@dataclass(frozen=True)
class Checkout:
    """A copy of the code, which is also the working directory of its commands."""

    directory: Path

    @classmethod
    def create(cls, directory: Path) -> Checkout:
        for name in ("bundlegen", "templates"):
            shutil.copytree(ROOT / name, directory / name)
        shutil.copy(ROOT / "setup.cfg", directory)
        return cls(directory)

    def insert(self, path: str, after: str, text: str, indent: int = 4) -> None:
        file = self.directory / path
        head, tail = file.read_text().split(after)
        file.write_text(head + after + textwrap.indent(text, " " * indent) + tail)

    def run(self, *arguments: str, expect: int = 0) -> str:
        result = subprocess.run(
            [sys.executable, "-m", "bundlegen", *arguments],
            cwd=self.directory,
            env=make_environment(PYTHONPATH=str(self.directory)),
            capture_output=True,
            text=True,
            check=False,
        )
        assert result.returncode == expect, result.stdout + result.stderr
        return result.stdout + result.stderr

    def plan(self, *, expect: int = 0, **fields: Any) -> str:
        write_spec(self.directory, make_spec_data(1, **fields))
        return self.run("plan", expect=expect)

    def build(self, **fields: Any) -> Path:
        """Build a cluster with one member, and return the directory of its extracted bundle."""
        write_spec(self.directory, make_spec_data(1) | fields)
        self.run("build")
        self.run("extract", "out/prod/create/infra0.run", "bundle")
        return self.directory / "bundle"


def read_examples(recipe: str) -> list[str]:
    return [block.text for block in read_code_blocks("recipes.md", recipe)]


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    return Checkout.create(tmp_path)


@pytest.fixture
def with_quota_field(checkout: Checkout) -> Checkout:
    field, row, *_ = read_examples("Add a field for an etcd flag")
    checkout.insert(MODEL, ETCD_FIELDS, field)
    checkout.insert(MODEL, "FLAG_FIELDS: Final[Mapping[str, FlagField]] = {\n", row)
    return checkout


def test_field_for_a_flag_reaches_etcd_and_its_edit_restarts_etcd(with_quota_field: Checkout) -> None:
    bundle = with_quota_field.build(manifest="rendered", etcd={"quota": "4294967296"})
    assert "--quota-backend-bytes=4294967296" in (bundle / MANIFEST).read_text()
    assert "quota-backend-bytes" in (bundle / KUBEADM_CONFIG).read_text()
    assert "QUOTA_BYTES='4294967296'" in (bundle / "bundle.conf").read_text()
    assert "restarts etcd" in with_quota_field.plan(manifest="rendered", etcd={"quota": "8589934592"})


def test_flag_with_a_field_is_accepted_in_extra_args_but_not_in_both_places(with_quota_field: Checkout) -> None:
    extra_args = {"extraArgs": {"quota-backend-bytes": "8589934592"}}
    with_quota_field.plan(etcd=extra_args)
    output = with_quota_field.plan(etcd={"quota": "4294967296", **extra_args}, expect=INVALID_SPEC)
    assert "cannot be set together with etcd.quota" in output


@LONG
def test_field_for_a_flag_is_validated_and_imported(with_quota_field: Checkout) -> None:
    assert "etcd.quota: " in with_quota_field.plan(etcd={"quota": "8GiB"}, expect=INVALID_SPEC)
    bundle = with_quota_field.build(etcd={"extraArgs": {"quota-backend-bytes": "4294967296"}})
    imported = with_quota_field.run("init", "--from", str(bundle / KUBEADM_CONFIG))
    assert re.search(r"^  quota: .4294967296.$", imported, re.MULTILINE)
    assert "quota-backend-bytes" not in imported


@LONG
def test_per_host_file_is_in_the_bundle(checkout: Checkout) -> None:
    template, declaration, pattern = read_examples("Add a per-host file that restarts etcd")
    (checkout.directory / "templates/member.env.j2").write_text(template)
    checkout.insert(FILE_TABLE, FILES, declaration)
    checkout.insert(ALLOWED_PATHS, DESTINATIONS, pattern, indent=2)
    assert (checkout.build() / "files/etc/etcd/member.env").read_text() == "MEMBER_NAME=infra0\n"


@LONG
def test_host_field_is_validated_and_recorded(checkout: Checkout) -> None:
    definition, field, invalid_example = read_examples("Add a field to the specification")
    with (checkout.directory / "bundlegen/spec/types.py").open("a") as types:
        types.write(definition)
    checkout.insert(MODEL, "from bundlegen.spec.types import (\n", "Rack,\n")
    checkout.insert(MODEL, '    """A host that runs one etcd member."""\n', field)
    host = {"name": "infra0", "address": "10.0.0.6"}
    bundle = checkout.build(hosts=[host | {"rack": "r1"}])
    assert json.loads((bundle / "cluster.json").read_text())["hosts"][0]["rack"] == "r1"
    write_spec(checkout.directory, make_spec_data() | {"hosts": [host | {"rack": "\x1b"}]})
    message = invalid_example.partition("> 4: ")[2].partition(" (")[0]
    assert message in checkout.run("plan", expect=INVALID_SPEC)


@LONG
@pytest.mark.parametrize(
    ("mode", "path"), [("rendered", MANIFEST), ("kubeadm", "files/etc/kubernetes/patches/etcd.yaml")]
)
def test_pod_setting_reaches_the_manifest_and_its_edit_restarts_etcd(checkout: Checkout, mode: str, path: str) -> None:
    field, setting, patch, declaration, patch_directory = read_examples("Change the etcd Pod")
    checkout.insert(MODEL, ETCD_FIELDS, field)
    kinds = '    (("etcd", "metricsOn"), "setting"),\n'
    checkout.insert("bundlegen/spec/differences.py", kinds, kinds.replace("metricsOn", "gracePeriod"), indent=0)
    checkout.insert("templates/manifests/etcd.yaml.j2", "\nspec:\n", setting, indent=0)
    (checkout.directory / "templates/manifests/etcd-patch.yaml.j2").write_text(patch)
    checkout.insert(FILE_TABLE, FILES, declaration)
    checkout.insert(ALLOWED_PATHS, DESTINATIONS, "'/etc/kubernetes/patches/etcd\\.yaml'\n", indent=2)
    checkout.insert("templates/kubeadmcfg.yaml.j2", "kind: InitConfiguration\n", patch_directory, indent=0)
    bundle = checkout.build(manifest=mode, etcd={"gracePeriod": 45})
    assert "\n  terminationGracePeriodSeconds: 45\n" in (bundle / path).read_text()
    assert "restarts etcd" in checkout.plan(manifest=mode, etcd={"gracePeriod": 60})
