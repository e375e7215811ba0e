"""The file that `bundlegen-health --report` writes."""

import pytest

from tests.support.shell.health_report import stop_etcd, write_etcd_log
from tests.support.shell.payload import HEALTH, PKI, Payload

# Each line has the word "covert" where etcd, kubelet or a careless tool would log a key, a value or a credential.
SENSITIVE_LINES = (
    r'{"level":"warn","msg":"apply request took too long","request":"put:<key:\"covert\" value_size:3 >"}',
    '{"level":"info","msg":"trace[1] range","detail":"{range_begin:covert; range_end:; }"}',
    r'{"level":"warn","msg":"request stats","request content":"key:\"covert\" "}',
    r'2020-01-02 03:04:05 W | etcdserver: read-only range request "key:\"covert\" " took too long',
    "panic: freepages: failed to get all reachable pages (key[0]=(hex)covert on leaf page(3))",
    "proxy http://user:covert@proxy.example:3128 password=covert",
    "webhook password=covert failed for /registry/pods",
)


@pytest.fixture
def member(host):
    host.ensure_installed(Payload())
    return host


def test_report_has_all_sections_and_no_secrets(member):
    key_lines = member.path(f"{PKI}/etcd/server.key").read_text().splitlines()
    write_etcd_log(member, *SENSITIVE_LINES, *key_lines, "last \x1b[2J line")
    with member.path("/var/log/pods/kube-system_etcd-infra0_1/etcd/7.log").open("a") as log:
        log.write('now stderr P {"request":"key:\nnow stderr P covert\nnow stderr F covert"}\n')
    result = member.execute("/bin/bash", "-c", f"cd /root && {HEALTH} --report report.txt")
    assert result.returncode == 0, result.stdout + result.stderr
    file = member.path("/root/report.txt")
    text = file.read_text()
    assert file.stat().st_mode & 0o777 == 0o600
    for expected in (
        "The cluster test is healthy", "etcd: 3.5.15", "kubelet: Kubernetes v1.31.4", "===== Units", "===== Mounts",
        "apply request took too long", "last ?[2J line", "===== kubelet log", '"outcome": "installed"',
        "===== End of report",
    ):  # fmt: skip
        assert expected in text
    assert "covert" not in text
    assert not any(line in text for line in key_lines)


@pytest.mark.long("a variation of test_report_has_all_sections_and_no_secrets")
def test_report_of_unhealthy_member_replaces_earlier_report(member):
    assert member.execute(HEALTH, "--report", "/root/report.txt").returncode == 0
    stop_etcd(member)
    write_etcd_log(member, SENSITIVE_LINES[4])
    assert member.execute(HEALTH, "--json", "--report", "/root/report.txt").returncode == 14
    text = member.path("/root/report.txt").read_text()
    assert "etcd exited with: panic: freepages" in text
    assert "covert" not in text


def test_report_never_overwrites_another_file(member):
    member.path("/root/link").symlink_to("/root/target")
    before = member.tree()
    for path in (f"{PKI}/etcd/server.key", "/root/link", "/root", "/nowhere/report.txt", ""):
        assert member.execute(HEALTH, "--report", path).returncode == 2, path
    assert member.tree() == before
    assert not member.path("/root/target").exists()


@pytest.mark.long("a rare failure")
def test_full_disk_leaves_no_partial_report(member):
    member.execute("/bin/mount", "-t", "tmpfs", "-o", "size=4k", "tmpfs", "/media")
    assert member.execute(HEALTH, "--report", "/media/report.txt").returncode == 13
    assert list(member.path("/media").iterdir()) == []
