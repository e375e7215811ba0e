"""The guard that keeps an initialized member from starting with an empty data directory."""

import json
import re
import shutil
import subprocess

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.members import LOCAL_MEMBER_ID, compute_cluster_id
from tests.support.shell.payload import CLUSTER_STATE_DIR, GUARD, HEALTH, Payload

DATA_DIR = "/var/lib/etcd"
MEMBER_RECORD = f"{CLUSTER_STATE_DIR}/member"


@pytest.fixture
def member(host):
    """Return a host whose member has already served."""
    host.ensure_installed(Payload())
    return host


def lose_data(host):
    """Simulate a reboot after which the data disk is missing."""
    host.execute("/bin/bash", "-c", "kill -9 $(cat /var/stub/etcd-pid /var/stub/pid); rm -f /var/stub/pid")
    shutil.rmtree(host.path(f"{DATA_DIR}/member"))


def run_guard(host):
    result = host.execute("/bin/bash", "-p", GUARD)
    return result.returncode, result.stderr


def read_member_record(host):
    return dict(re.findall(r"^([A-Z_]+)='([^']*)'$", host.path(MEMBER_RECORD).read_text(), re.MULTILINE))


@pytest.mark.long("it shows every field of the record, including those that the guard does not read")
def test_install_writes_member_record(member):
    assert read_member_record(member) | {"TIME": ""} == {
        "CLUSTER_ID": compute_cluster_id("10.0.0.6"),
        "MEMBER_ID": LOCAL_MEMBER_ID,
        "REVISION": "42",
        "RAFT_INDEX": "70",
        "NAME": "infra0",
        "DATA_DIR": DATA_DIR,
        "WAL_DIR": "",
        "TIME": "",
    }
    assert member.path(MEMBER_RECORD).stat().st_mode & 0o7777 == 0o600
    assert run_guard(member) == (0, "")


def test_etcd_does_not_bootstrap_when_data_is_deleted_while_kubelet_runs(member):
    shutil.rmtree(member.path(f"{DATA_DIR}/member"))
    member.execute("/bin/bash", "-c", "kill -9 $(cat /var/stub/etcd-pid)")
    member.wait_until(lambda: member.path(f"{DATA_DIR}/member/snap/db").exists())
    assert not list(member.path(DATA_DIR).rglob("*.wal"))
    assert member.execute(HEALTH).returncode == 14


@pytest.mark.parametrize(
    "state",
    [
        pytest.param("empty directory", marks=LONG),
        pytest.param("only snap", marks=LONG),
        "dangling link",
        "absent mount",
        pytest.param("no directory", marks=LONG),
    ],
)
def test_kubelet_does_not_start_without_wal(member, state):
    lose_data(member)
    if state == "only snap":
        member.write(f"{DATA_DIR}/member/snap/db")
    elif state == "dangling link":
        member.path(DATA_DIR).rmdir()
        member.path(DATA_DIR).symlink_to("/data/\x1b[2J\netcd")
    elif state == "absent mount":
        member.write("/etc/fstab", "# disks\n/dev/disk/by-label/etcd /var/lib/etcd ext4 defaults,nofail 0 2\n")
    elif state == "no directory":
        member.path(DATA_DIR).rmdir()
    assert run_guard(member)[0] == 1
    member.execute("/usr/local/sbin/systemctl", "restart", "kubelet.service")
    assert member.read_stub("active").strip() == "activating"
    assert not list(member.path("/var/lib").rglob("*.wal"))
    assert "data-dir" in member.expect_refusal(Payload())


def test_guard_rejects_wal_of_another_member(member):
    wal_file = next(member.path(f"{DATA_DIR}/member/wal").iterdir())
    first_id_byte = int(LOCAL_MEMBER_ID) % 128 + 128
    content = wal_file.read_bytes()
    assert bytes([8, first_id_byte]) in content
    wal_file.write_bytes(content.replace(bytes([8, first_id_byte]), bytes([8, first_id_byte ^ 1]), 1))
    assert run_guard(member)[0] == 1
    assert "data-dir" in member.expect_refusal(configure_payload())


def test_guard_passes_without_valid_member_record(host):
    host.path(CLUSTER_STATE_DIR).mkdir(parents=True)
    host.write(GUARD, Payload().files[GUARD][1].decode())
    assert run_guard(host) == (0, "")
    host.write(MEMBER_RECORD, "torn")
    assert run_guard(host) == (0, "")


