"""Images on board or in a file beside the bundle: nothing is taken that is not right, and names go back."""

from pathlib import Path

import pytest

from tests.support.parametrization import LONG, mark_long_except_sample
from tests.support.shell.payload import PKI, Payload, image_id
from tests.support.shell.restore import snapshot_host_files
from tests.support.shell.sandbox import BUNDLE_PATH

ETCD = "registry.k8s.io/etcd:3.5.15-0"
PAUSE = "registry.k8s.io/pause:3.10"
NAME = "images.tar.gz"
BESIDE = str(Path(BUNDLE_PATH).with_name(NAME))


def with_images(**conf):
    made = Payload(conf=conf)
    made.add_image("images/etcd.tar", ETCD)
    made.add_image("images/pause.tar", PAUSE)
    return made


@pytest.fixture
def payload():
    return with_images()


@pytest.fixture
def beside(host):
    """The unpacked payload of a bundle whose images are in a file beside it, on a host whose runtime holds nothing."""
    host.set_stub("images", "")
    return host.unpack(with_images(IMAGES_FILE=NAME))


def every_name(host):
    return sorted(line.strip() for line in host.read_stub("images").splitlines())


def held(host):
    """Everything that has a name in the runtime, the IDs apart that containerd's CRI adds."""
    return [line for line in every_name(host) if not line.startswith("sha256:")]


def imports(host):
    return host.read_stub("imported").splitlines()


@pytest.mark.parametrize(
    "stubs",
    [
        {"refuse-import": "ctr: no space left on device: unknown\n", "refuse-only": f"{PAUSE}\n"},
        pytest.param({"import-salt": "other"}, marks=LONG),
        # where the first import begins, the second archive becomes unreadable
        pytest.param({"on-import": f"truncate -s 100 {BUNDLE_PATH}\n"}, marks=LONG),
    ],
    ids=["refused", "took something else", "the medium fails"],
)
def test_an_import_that_fails_leaves_nothing(host, payload, stubs):
    host.set_stub("images", "")
    for name, text in stubs.items():
        host.set_stub(name, text)
    before = snapshot_host_files(host)
    host.expect_exit(13, payload)
    assert (snapshot_host_files(host), held(host)) == (before, [])


def test_a_name_goes_back_to_the_image_that_had_it(host, payload):
    host.set_stub("images", f"{ETCD} other\n")
    host.set_stub("refuse-import", "no more of it\n")
    host.set_stub("refuse-only", f"{PAUSE}\n")
    host.expect_exit(13, payload)
    assert (imports(host), every_name(host)) == ([ETCD], [f"{ETCD} other"])


def test_a_name_goes_back_when_a_finished_install_is_undone(host, payload):
    host.set_stub("images", f"{ETCD} other\n{PAUSE}\n")
    host.expect_exit(0, payload)
    assert [name for name in held(host) if not name.startswith("bundlegen.local/kept:")] == [ETCD, PAUSE]
    assert len(held(host)) == 3
    host.expect_exit(0, payload, "rollback")
    assert every_name(host) == [f"{ETCD} other", PAUSE]


def test_killed_before_an_image_got_the_name_under_which_it_is_kept(host, payload):
    """The run that goes on gives it, or the image would be lost with its name."""
    host.set_stub("images", f"{ETCD} other\n{PAUSE}\n")
    folder = host.unpack(payload)
    assert host.run_with_fault(folder, at="images tag --force").fault_injected
    assert host.run(folder).returncode == 0
    assert host.run(folder, "rollback").returncode == 0
    assert every_name(host) == [f"{ETCD} other", PAUSE]


@pytest.mark.long("the same in containerd")
def test_a_name_goes_back_in_cri_o_too(host, cri_o):
    payload = with_images(RUNTIME_ENDPOINT=cri_o)
    host.set_stub("images", f"{ETCD} other\n{PAUSE}\n")
    host.expect_exit(0, payload)
    assert held(host) == [ETCD, PAUSE, f"untagged other {ETCD}"]
    host.set_stub("podman-calls", "")
    host.expect_exit(0, payload, "rollback")
    assert held(host) == [f"{ETCD} other", PAUSE]
    assert f"image rm {image_id(ETCD)}" in host.read_stub("podman-calls")


