"""Protection against image archives that are swapped after verification, and against misleading manifests."""

import gzip
import io
import json
import subprocess
import tarfile

import pytest

from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload, fast_install_script, image_id
from tests.support.shell.sandbox import BUNDLE_PATH

ETCD = "registry.k8s.io/etcd:3.5.15-0"
PAUSE = "registry.k8s.io/pause:3.10"
API = "registry.k8s.io/api:1"
COREDNS = "registry.k8s.io/dns:1"


@pytest.fixture
def payload():
    payload = Payload()
    payload.has_images_file = True
    payload.add_image("images/etcd.tar", ETCD)
    payload.add_image("images/pause.tar", PAUSE)
    return payload


def build_forged_archive(name):
    """Return a compressed image archive that has the given tag but different content."""
    text = json.dumps([{"Config": "e.json", "RepoTags": [name], "Layers": []}]).encode()
    inner, outer = io.BytesIO(), io.BytesIO()
    for stream, path, data in ((inner, "manifest.json", text), (outer, "./images/etcd.tar", None)):
        member = tarfile.TarInfo(path)
        content = inner.getvalue() if data is None else data
        member.size = len(content)
        with tarfile.open(fileobj=stream, mode="w") as tar:
            tar.addfile(member, io.BytesIO(content))
    return gzip.compress(outer.getvalue(), mtime=0)


def build_swapped_images_file(payload, name):
    """Return the images file with its first archive replaced by a forged one of the same length."""
    evil = build_forged_archive(name)
    return evil.ljust(len(payload.pieces["images/etcd.tar"]), b"\0") + payload.pieces["images/pause.tar"]


@pytest.mark.parametrize("name", mark_long_except_sample([ETCD, API, COREDNS], 1))
def test_archive_swapped_after_verification_is_not_imported(host, payload, name):
    directory = host.unpack(payload)
    images_file = host.path(BUNDLE_PATH).with_name("images.tar.gz")
    host.set_stub("images", f"{COREDNS}\nexample.org/same:1 - {COREDNS}\n")
    before = sorted(host.read_stub("images").split("\n"))
    host.path("/media/.evil").write_bytes(build_swapped_images_file(payload, name))
    # The transaction begins after the preflight has verified the file.
    is_verified = f"[[ -e /media/.evil && -d {CLUSTER_STATE_DIR}/transaction ]]"
    host.set_stub("on-list", f"! {is_verified} || mv /media/.evil /media/{images_file.name}\n")
    result = host.run(directory)
    assert result.returncode == 13, result.stdout
    assert sorted(host.read_stub("images").split("\n")) == before
    assert host.read_stub("imported") == ""


GOOD, EVIL = image_id("good"), image_id("evil")
PART = f"sha256:{'5' * 64}"
OTHER = f"sha256:{'6' * 64}"
MIPS = '{"digest": "PART", "platform": {"architecture": "mips"}}'
MANIFESTS = {
    "plain": ('{"schemaVersion": 2, "config": {"digest": "GOOD", "size": 7}, "layers": []}', True),
    "extra whitespace": ('{\n "config" : {\n "size" : 7 ,\n "digest" :\n "GOOD" } }', True),
    "annotation named config": ('{"config": {"digest": "GOOD"}, "annotations": {"config": "x"}}', True),
    "index": ('{"manifests": [{"digest": "PART", "platform": {"architecture": "ARCH"}}]}', True),
    "multi-platform index": (
        '{"manifests": [{"platform": {"architecture": "mips"}, "digest": "OTHER"}, {"digest": "PART"}]}', True,
    ),
    "ID in an annotation": ('{"config": {"digest": "EVIL"}, "annotations": {"x": "GOOD"}}', False),
    "ID as a layer": ('{"config": {"digest": "EVIL"}, "layers": [{"digest": "GOOD"}]}', False),
    "ID in an unknown field": ('{"x": {"config": {"digest": "GOOD"}}, "config": {"digest": "EVIL"}}', False),
    "duplicate config": ('{"config": {"digest": "GOOD"}, "config": {"digest": "EVIL"}}', False),
    "duplicate config in different case": ('{"config": {"digest": "GOOD"}, "Config": {"digest": "EVIL"}}', False),
    "duplicate config with an escape": ('{"config": {"digest": "GOOD"}, "\\u0063onfig": {"digest": "EVIL"}}', False),
    "duplicate digest": ('{"config": {"digest": "GOOD", "digest": "EVIL"}}', False),
    "ID inside a string": ('{"x": "\\"config\\": {\\"digest\\": \\"GOOD\\"}", "config": {"digest": "EVIL"}}', False),
    "dotted key": ('{"config.digest": "GOOD", "config": {"digest": "EVIL"}}', False),
    "config is an array": ('{"config": [{"digest": "GOOD"}]}', False),
    "ID as the subject": ('{"subject": {"digest": "GOOD"}}', False),
    "digest too long": ('{"config": {"digest": "GOOD0"}}', False),
    "trailing document": ('{"config": {"digest": "GOOD"}} {"config": {"digest": "EVIL"}}', False),
    "key inside an array": ('["a[$(touch PWNED >&2; echo PWNED >&2)]": 1, 2]', False),
    "truncated": ('{"config": {"digest": "GOOD"}', False),
    "empty": ("", False),
    "oversized": ('{"config": {"digest": "GOOD"}, "x": "' + "x" * 70000 + '"}', False),
    "index with both images": ('{"manifests": [{"digest": "PART"}, {"digest": "OTHER"}]}', False),
    "index with another image for this platform": (f'{{"manifests": [{{"digest": "OTHER"}}, {MIPS}]}}', False),
    "index in an annotation": ('{"annotations": {"manifests": [{"digest": "PART"}]}}', False),
    "index that lists the config": ('{"manifests": [{"digest": "GOOD"}]}', False),
}  # fmt: skip


@pytest.mark.parametrize("case", MANIFESTS)
def test_manifest_matches_image_id_only_if_unambiguous(tmp_path, case):
    text, should_match = MANIFESTS[case]
    arch = {"x86_64": "amd64", "aarch64": "arm64"}[subprocess.check_output(["uname", "-m"], text=True).strip()]
    for old, new in (("GOOD", GOOD), ("EVIL", EVIL), ("PART", PART), ("OTHER", OTHER), ("ARCH", arch)):
        text = text.replace(old, new)
    ctr_stub = (
        f'kube_ctr() {{ case ${{!#}} in TOP) cat;; {PART}) echo \'{{"config": {{"digest": "{GOOD}"}}}}\' ;;'
        f' {OTHER}) echo \'{{"config": {{"digest": "{EVIL}"}}}}\' ;; *) return 1 ;; esac; }}\n'
    )
    program = fast_install_script().removesuffix('\nmain "$@"\n') + f"\n{ctr_stub}has_image_id TOP {GOOD}\n"
    (tmp_path / "program").write_text(program)
    argv = ["/bin/bash", str(tmp_path / "program")]
    result = subprocess.run(argv, input=text, capture_output=True, text=True, check=False)
    assert result.stderr == ""
    assert (result.returncode == 0) == should_match
