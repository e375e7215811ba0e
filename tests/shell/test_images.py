"""Verification, import and rollback of container images, whether embedded in the bundle or in an external file."""

from pathlib import Path

import pytest

from tests.support.parametrization import LONG, mark_long_except_sample
from tests.support.shell.payload import PKI, Payload, image_id
from tests.support.shell.restore import snapshot_host_files
from tests.support.shell.sandbox import BUNDLE_PATH

ETCD = "registry.k8s.io/etcd:3.5.15-0"
PAUSE = "registry.k8s.io/pause:3.10"
IMAGES_FILE_NAME = "images.tar.gz"
IMAGES_FILE_PATH = str(Path(BUNDLE_PATH).with_name(IMAGES_FILE_NAME))


def with_images(**conf):
    payload = Payload(conf=conf)
    payload.add_image("images/etcd.tar", ETCD)
    payload.add_image("images/pause.tar", PAUSE)
    return payload


@pytest.fixture
def payload():
    return with_images()


@pytest.fixture
def external_images_dir(host):
    """Unpack a bundle with an external images file on a host without images, and return its directory."""
    host.set_stub("images", "")
    payload = with_images()
    payload.has_images_file = True
    return host.unpack(payload)


def list_image_references(host):
    return sorted(line.strip() for line in host.read_stub("images").splitlines())


def list_named_images(host):
    """Return the runtime's image references, without the IDs that containerd's CRI plugin adds."""
    return [line for line in list_image_references(host) if not line.startswith("sha256:")]


def list_imported_images(host):
    return host.read_stub("imported").splitlines()


@pytest.mark.parametrize(
    "stubs",
    [
        {"refuse-import": "ctr: no space left on device: unknown\n", "refuse-only": f"{PAUSE}\n"},
        pytest.param({"import-salt": "other"}, marks=LONG),
        # The second archive becomes unreadable when the first import starts.
        pytest.param({"on-import": f"truncate -s 100 {BUNDLE_PATH}\n"}, marks=LONG),
    ],
    ids=["import refused", "wrong image imported", "read error"],
)
def test_failed_import_leaves_no_files_or_images(host, payload, stubs):
    host.set_stub("images", "")
    for name, text in stubs.items():
        host.set_stub(name, text)
    before = snapshot_host_files(host)
    host.expect_exit(13, payload)
    assert (snapshot_host_files(host), list_named_images(host)) == (before, [])


@pytest.mark.long("test_rollback_restores_previous_tag uses the same journal entry")
def test_failed_import_restores_previous_tag(host, payload):
    host.set_stub("images", f"{ETCD} other\n")
    host.set_stub("refuse-import", "no more of it\n")
    host.set_stub("refuse-only", f"{PAUSE}\n")
    host.expect_exit(13, payload)
    assert (list_imported_images(host), list_image_references(host)) == ([ETCD], [f"{ETCD} other"])


def test_rollback_restores_previous_tag(host, payload):
    host.set_stub("images", f"{ETCD} other\n{PAUSE}\n")
    host.expect_exit(0, payload)
    assert [name for name in list_named_images(host) if not name.startswith("bundlegen.local/kept:")] == [ETCD, PAUSE]
    assert len(list_named_images(host)) == 3
    host.expect_exit(0, payload, "rollback", "--yes")
    assert list_image_references(host) == [f"{ETCD} other", PAUSE]


@pytest.mark.long("a rare double fault")
def test_resumed_install_adds_backup_tag_to_replaced_image(host, payload):
    """Without the backup tag, the previous image would be lost when its tag is reused."""
    host.set_stub("images", f"{ETCD} other\n{PAUSE}\n")
    directory = host.unpack(payload)
    assert host.run_with_fault(directory, at="images tag --force").fault_injected
    assert host.run(directory).returncode == 0
    assert host.run(directory, "rollback", "--yes").returncode == 0
    assert list_image_references(host) == [f"{ETCD} other", PAUSE]


@pytest.mark.long("the same behavior is tested with containerd")
def test_rollback_restores_previous_tag_in_cri_o(host, cri_o):
    payload = with_images(RUNTIME_ENDPOINT=cri_o)
    host.set_stub("images", f"{ETCD} other\n{PAUSE}\n")
    host.expect_exit(0, payload)
    assert list_named_images(host) == [ETCD, PAUSE, f"untagged other {ETCD}"]
    host.set_stub("podman-calls", "")
    host.expect_exit(0, payload, "rollback", "--yes")
    assert list_named_images(host) == [f"{ETCD} other", PAUSE]
    assert f"image rm {image_id(ETCD)}" in host.read_stub("podman-calls")


