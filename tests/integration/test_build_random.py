"""Property-based tests that build from random valid and invalid specifications."""

from __future__ import annotations

import shutil
import tempfile
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from bundlegen import cli
from bundlegen.bundle import member
from bundlegen.reader import bundle_file
from tests.support.specs import parse_spec
from tests.support.strategies import as_yaml, specifications, yaml_like_text


def build_from_text(directory: Path, text: str) -> tuple[int, str]:
    (directory / "cluster.yaml").write_text(text, encoding="utf-8", errors="surrogatepass")
    args = [
        "build",
        str(directory / "cluster.yaml"),
        "--output",
        str(directory / "out"),
        "--pki",
        str(directory / "pki"),
    ]
    out, errors = StringIO(), StringIO()
    with redirect_stdout(out), redirect_stderr(errors):
        code = cli.main(args)
    return code, errors.getvalue()


@settings(max_examples=8)
@given(specifications(max_hosts=3))
def test_valid_spec_builds_bundles_that_match_it(data: dict[str, Any]) -> None:
    data["pki"] = data.get("pki", {}) | {"encryptionAlgorithm": "ECDSA-P256"}
    directory = Path(tempfile.mkdtemp(prefix="bundlegen-test."))
    try:
        code, errors = build_from_text(directory, as_yaml(data))
        assert code == 0, errors
        cluster = parse_spec(data)
        for host in cluster.hosts:
            bundle = bundle_file.read_bundle(directory / "out" / cluster.name / "create" / f"{host.name}.run")
            assert (bundle.conf["HOST"], bundle.conf["ADDRESS"]) == (host.name, host.address)
            assert bundle.conf["INITIAL_CLUSTER"] == member.initial_cluster(cluster)
            assert ("/etc/kubernetes/pki/etcd/ca.key" in bundle.destinations) is (host.name == cluster.ca_key_host)
            assert ("/etc/kubernetes/manifests/etcd.yaml" in bundle.destinations) is (cluster.manifest == "rendered")
    finally:
        shutil.rmtree(directory)


@settings(max_examples=40)
@given(yaml_like_text | st.text(max_size=60) | specifications(max_hosts=2).map(lambda data: as_yaml(data)[:-40]))
def test_invalid_spec_exits_3_and_writes_nothing(text: str) -> None:
    directory = Path(tempfile.mkdtemp(prefix="bundlegen-test."))
    try:
        code, errors = build_from_text(directory, text)
        assert code == 3, errors
        assert "Traceback" not in errors
        assert errors.startswith("bundlegen: error: ")
        assert [path.name for path in directory.iterdir()] == ["cluster.yaml"]
    finally:
        shutil.rmtree(directory)
