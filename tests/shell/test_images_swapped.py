"""What is imported is what was verified: who owns the medium may swap it, and a manifest may say anything."""

import gzip
import io
import json
import subprocess
import tarfile

import pytest

from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.payload import Payload, fast_install_script, image_id
from tests.support.shell.sandbox import BUNDLE_PATH

ETCD = "registry.k8s.io/etcd:3.5.15-0"
PAUSE = "registry.k8s.io/pause:3.10"
API = "registry.k8s.io/api:1"
COREDNS = "registry.k8s.io/dns:1"


@pytest.fixture
def payload():
    made = Payload()
    made.conf["IMAGES_FILE"] = "images.tar.gz"
    made.add_image("images/etcd.tar", ETCD)
    made.add_image("images/pause.tar", PAUSE)
    return made


def archive(name):
    """Another piece with an archive of this name, and never the bytes of the right one."""
    text = json.dumps([{"Config": "e.json", "RepoTags": [name], "Layers": []}]).encode()
    inner, outer = io.BytesIO(), io.BytesIO()
    for stream, path, data in ((inner, "manifest.json", text), (outer, "./images/etcd.tar", None)):
        member = tarfile.TarInfo(path)
        content = inner.getvalue() if data is None else data
        member.size = len(content)
        with tarfile.open(fileobj=stream, mode="w") as tar:
            tar.addfile(member, io.BytesIO(content))
    return gzip.compress(outer.getvalue(), mtime=0)


def swapped(payload, name):
    """The file with the images, with another archive in the place of the first, of the same length."""
    evil = archive(name)
    return evil.ljust(len(payload.pieces["images/etcd.tar"]), b"\0") + payload.pieces["images/pause.tar"]


@pytest.mark.parametrize("name", mark_long_except_sample([ETCD, API, COREDNS], 1))
def test_what_was_swapped_after_it_was_verified_is_not_imported(host, payload, name):
    folder = host.unpack(payload)
    shared = host.path(BUNDLE_PATH).with_name("images.tar.gz")
    host.set_stub("images", f"{COREDNS}\nexample.org/same:1 - {COREDNS}\n")
    before = sorted(host.read_stub("images").split("\n"))
    host.path("/media/.evil").write_bytes(swapped(payload, name))
    host.set_stub("on-list", f"[[ ! -e /media/.evil ]] || mv /media/.evil /media/{shared.name}\n")
    done = host.run(folder)
    assert done.returncode == 13, done.stdout
    assert sorted(host.read_stub("images").split("\n")) == before
    assert host.read_stub("imported") == ""


GOOD, EVIL = image_id("good"), image_id("evil")
PART = f"sha256:{'5' * 64}"
OTHER = f"sha256:{'6' * 64}"
MIPS = '{"digest": "PART", "platform": {"architecture": "mips"}}'
MANIFESTS = {
    "plain": ('{"schemaVersion": 2, "config": {"digest": "GOOD", "size": 7}, "layers": []}', True),
    "spread": ('{\n "config" : {\n "size" : 7 ,\n "digest" :\n "GOOD" } }', True),
    "an annotation of a config": ('{"config": {"digest": "GOOD"}, "annotations": {"config": "x"}}', True),
    "an index": ('{"manifests": [{"digest": "PART", "platform": {"architecture": "ARCH"}}]}', True),
    "an index with others": (
        '{"manifests": [{"platform": {"architecture": "mips"}, "digest": "OTHER"}, {"digest": "PART"}]}', True,
    ),
    "an annotation": ('{"config": {"digest": "EVIL"}, "annotations": {"x": "GOOD"}}', False),
    "a layer": ('{"config": {"digest": "EVIL"}, "layers": [{"digest": "GOOD"}]}', False),
    "a field that nobody knows": ('{"x": {"config": {"digest": "GOOD"}}, "config": {"digest": "EVIL"}}', False),
    "twice": ('{"config": {"digest": "GOOD"}, "config": {"digest": "EVIL"}}', False),
    "twice in other letters": ('{"config": {"digest": "GOOD"}, "Config": {"digest": "EVIL"}}', False),
    "twice, the second escaped": ('{"config": {"digest": "GOOD"}, "\\u0063onfig": {"digest": "EVIL"}}', False),
    "a digest twice": ('{"config": {"digest": "GOOD", "digest": "EVIL"}}', False),
    "a digest in a text": ('{"x": "\\"config\\": {\\"digest\\": \\"GOOD\\"}", "config": {"digest": "EVIL"}}', False),
    "a key with a dot": ('{"config.digest": "GOOD", "config": {"digest": "EVIL"}}', False),
    "a list": ('{"config": [{"digest": "GOOD"}]}', False),
    "only the subject": ('{"subject": {"digest": "GOOD"}}', False),
    "a longer digest": ('{"config": {"digest": "GOOD0"}}', False),
    "no JSON after it": ('{"config": {"digest": "GOOD"}} {"config": {"digest": "EVIL"}}', False),
    "a key in a list": ('["a[$(touch PWNED >&2; echo PWNED >&2)]": 1, 2]', False),
    "no end": ('{"config": {"digest": "GOOD"}', False),
    "nothing": ("", False),
    "without end": ('{"config": {"digest": "GOOD"}, "x": "' + "x" * 70000 + '"}', False),
    "an index of both": ('{"manifests": [{"digest": "PART"}, {"digest": "OTHER"}]}', False),
    "an index of the other, for this machine": (f'{{"manifests": [{{"digest": "OTHER"}}, {MIPS}]}}', False),
    "an index in an annotation": ('{"annotations": {"manifests": [{"digest": "PART"}]}}', False),
    "an index that names the configuration": ('{"manifests": [{"digest": "GOOD"}]}', False),
}  # fmt: skip


@pytest.mark.parametrize("what", MANIFESTS)
def test_a_manifest_names_one_configuration(tmp_path, what):
    text, fits = MANIFESTS[what]
    arch = {"x86_64": "amd64", "aarch64": "arm64"}[subprocess.check_output(["uname", "-m"], text=True).strip()]
    for old, new in (("GOOD", GOOD), ("EVIL", EVIL), ("PART", PART), ("OTHER", OTHER), ("ARCH", arch)):
        text = text.replace(old, new)
    answers = (
        f'kube_ctr() {{ case ${{!#}} in TOP) cat;; {PART}) echo \'{{"config": {{"digest": "{GOOD}"}}}}\' ;;'
        f' {OTHER}) echo \'{{"config": {{"digest": "{EVIL}"}}}}\' ;; *) return 1 ;; esac; }}\n'
    )
    program = fast_install_script().removesuffix('\nmain "$@"\n') + f"\n{answers}has_image_id TOP {GOOD}\n"
    (tmp_path / "program").write_text(program)
    argv = ["/bin/bash", str(tmp_path / "program")]
    done = subprocess.run(argv, input=text, capture_output=True, text=True, check=False)
    assert done.stderr == ""
    assert (done.returncode == 0) == fits