@pytest.mark.long("few unpack a bundle")
def test_a_payload_that_was_unpacked_whole_needs_no_bundle(host, payload):
    host.set_stub("images", "")
    host.unpack(payload)
    payload.write(host.path("/root/unpacked"), whole=True)
    host.stub_env = {}
    assert host.run("/root/unpacked").returncode == 0
    assert imports(host) == [ETCD, PAUSE]
    host.write("/root/unpacked/images/pause.tar", "something else")
    assert host.run("/root/unpacked").returncode == 12


@pytest.mark.parametrize(
    ("verb", "how"),
    [*(("install", how) for how in ("altered", "gone", "moved", "elsewhere", "nonsense")), ("preflight", "cut")],
)
def test_a_damaged_image_ends_it_before_anything_is_changed(host, payload, verb, how):
    folder = host.unpack(payload)
    before = host.tree(times=True)
    file = host.path(BUNDLE_PATH)
    content = file.read_bytes()
    match how:
        case "altered":
            file.write_bytes(content[:-20] + bytes([content[-20] ^ 1]) + content[-19:])
        case "cut":
            file.write_bytes(content[:-1])
        case "gone":
            file.unlink()
        case "moved":
            host.stub_env = {}
        case "elsewhere":
            host.stub_env["BUNDLEGEN_IMAGES_AT"] = "5"
        case _:
            host.stub_env["BUNDLEGEN_IMAGES_AT"] = "a[$(touch /root/run)]"
    assert host.run(folder, verb).returncode == 12
    assert host.tree(times=True) == before
    assert not host.path("/root/run").exists()


@pytest.mark.parametrize("verb", ["health", "plan"])
def test_what_needs_no_images_does_not_ask_for_them(host, payload, verb):
    folder = host.unpack(payload)
    host.path(BUNDLE_PATH).unlink()
    assert host.run(folder, verb).returncode != 12


@pytest.mark.long("it would refuse, and nothing is changed")
@pytest.mark.parametrize(
    "place",
    [
        f"/root/{NAME}",
        pytest.param(f"/usr/local/lib/bundlegen/{NAME}", marks=LONG),
        pytest.param("/var/tmp/other name", marks=LONG),
    ],
)
def test_the_file_may_be_elsewhere(host, beside, place):
    if place.startswith("/usr"):
        host.execute("/usr/bin/mount", "-t", "tmpfs", "tmpfs", "/usr/local/lib")
    host.path(place).parent.mkdir(parents=True, exist_ok=True)
    host.path(place).write_bytes(host.path(BESIDE).read_bytes())
    host.path(BESIDE).unlink()
    words = ["--images", "tmp/other name"] if "other" in place else []
    done = host.run(beside, *words, env={"USER_PWD": "/var" if words else "/root"})
    assert done.returncode == 0, done.stderr
    assert imports(host) == [ETCD, PAUSE]


@pytest.mark.parametrize("how", mark_long_except_sample(["altered", "gone", "cut", "folder"], 1))
def test_a_file_that_is_not_right_is_not_used(host, beside, how):
    file = host.path(BESIDE)
    content = file.read_bytes()
    file.unlink()
    if how == "folder":
        file.mkdir()
    elif how != "gone":
        file.write_bytes(content[:-1] if how == "cut" else content[:100] + b"x" + content[101:])
    before = host.tree(times=True)
    assert host.run(beside).returncode == 11
    assert host.tree(times=True) == before
    assert host.run(beside, "--ignore", "image-file").returncode == 13
    assert (imports(host), host.path(PKI).exists()) == ([], False)


def test_a_file_that_is_named_must_be_the_right_one(host, beside, payload):
    assert host.run(beside, "--images", "/etc/passwd").returncode == 11
    assert host.run(beside, "--images", "/nowhere").returncode == 2
    host.expect_exit(2, payload, "--images", "/etc/passwd")  # has its images on board


@pytest.mark.long("most have containerd")
def test_without_what_imports_images(host, cri_o):
    host.path("/usr/local/sbin/podman").unlink()
    assert "tools" in host.expect_refusal(with_images(RUNTIME_ENDPOINT=cri_o))