@pytest.mark.long("tests/e2e/test_podman.py shows the same with podman")
def test_rollback_does_not_warn_about_the_image_of_a_stopped_sandbox_in_cri_o(host, cri_o):
    payload = with_images(RUNTIME_ENDPOINT=cri_o)
    host.set_stub("images", "")
    host.expect_exit(0, payload)
    host.set_stub("sandbox-remains", "")
    output = host.expect_exit(0, payload, "rollback", "--yes")
    assert (output.count("kept the image"), "cannot remove" in output) == (1, False)


@pytest.mark.long("bundles are rarely unpacked manually")
def test_unpacked_payload_verifies_and_imports_images_without_bundle(host, payload):
    host.set_stub("images", "")
    host.unpack(payload)
    payload.write(host.path("/root/unpacked"), whole=True)
    host.stub_env = {}
    assert host.run("/root/unpacked").returncode == 0
    assert list_imported_images(host) == [ETCD, PAUSE]
    host.write("/root/unpacked/images/pause.tar", "something else")
    assert host.run("/root/unpacked").returncode == 12


@pytest.mark.parametrize(
    ("verb", "damage"),
    [
        *(("install", damage) for damage in ("altered", "missing", "moved", "wrong sizes", "invalid sizes")),
        ("preflight", "truncated"),
    ],
)
def test_damaged_image_is_refused_before_any_change(host, payload, verb, damage):
    directory = host.unpack(payload)
    before = host.tree(times=True)
    file = host.path(BUNDLE_PATH)
    content = file.read_bytes()
    match damage:
        case "altered":
            file.write_bytes(content[:-20] + bytes([content[-20] ^ 1]) + content[-19:])
        case "truncated":
            file.write_bytes(content[:-1])
        case "missing":
            file.unlink()
        case "moved":
            host.stub_env = {}
        case "wrong sizes":
            file.write_bytes(content.replace(b'"\nrest', b'0"\nrest'))
        case _:
            file.write_bytes(content.replace(b'"\nrest', b' a[$(touch /root/run)]"\nrest'))
    assert host.run(directory, verb).returncode == 12
    assert host.tree(times=True) == before
    assert not host.path("/root/run").exists()


@pytest.mark.parametrize("verb", ["health", "plan"])
def test_health_and_plan_do_not_read_images(host, payload, verb):
    directory = host.unpack(payload)
    host.path(BUNDLE_PATH).unlink()
    assert host.run(directory, verb).returncode != 12


@pytest.mark.long("a regression would only cause a harmless refusal")
@pytest.mark.parametrize(
    "location",
    [
        f"/root/{IMAGES_FILE_NAME}",
        pytest.param(f"/usr/local/lib/bundlegen/{IMAGES_FILE_NAME}", marks=LONG),
        pytest.param("/var/tmp/other name", marks=LONG),
    ],
)
def test_images_file_is_found_in_search_path_or_by_option(host, external_images_dir, location):
    if location.startswith("/usr"):
        host.execute("/usr/bin/mount", "-t", "tmpfs", "tmpfs", "/usr/local/lib")
    host.path(location).parent.mkdir(parents=True, exist_ok=True)
    host.path(location).write_bytes(host.path(IMAGES_FILE_PATH).read_bytes())
    host.path(IMAGES_FILE_PATH).unlink()
    args = ["--images", "tmp/other name"] if "other" in location else []
    result = host.run(external_images_dir, *args, env={"USER_PWD": "/var" if args else "/root"})
    assert result.returncode == 0, result.stderr
    assert list_imported_images(host) == [ETCD, PAUSE]


@pytest.mark.parametrize("damage", mark_long_except_sample(["altered", "missing", "truncated", "directory"], 1))
def test_damaged_or_missing_images_file_is_not_imported(host, external_images_dir, damage):
    file = host.path(IMAGES_FILE_PATH)
    content = file.read_bytes()
    file.unlink()
    if damage == "directory":
        file.mkdir()
    elif damage != "missing":
        file.write_bytes(content[:-1] if damage == "truncated" else content[:100] + b"x" + content[101:])
    before = host.tree(times=True)
    assert host.run(external_images_dir).returncode == 11
    assert host.tree(times=True) == before
    assert host.run(external_images_dir, "--ignore", "image-file").returncode == 13
    assert (list_imported_images(host), host.path(PKI).exists()) == ([], False)


def test_images_option_rejects_wrong_file(host, external_images_dir, payload):
    assert host.run(external_images_dir, "--images", "/etc/passwd").returncode == 11
    assert host.run(external_images_dir, "--images", "/nowhere").returncode == 2
    host.expect_exit(0, payload, "--images", "/etc/passwd")  # This bundle embeds its images.


@pytest.mark.long("most hosts use containerd")
def test_preflight_fails_on_cri_o_without_podman(host, cri_o):
    host.path("/usr/local/sbin/podman").unlink()
    assert "tools" in host.expect_refusal(with_images(RUNTIME_ENDPOINT=cri_o))
