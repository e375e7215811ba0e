"""report.run on a blank machine, on a host at another address, and on a host that an earlier release installed."""

import json

import pytest

from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.frozen import thaw_site
from tests.support.shell.hints import read_report_file

DATABASE_DIR = "/var/lib/etcd/member/snap"  # The fake etcd writes only a WAL.
CLIENT_CERTIFICATE = "/etc/kubernetes/pki/apiserver-etcd-client.crt"
ENV = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}


def run_in_media(host, command):
    result = host.execute("/bin/sh", "-c", f"cd /media && {command}", env=ENV)
    assert result.returncode == 0, result.stdout + result.stderr


def write_report_script(host, directory, **fields):
    directory.mkdir(exist_ok=True)
    write_spec(directory, make_spec_data(1, kubelet={"binary": "/usr/local/sbin/kubelet"}) | fields)
    assert run_cli_in_process(directory, "report", "cluster.yaml").returncode == 0
    host.put(directory / "out/prod/report/report.run")
    host.path("/var/run").symlink_to("/run")


def read_report(host, name):
    return read_report_file(host.path(f"/media/{name}"))


def test_blank_machine_reports_and_enrolls_in_one_visit(host, tmp_path):
    write_report_script(host, tmp_path / "site", pki={"keys": "host", "encryptionAlgorithm": "ECDSA-P256"})
    run_in_media(host, "sh report.run")
    report = read_report(host, "infra0.report.txt")
    assert (report.host, report.installed, report.data, len(report.key_ids)) == ("infra0", None, None, 4)
    assert run_cli_in_process(tmp_path / "site", "enroll", "cluster.yaml", str(host.path("/media"))).returncode == 0
    assert "PRIVATE" not in host.path("/media/infra0.report.txt").read_text()


def test_machine_that_is_no_host_reports_without_a_name(host, tmp_path):
    write_report_script(host, tmp_path / "site", hosts=[{"name": "other", "address": "10.0.0.99"}])
    run_in_media(host, "sh report.run")
    (file,) = host.path("/media").glob("unknown-at-*.report.txt")
    assert read_report(host, file.name).host == ""


@pytest.mark.parametrize(
    "version",
    [
        "0.4.0",
        *(
            pytest.param(old, marks=pytest.mark.long("the same as for 0.4"))
            for old in ("0.1.0", "0.2.0", "0.3.0", "0.5.0", "0.6.0", "0.10.0")
        ),
    ],
)
def test_host_of_an_earlier_release_reports_its_installation_and_data(host, tmp_path, version):
    site = thaw_site(version, "plain", tmp_path)
    write_report_script(host, tmp_path / "other", manifest="rendered")
    if version != "0.1.0":
        assert run_cli_in_process(site, "withdraw", "cluster.yaml").returncode == 0
    host.put(site / "out/prod/create/infra0.run")
    run_in_media(host, f"sh infra0.run && mkdir -p {DATABASE_DIR} && echo data > {DATABASE_DIR}/db && sh report.run")
    report = read_report(host, "infra0.report.txt")
    assert (report.installed.host, report.installed.change) == ("infra0", "create")
    assert report.installed.initial_cluster.startswith("infra0=https://")
    assert report.data is not None
    assert not report.installed.has_same_installer
    assert report.etcd.is_running
    diagnose = ("diagnose", "cluster.yaml", str(host.path("/media")), "--json")
    if version == "0.1.0":
        assert ": bundlegen build cluster.yaml" in run_cli_in_process(site, *diagnose).stderr
        assert run_cli_in_process(site, "build", "cluster.yaml").returncode == 0
    result = run_cli_in_process(site, *diagnose)
    assert json.loads(result.stdout).get("outcome") == "healthy", result.stdout

    host.path(CLIENT_CERTIFICATE).unlink()
    run_in_media(host, "sh report.run")
    problem = read_report(host, "infra0.report.txt").find_problem("files")
    assert problem is not None, host.path("/media/infra0.report.txt").read_text()
    assert (problem.kind, problem.paths) == ("repairable", (CLIENT_CERTIFICATE,))


def test_control_plane_is_checked_against_its_installed_bundle_and_not_the_specification(host, tmp_path):
    fields = {"controlPlane": {"hosts": [{"name": "infra0", "address": host.address}]}, "pki": {"seal": False}}
    write_report_script(host, tmp_path / "edited", hosts=[{"name": "new", "address": "10.0.0.8"}], **fields)
    data = make_spec_data(1, kubelet={"binary": "/usr/local/sbin/kubelet"}, **fields)
    write_spec(tmp_path, data | {"hosts": [{"name": "etcd0", "address": "10.0.0.7"}]})
    assert run_cli_in_process(tmp_path, "build", "cluster.yaml").returncode == 0
    host.put(tmp_path / "out/prod/create/infra0.run")
    run_in_media(host, "sh infra0.run -- --ignore etcd --ignore forwarding && sh report.run")
    report = read_report(host, "infra0.report.txt")
    assert (report.installed.has_same_installer, report.find_problem("files")) == (True, None)
    assert "etcd0: " in report.find_problem("etcd").text
