"""The verbs that report.run carries to hosts of earlier releases, and to machines without an installation."""

import json
import shutil

import pytest
import yaml

from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.frozen import thaw_case, thaw_site
from tests.support.shell.members import lose_address
from tests.support.shell.payload import POD_MANIFEST

ENV = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
SPEC = make_spec_data(1, kubelet={"binary": "/usr/local/sbin/kubelet"}) | {"manifest": "rendered"}


def run_report_script(host, arguments, expect=0):
    result = host.execute("/bin/sh", "-c", f"cd /media && sh report.run -- {arguments}", env=ENV)
    assert result.returncode == expect, result.stdout + result.stderr
    return result.stdout + result.stderr


def put_report_script(host, site, spec):
    site.mkdir()
    write_spec(site, spec)
    assert run_cli_in_process(site, "report", "cluster.yaml").returncode == 0
    host.put(site / "out/prod/report/report.run")


def install_release(host, directory, version):
    site = thaw_site(version, "plain", directory)
    host.path("/var/run").symlink_to("/run")
    host.put(site / "out/prod/create/infra0.run")
    result = host.execute("/bin/sh", "/media/infra0.run", env=ENV)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.long("each run unpacks report.run, and the verbs have faster tests of their own")
@pytest.mark.parametrize("version", ["0.5.0", "0.1.0"])
def test_verbs_use_the_installed_settings_although_the_specification_was_edited(host, tmp_path, version):
    install_release(host, tmp_path, version)
    edits = {"hosts": [{"name": "renamed", "address": host.address}], "etcd": {"dataDir": "/srv/etcd"}}
    put_report_script(host, tmp_path / "site", SPEC | edits)
    assert "no member to spare" in run_report_script(host, "stop --local", expect=11)
    run_report_script(host, "--host renamed uninstall --local", expect=10)
    assert "no other member" in run_report_script(host, "rejoin", expect=11)
    run_report_script(host, "stop --local --accept-downtime")
    assert not host.is_listening(host.address, 2380)
    run_report_script(host, "uninstall --local")
    assert not host.path(POD_MANIFEST).exists()
    assert len(list(host.path("/var/lib").glob("etcd.bundlegen-*/member/wal/*.wal"))) == 1
    install, uninstall = (
        json.loads(next(host.path("/var/lib/bundlegen/prod/receipts").glob(f"*-{verb}.json")).read_text())
        for verb in ("install", "uninstall")
    )
    assert (uninstall["host"], uninstall["payloadDigest"]) == ("infra0", install["payloadDigest"])


@pytest.mark.long("only affects cloned machines")
def test_clone_without_the_address_is_cleared_but_cannot_rejoin(host, tmp_path):
    install_release(host, tmp_path, "0.5.0")
    put_report_script(host, tmp_path / "site", SPEC)
    lose_address(host, host.address)
    run_report_script(host, "rejoin", expect=10)
    run_report_script(host, "stop --local")
    run_report_script(host, "uninstall --local")
    assert not host.path("/var/lib/etcd").exists()


def test_blank_machine_is_left_alone_and_only_local_verbs_are_accepted(host, tmp_path):
    put_report_script(host, tmp_path / "site", SPEC)
    before = host.tree(), host.kubelet_state()
    for arguments, status in (
        ("stop --local --expect-data none", 0),
        ("uninstall --local", 0),
        ("rejoin", 11),
        ("stop", 2),
        ("uninstall", 2),
        ("install", 2),
        ("rejoin install", 2),
    ):
        run_report_script(host, arguments, expect=status)
    assert (host.tree(), host.kubelet_state()) == before


@pytest.mark.long("test_link.py covers the verb every day")
def test_link_finishes_a_change_on_a_control_plane_of_release_0_6(host, tmp_path):
    site = thaw_case("0.6.0", "control-plane", tmp_path)
    spec = json.loads((site / "cluster.yaml").read_text())
    host.path("/var/run").symlink_to("/run")
    shutil.copy(site / "out/prod/create/infra0.run", host.path("/media"))
    result = host.execute("/bin/sh", "/media/infra0.run", "--", "--ignore", "etcd", "--ignore", "forwarding")
    assert result.returncode == 0, result.stderr
    files = {"cafile": "etcd/ca.crt", "certfile": "apiserver-etcd-client.crt", "keyfile": "apiserver-etcd-client.key"}
    flags = [f"--etcd-{name}=/etc/kubernetes/pki/{file}" for name, file in files.items()]
    command = ["kube-apiserver", "--etcd-servers=https://10.0.0.9:2379", "--profiling=false", *flags]
    manifest = yaml.safe_dump({"spec": {"containers": [{"command": command}]}})
    parked = host.write("/etc/kubernetes/kube-apiserver.yaml", manifest)
    # The installed bundle decides, not the specification from which report.run was built.
    put_report_script(host, tmp_path / "edited", spec | {"hosts": [{"name": "etcd0", "address": "10.0.0.8"}]})
    run_report_script(host, "link")
    assert parked.read_text() == manifest.replace("10.0.0.9", "10.0.0.7")
