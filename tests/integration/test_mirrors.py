"""A site that reaches only its own mirrors, and the defaults that must leave an existing cluster alone."""

from __future__ import annotations

import json
import shutil
import subprocess
import tomllib

import pytest
import yaml

from bundlegen import layout
from tests.support.binaries import make_executable, write_release_files
from tests.support.builds import make_environment, make_spec_data, read_host_bundle, read_tree, write_spec
from tests.support.cli import run_bundlegen, type_bundlegen
from tests.support.download_server import serve_downloads
from tests.support.image_archives import ETCD, PAUSE, make_docker_archive_files, make_layer, write_image_archive

VERSION = "v1.31.4"
MIRROR = "mirror.example.net/k8s"
MIRRORED_ETCD, MIRRORED_PAUSE = (image.replace("registry.k8s.io", MIRROR) for image in (ETCD, PAUSE))
CONTROL_PLANE = {"hosts": [{"name": "cp0", "address": "10.0.0.21"}]}
KUBEADM_FILE = f"""\
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {VERSION}
imageRepository: REPOSITORY
encryptionAlgorithm: ECDSA-P256
"""
needs_download_tools = pytest.mark.skipif(not (shutil.which("skopeo") and shutil.which("curl")), reason="needs skopeo")


@pytest.fixture
def mirror(tmp_path):
    """Yield the mirror. A request for any other host goes to a proxy, which must get none."""
    with serve_downloads(tmp_path / "home") as server, serve_downloads(tmp_path / "proxy") as proxy:
        server.address = f"127.0.0.1:{server.server_port}"
        settings = f'[[registry]]\nlocation = "{server.address}"\ninsecure = true\n'
        (tmp_path / "home/.config/containers/registries.conf").write_text(settings)
        connections = []
        proxy.verify_request = lambda _request, client: connections.append(client)
        server.environment |= dict.fromkeys(("http_proxy", "https_proxy"), f"http://127.0.0.1:{proxy.server_port}")
        server.environment["no_proxy"] = "127.0.0.1"
        server.publish_stand_ins(VERSION)
        yield server
        assert not connections