@pytest.mark.parametrize("verb", [pytest.param("uninstall", marks=LONG), "rollback"])
def test_uninstall_and_rollback_move_separate_wal_dir_aside(host, verb):
    host.path(DATA_DIR).mkdir(mode=0o700)
    payload = Payload(etcd_argument=f"--wal-dir={DATA_DIR}/wal", conf={"WAL_DIR": f"{DATA_DIR}/wal"})
    host.ensure_installed(payload)
    assert list(host.path(f"{DATA_DIR}/wal").glob("*.wal"))
    assert read_member_record(host)["WAL_DIR"] == f"{DATA_DIR}/wal"
    assert run_guard(host) == (0, "")
    host.ensure_installed(payload, verb, "--yes")
    moved_aside = sorted(
        path.name.split(".")[0] for path in host.path(DATA_DIR).iterdir() if ".bundlegen-" in path.name
    )
    assert moved_aside == ["member", "wal"]
    assert [path for path in host.path(DATA_DIR).iterdir() if ".bundlegen-" not in path.name] == []


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"kubelet.crt": "", "kubelet.key": ""}, {}),
        pytest.param({"kubelet.crt": ""}, {}, marks=LONG),
        pytest.param({"kubelet.crt": "", "kubelet.key": "key"}, {"kubelet.key.incomplete": "key"}, marks=LONG),
        pytest.param({"kubelet.crt": "crt", "kubelet.key": ""}, {"kubelet.crt.incomplete": "crt"}, marks=LONG),
        pytest.param({"kubelet.crt": "crt", "kubelet.key": "key"}, None, marks=LONG),
        pytest.param({"kubelet.key": "key"}, None, marks=LONG),
    ],
)
def test_guard_clears_kubelet_certificate_only_if_a_file_is_empty(member, before, after):
    for name, text in before.items():
        member.write(f"/var/lib/kubelet/pki/{name}", text)
    assert run_guard(member)[0] == 0
    files = {file.name: file.read_text() for file in member.path("/var/lib/kubelet/pki").iterdir()}
    assert files == (before if after is None else after)


def test_member_is_held_back_only_while_a_member_that_has_served_runs_without_its_data(three):
    def list_members(**fields):
        entries = [{"ID": "2", "name": "infra1", "peerURLs": ["https://10.0.0.7:2380"], **fields}]
        three.set_stub("members", json.dumps({"members": entries}))

    three.set_stub("infra1/cluster", f"{int(read_member_record(three)['CLUSTER_ID']):x}")
    list_members()
    three.execute("/bin/bash", "-c", "kill -9 $(cat /var/stub/etcd-pid /var/stub/pid); rm -f /var/stub/pid")
    assert run_guard(three)[0] == 0
    with next(three.path(DATA_DIR).glob("member/wal/*.wal")).open("ab") as wal:
        wal.write(b'{"clientURLs":["https://10.0.0.7:2379"]}')
    # The guard waits only two seconds for a member, which the stub can miss on a busy machine.
    status, output = next((result for result in map(run_guard, [three] * 10) if result[0]), (0, ""))
    assert (status, "infra1 has lost its data" in output, "stop --local" in output) == (1, True, True)
    list_members(clientURLs=["https://10.0.0.7:2379"])
    assert run_guard(three)[0] == 0
    list_members()
    three.set_stub("infra1/cluster", "abc")
    assert run_guard(three)[0] == 0


def test_guard_recognizes_an_emptied_member_with_an_ipv6_address(tmp_path):
    (tmp_path / "guard").write_bytes(Payload().files[GUARD][1])
    (tmp_path / "0.wal").write_text('{"clientURLs":["https://[fd00::7]:2379"]}')
    (tmp_path / "openssl").write_text(
        r"""#!/bin/bash
        [[ $* == *' -connect [fd00::7]:2380 '* ]] && printf 'X-Etcd-Cluster-Id: 7\r\n\r\n[{"peerURLs":[]}]\n'"""
    )
    (tmp_path / "openssl").chmod(0o755)
    script = """
    source <(sed '$d' guard)
    PATH=${PWD}:${PATH} WAL_CLUSTER_ID=7 MEMBER_RECORD[DATA_DIR]=. PKI_DIR=. PEER_PORT=2380 CLIENT_PORT=2379
    read_setting() { echo "${!1}"; }
    print_if_emptied infra1=fd00::7 ./0.wal"""
    assert subprocess.check_output(["/bin/bash", "-c", script], cwd=tmp_path, text=True) == "infra1 "