def download(site, mirror, **variables):
    script = run_bundlegen(site, "downloads", "cluster.yaml", "--arch", "amd64").stdout
    environment = make_environment(**mirror.environment, **variables)
    result = subprocess.run(
        ["sh", "-c", script], cwd=site, env=environment, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr
    return result.stdout


def write_site(site, *images, **changes):
    """Write a specification with binaries, and an archive for each of ``images``."""
    binaries = write_release_files(site, VERSION)
    for image in images:
        write_image_archive(site / f"downloads/{image.split('/')[-1][:4]}.tar", make_docker_archive_files(image))
    write_spec(site, make_spec_data(1, binaries=binaries, images=["downloads/*.tar"], **changes))


def read_containerd_settings(change, host="infra0"):
    """Return the sandbox image and the imports."""
    settings = tomllib.loads(read_host_bundle(change, host).content(layout.CONTAINERD_CONFIG).decode())
    return settings["plugins"]["io.containerd.grpc.v1.cri"]["sandbox_image"], settings.get("imports")


@needs_download_tools
def test_kubeadm_file_with_a_mirror_becomes_bundles_without_any_other_host(tmp_path, mirror):
    (tmp_path / "old.yaml").write_text(KUBEADM_FILE.replace("REPOSITORY", mirror.address))
    type_bundlegen(tmp_path, "init --from old.yaml --name prod --file cluster.yaml infra0=10.0.0.6")
    output = type_bundlegen(tmp_path, "images cluster.yaml") + type_bundlegen(tmp_path, "plan cluster.yaml --json")
    section = download(tmp_path, mirror)
    with (tmp_path / "cluster.yaml").open("a") as file:
        file.write(section)
    output += type_bundlegen(tmp_path, "build cluster.yaml") + (tmp_path / "out/prod/create/CHANGE.md").read_text()
    assert "registry.k8s.io" not in output
    assert read_containerd_settings(tmp_path / "out/prod/create") == (f"{mirror.address}/pause:3.10", [])
    type_bundlegen(tmp_path, "verify cluster.yaml")


@needs_download_tools
@pytest.mark.parametrize("dns", ["coredns", "coredns/coredns"])
def test_variable_takes_all_images_from_a_mirror_and_keeps_their_names(tmp_path, mirror, dns):
    data = make_spec_data(1, controlPlane=CONTROL_PLANE)
    write_spec(tmp_path, data)
    for item in json.loads(run_bundlegen(tmp_path, "images", "cluster.yaml", "--json").stdout)["images"]:
        name, _, tag = item["image"].rpartition("/")[2].partition(":")
        mirror.publish_image(dns if name == "coredns" else name, tag)
    write_spec(tmp_path, data | yaml.safe_load(download(tmp_path, mirror, IMAGE_REPOSITORY=mirror.address)))
    assert ": images:" not in type_bundlegen(tmp_path, "plan cluster.yaml")


def list_sources(site):
    images = json.loads(run_bundlegen(site, "images", "cluster.yaml", "--json").stdout)["images"]
    return {item["image"]: item["command"][-2].removeprefix("docker://") for item in images}


@pytest.mark.parametrize(
    "changes",
    [
        {"etcd": {"imageRepository": MIRROR}, "controlPlane": CONTROL_PLANE},
        {"controlPlane": CONTROL_PLANE | {"clusterConfiguration": {"imageRepository": MIRROR}}},
    ],
)
def test_either_repository_is_the_source_of_every_image(tmp_path, changes):
    write_spec(tmp_path, make_spec_data(**changes))
    assert {source.rpartition("/")[0] for source in list_sources(tmp_path).values()} == {MIRROR}


@pytest.mark.parametrize(
    "changes",
    [
        {"etcd": {"imageRepository": "quay.io/coreos"}},
        {"etcd": {"imageRepository": MIRROR}, "kubelet": {"pauseImageRepository": "registry.k8s.io"}},
    ],
)
def test_repository_that_has_only_etcd_is_not_asked_for_pause(tmp_path, changes):
    write_spec(tmp_path, make_spec_data(**changes))
    assert list_sources(tmp_path)[PAUSE] == PAUSE


@pytest.mark.parametrize("pause", [PAUSE, MIRRORED_PAUSE])
def test_new_cluster_takes_the_pause_image_under_either_name_and_keeps_it(tmp_path, pause):
    write_site(tmp_path, MIRRORED_ETCD, pause, etcd={"imageRepository": MIRROR})
    type_bundlegen(tmp_path, "build cluster.yaml")
    assert "up to date" in type_bundlegen(tmp_path, "build cluster.yaml")
    type_bundlegen(tmp_path, "renew cluster.yaml")
    assert {read_containerd_settings(tmp_path / "out/prod" / name)[0] for name in ("create", "2-renew")} == {pause}
    assert list_sources(tmp_path)[pause] == MIRRORED_PAUSE


def test_step_of_an_existing_cluster_takes_its_pause_image_from_the_mirror(tmp_path, monkeypatch):
    write_spec(tmp_path, make_spec_data(etcd={"imageRepository": MIRROR}))
    with monkeypatch.context() as patch:
        patch.setattr("bundlegen.spec.load.may_take_pause_from_mirror", lambda _cluster: False)
        type_bundlegen(tmp_path, "build cluster.yaml")
    output = type_bundlegen(tmp_path, "replace cluster.yaml infra1")
    assert (PAUSE in output, f"pull each image from `{MIRROR}`" in output) == (True, True)


@pytest.mark.parametrize(("section", "imports"), [({}, []), ({"loadDropIns": True}, None)])
def test_existing_containerd_stops_importing_only_when_it_restarts_anyway(tmp_path, monkeypatch, section, imports):
    output = tmp_path / "out/prod"
    write_site(tmp_path, ETCD, PAUSE)
    with monkeypatch.context() as patch:
        patch.setattr("bundlegen.plan.defaults.with_containerd_defaults", lambda cluster, _previous: cluster)
        type_bundlegen(tmp_path, "build cluster.yaml")
    before = read_tree(output / "create")
    shutil.rmtree(output)
    write_site(tmp_path, containerd=section)
    type_bundlegen(tmp_path, "build cluster.yaml")
    assert read_tree(output / "create") == before
    type_bundlegen(tmp_path, "renew cluster.yaml")
    write_site(tmp_path, containerd=section, etcd={"extraArgs": {"max-wals": "7"}})
    type_bundlegen(tmp_path, "build cluster.yaml")
    (tmp_path / "downloads/runc").write_bytes(make_executable("runc", "v1.3.5-0-gd6d73eb8"))
    type_bundlegen(tmp_path, "build cluster.yaml")
    type_bundlegen(tmp_path, "renew cluster.yaml")
    names = ("2-renew", "3-configure", "4-upgrade", "5-renew")
    assert [read_containerd_settings(output / name)[1] for name in names] == [None, None, imports, imports]


def write_archives(site, **names_by_content):
    """Write one archive for each name. The names under one key are of the same image."""
    for content, names in names_by_content.items():
        for index, name in enumerate(names):
            files = make_docker_archive_files(name, content=make_layer(content))
            write_image_archive(site / f"{content}{index}.tar", files)


@pytest.mark.parametrize(
    "archives",
    [
        {"a": [ETCD, PAUSE]},
        {"a": [ETCD, "registry.k8s.io/pause:3.9"], "b": [PAUSE]},
        {"a": [ETCD], "b": [ETCD], "c": [PAUSE]},
        {"a": [ETCD], "b": [PAUSE], "c": [f"registry.k8s.io/kube-{name}:{VERSION}" for name in ("proxy", "scheduler")]},
    ],
)
def test_name_on_the_wrong_image_is_refused_before_anything_is_written(tmp_path, archives):
    write_archives(tmp_path, **archives)
    write_spec(tmp_path, make_spec_data(1, images=["*.tar"], controlPlane=CONTROL_PLANE))
    assert "0.tar and " in type_bundlegen(tmp_path, "build cluster.yaml", expect=3)
    assert not (tmp_path / "pki").exists()


def test_archive_of_podman_save_without_m_is_refused(tmp_path):
    files = make_docker_archive_files(ETCD)
    files["manifest.json"] = json.dumps([json.loads(files["manifest.json"])[0] | {"RepoTags": [ETCD, PAUSE]}]).encode()
    write_image_archive(tmp_path / "both.tar", files)
    write_spec(tmp_path, make_spec_data(1, images=["both.tar"]))
    assert "are the same image in both.tar" in type_bundlegen(tmp_path, "plan cluster.yaml", expect=3)


def test_one_image_may_have_the_names_of_two_repositories(tmp_path):
    write_archives(tmp_path, a=[ETCD], b=[PAUSE, MIRRORED_PAUSE, PAUSE])
    write_spec(tmp_path, make_spec_data(1, images=["*.tar"]))
    type_bundlegen(tmp_path, "plan cluster.yaml")
