"""Bundles that bring kubelet and containerd to a bare host: preflight, install, upgrade, rollback and health."""

import hashlib
import json
import re

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.bare_host import BINARY_DIR, CONTAINERD_UNIT, describe_host, make_bare, with_binaries
from tests.support.shell.change_payloads import THREE_MEMBERS, configure_payload
from tests.support.shell.members import LOCAL_MEMBER, kill_peers, member_list_json
from tests.support.shell.operation_scenarios import prepare_add
from tests.support.shell.payload import HEALTH, BasePayload, Payload

IMPORTED_NAMES = "registry.k8s.io/etcd:3.5.15-0 registry.k8s.io/pause:3.10\n"
NEW_VERSIONS = {"kubelet": "# newer\n", "containerd": "# newer\n"}


@pytest.fixture
def bare(host):
    make_bare(host)
    return host


@pytest.fixture
def member(beside_two):
    """Return a formerly bare host that is a member of a healthy three-member cluster."""
    make_bare(beside_two)
    beside_two.expect_exit(0, with_binaries(Payload(members=THREE_MEMBERS)))
    beside_two.set_stub("members", member_list_json(LOCAL_MEMBER))
    return beside_two


def binary_change(**edits):
    """Return a change that replaces binaries and nothing else."""
    return with_binaries(configure_payload(members=THREE_MEMBERS, etcd_argument="--snapshot-count=10000"), **edits)


def is_running_installed_containerd(host):
    checksum = hashlib.sha256(host.path(f"{BINARY_DIR}/containerd").read_bytes()).hexdigest()
    return host.read_stub("containerd-running").startswith(checksum)


def test_bare_host_becomes_a_member_and_is_bare_again_after_uninstall(bare):
    payload, before = with_binaries(Payload(mode="kubeadm")), describe_host(bare)
    bare.set_stub("deprecation", "")
    bare.expect_exit(0, payload)
    assert bare.read_stub("deprecation") == ""
    assert is_running_installed_containerd(bare)
    assert [path.name for path in bare.path("/opt").glob("bundlegen*")] == ["bundlegen"]
    bare.expect_exit(0, payload, "uninstall")
    assert describe_host(bare) == before


@pytest.mark.parametrize(
    "path",
    [
        "/usr/local/bin/containerd",
        *(pytest.param(path, marks=LONG) for path in (CONTAINERD_UNIT, "/usr/local/bin/kubelet", "/usr/local/bin/ctr")),
    ],
)
def test_host_with_its_own_runtime_is_refused(bare, path):
    bare.write(path, "the host's own\n")
    assert bare.expect_refusal(with_binaries(Payload(mode="kubeadm"))) == {"binaries"}
    assert not list(bare.path("/opt").glob("bundlegen*"))


@pytest.mark.long("the install runs the same checks")
def test_preflight_and_plan_leave_a_bare_host_unchanged(bare):
    payload, before = with_binaries(Payload(mode="kubeadm")), describe_host(bare)
    report = json.loads(bare.install(payload, "preflight", "--json").stdout)
    assert {check["name"] for check in report["checks"] if check["verdict"] != "ok"} <= {"disk"}
    assert f"new      {BINARY_DIR}/kubelet (0755 root:root)" in bare.expect_exit(0, payload, "plan")
    assert describe_host(bare) == before


@pytest.mark.long("rare problems")
@pytest.mark.parametrize(("options", "text"), [("noexec", "remount,exec"), ("size=1m", "MiB is free")])
def test_unsuitable_file_system_is_refused(bare, options, text):
    assert (
        bare.execute("/bin/mount", "--mkdir", "-t", "tmpfs", "-o", options, "tmpfs", "/opt/bundlegen").returncode == 0
    )
    assert text in bare.expect_exit(11, with_binaries(Payload()))
    assert not list(bare.path("/opt/bundlegen").iterdir())


@pytest.mark.long("a rare problem")
def test_damaged_binary_is_never_run_or_installed(bare):
    payload, before = with_binaries(Payload(), runc="touch /run/ran\n"), describe_host(bare)
    payload.files[f"{BINARY_DIR}/runc"] = ("0755", b"#!/bin/sh\n")
    assert "its copy of runc does not match" in bare.expect_exit(12, payload)
    assert describe_host(bare) == before
    assert not bare.path("/run/ran").exists()


@pytest.mark.long("a rare problem")
def test_bare_host_is_refused_without_the_images(bare):
    payload = with_binaries(Payload())
    payload.images["images/etcd.tar"] = ()
    assert bare.expect_refusal(payload) == {"images", "sandbox-image"}


@pytest.mark.long("a rare problem")
def test_first_install_is_rolled_back_if_containerd_does_not_start(bare):
    before = describe_host(bare)
    output = bare.expect_exit(13, with_binaries(Payload(), containerd="# crashes\n"))
    assert "containerd did not start" in output
    assert "previous configuration has been restored" in output
    assert describe_host(bare) == before


@pytest.mark.long("tests/e2e/test_bare_host.py covers an upgrade with the real binaries")
def test_new_binaries_restart_etcd_and_roll_back(member):
    change, before, pids = binary_change(**NEW_VERSIONS), describe_host(member), [member.read_stub("etcd-pid")]
    kubelet_pid = member.read_stub("pid")
    assert "# newer" not in member.expect_exit(0, change, "plan")
    member.expect_exit(0, change)
    pids.append(member.read_stub("etcd-pid"))
    assert member.path(f"{BINARY_DIR}/kubelet").read_text().endswith("# newer\n")
    assert is_running_installed_containerd(member)
    assert member.read_stub("pid") != kubelet_pid
    assert "Already installed" in member.expect_exit(0, change)
    member.expect_exit(0, change, "rollback")
    assert len({*pids, member.read_stub("etcd-pid")}) == 3
    assert describe_host(member) == before


@pytest.mark.long("tests/shell/test_quorum.py covers the check itself")
def test_new_binaries_are_refused_without_a_spare_member(member):
    kill_peers(member, "infra1")
    before = describe_host(member)
    assert member.expect_refusal(binary_change(runc="# newer\n")) == {"quorum"}
    assert describe_host(member) == before


@pytest.mark.long("a rare problem")
def test_upgrade_is_rolled_back_if_containerd_does_not_start(member):
    before, pid = describe_host(member), member.read_stub("etcd-pid")
    member.expect_exit(13, binary_change(containerd="# crashes\n"))
    member.wait_until(lambda: describe_host(member) == before)
    assert member.read_stub("etcd-pid") == pid


@pytest.mark.long("a rare problem")
def test_rerun_of_the_bundle_that_carries_them_repairs_binaries(member):
    before = describe_host(member)
    member.path(f"{BINARY_DIR}/ctr").unlink()
    member.path(f"{BINARY_DIR}/kubelet").chmod(0o644)
    member.write(f"{BINARY_DIR}/runc", "#!/bin/sh\n# tampered\n")
    assert "infra0.run -- --ignore edits" in member.execute(HEALTH).stdout
    member.expect_exit(0, with_binaries(Payload(members=THREE_MEMBERS)), "--ignore", "edits")
    assert describe_host(member) == before


@pytest.mark.long("a rare problem")
def test_rerun_on_an_added_member_repairs_a_binary_only_with_a_spare_member(host):
    payload = with_binaries(prepare_add(host))
    make_bare(host)
    host.expect_exit(0, payload)
    before, options = describe_host(host), ("--ignore", "edits", "--wait", "10")
    host.write(f"{BINARY_DIR}/runc", "#!/bin/sh\n# tampered\n")
    host.expect_exit(0, payload, *options)
    assert describe_host(host) == before
    host.write(f"{BINARY_DIR}/runc", "#!/bin/sh\n# tampered\n")
    kill_peers(host, "infra1")
    assert "quorum" in host.expect_refusal(payload, *options)


@pytest.mark.long("a rare problem")
def test_deleted_containerd_unit_is_repaired_and_the_rollback_of_the_repair_keeps_kubelet(member):
    payload, before = with_binaries(Payload(members=THREE_MEMBERS)), describe_host(member)
    member.path(CONTAINERD_UNIT).unlink()
    member.expect_exit(0, payload)
    assert describe_host(member) == before
    member.expect_exit(0, payload, "rollback", "--yes")
    assert (member.read_stub("enabled"), member.read_stub("active")) == ("enabled\n", "active\n")


@pytest.mark.long("it matters only after a power cut")
def test_rollback_flushes_the_file_system_of_the_binaries(member):
    change = binary_change(ctr="# newer\n")
    member.expect_exit(0, change)
    member.write("/usr/local/sbin/sync", '#!/bin/sh\necho "$*" >> /var/stub/flushes\n').chmod(0o755)
    member.expect_exit(0, change, "rollback")
    assert re.search(rf"^-f -- .* {BINARY_DIR}( |$)", member.read_stub("flushes"), re.MULTILINE)


@pytest.mark.long("a rare problem")
def test_rerun_starts_a_stopped_containerd(member):
    before, pid = describe_host(member), member.read_stub("etcd-pid")
    member.execute("/usr/local/sbin/systemctl", "stop", "containerd.service")
    member.expect_exit(0, with_binaries(Payload(members=THREE_MEMBERS)))
    assert (describe_host(member), member.read_stub("etcd-pid")) == (before, pid)


@pytest.mark.long("a rare problem")
def test_uninstall_keeps_directories_with_earlier_content_or_mounts(bare):
    payload, earlier = with_binaries(Payload()), bare.write("/var/lib/containerd/earlier")
    bare.expect_exit(0, payload)
    bare.execute("/bin/mount", "--mkdir", "--bind", "/root", "/var/lib/kubelet/pods/volume")
    mounted = bare.write("/root/data")
    assert "still mounted" in bare.expect_exit(0, payload, "uninstall")
    assert earlier.exists()
    assert mounted.exists()


@pytest.mark.long("tests/e2e/test_bare_host.py boots such an image")
def test_bake_installs_and_enables_the_binaries_without_starting_them(bare):
    bare.expect_exit(0, with_binaries(BasePayload()), "bake")
    assert bare.path(f"{BINARY_DIR}/kubelet").stat().st_mode & 0o777 == 0o755
    for unit in ("containerd", "kubelet"):
        assert bare.path(f"/etc/systemd/system/multi-user.target.wants/{unit}.service").is_symlink()
    assert not bare.read_stub("containerd-running")
    bare.expect_exit(0, with_binaries(Payload()))


INSTALL_STEPS = (
    "chmod 0755 -- /opt/bundlegen-unpack", "mkdir -m 0755 -- /opt/bundlegen", f"{BINARY_DIR}/.ctr.bundlegen",
    f".kubelet.bundlegen {BINARY_DIR}/kubelet", "systemctl enable --no-reload containerd",
    "systemctl restart containerd", "systemctl enable --no-reload kubelet",
)  # fmt: skip
UNINSTALL_STEPS = (
    "systemctl disable kubelet", "systemctl stop containerd", "systemctl disable containerd",
    "rm -rf --one-file-system -- /var/lib/containerd", f"rm -f -- {BINARY_DIR}/ctr",
)  # fmt: skip
UPGRADE_STEPS = (
    f"cp --archive --no-target-directory -- {BINARY_DIR}/kubelet", f".kubelet.bundlegen {BINARY_DIR}/kubelet",
    "systemctl restart containerd", "systemctl restart kubelet",
)  # fmt: skip
ROLLBACK_STEPS = (
    f".containerd.bundlegen {BINARY_DIR}/containerd",
    "systemctl restart containerd",
    "systemctl start --no",
)


def kill_at(host, payload, step, verb):
    result = host.run_with_fault(host.unpack(payload), verb, at=step)
    assert result.fault_injected, f"{verb} never ran: {step}\n{result.output}"


@pytest.mark.long("tests/shell/test_killed.py covers the journal")
@pytest.mark.parametrize("step", INSTALL_STEPS)
def test_killed_first_install_is_rolled_back_or_resumed(bare, step):
    payload, before = with_binaries(Payload()), describe_host(bare)
    kill_at(bare, payload, step, "install")
    bare.expect_exit(0, payload, "rollback", "--yes")
    assert describe_host(bare) == before
    kill_at(bare, payload, step, "install")
    bare.expect_exit(0, payload)
    assert is_running_installed_containerd(bare)
    bare.expect_exit(0, payload, "uninstall")
    assert describe_host(bare) == before


@pytest.mark.long("tests/shell/test_killed.py covers the journal")
def test_uninstall_is_completed_after_a_kill_at_each_step(bare):
    payload, before = with_binaries(Payload()), describe_host(bare)
    bare.expect_exit(0, payload)
    for step in UNINSTALL_STEPS:
        kill_at(bare, payload, step, "uninstall")
    bare.expect_exit(0, payload, "uninstall")
    assert describe_host(bare) == before


@pytest.mark.long("tests/shell/test_rollback.py covers the other files")
def test_health_does_not_call_the_binaries_of_a_killed_rollback_damaged(member):
    change = binary_change(**NEW_VERSIONS)
    member.expect_exit(0, change)
    for step in ROLLBACK_STEPS:
        kill_at(member, change, step, "rollback")
        report = member.execute(HEALTH).stdout
        assert "an unfinished rollback" in report, step
        assert "--ignore edits" not in report, step


@pytest.mark.long("tests/shell/test_killed.py covers the journal")
def test_killed_upgrade_is_rolled_back_or_resumed(member):
    change, before = binary_change(**NEW_VERSIONS), describe_host(member)
    for step in UPGRADE_STEPS:
        kill_at(member, change, step, "install")
        member.expect_exit(0, change, "rollback")
        assert describe_host(member) == before, step
    pid = member.read_stub("etcd-pid")
    for step in UPGRADE_STEPS:
        kill_at(member, change, step, "install")
    member.expect_exit(0, change)
    assert is_running_installed_containerd(member)
    assert member.read_stub("etcd-pid") != pid
    for step in ROLLBACK_STEPS:
        kill_at(member, change, step, "rollback")
    member.expect_exit(0, change, "rollback")
    assert describe_host(member) == before


@pytest.mark.long("/opt is rarely writable by other users")
def test_install_refuses_a_binary_directory_of_another_user(bare):
    bare.write(f"{BINARY_DIR}/stat", "#!/bin/sh\n: > /var/stub/planted\n").chmod(0o755)
    bare.execute("/bin/chown", "-R", "1000", BINARY_DIR)
    assert f"{BINARY_DIR} does not belong to root" in bare.expect_exit(11, with_binaries(Payload()))
    assert not bare.path("/var/stub/planted").exists()


@pytest.mark.long("it checks only a hint or a warning")
def test_fapolicyd_causes_a_warning_until_its_hint_is_followed(bare):
    def list_warnings():
        result = bare.install(with_binaries(Payload(mode="kubeadm")), "preflight", "--json")
        checks = json.loads(result.stdout)["checks"]
        return [check for check in checks if (check["name"], check["verdict"]) == ("binaries", "warning")]

    bare.set_stub("fapolicyd", "active\n")
    bare.path("/etc/fapolicyd/rules.d").mkdir(parents=True)
    fagenrules = "#!/bin/sh\ncat /etc/fapolicyd/rules.d/*.rules > /etc/fapolicyd/compiled.rules\n"
    bare.write("/usr/local/sbin/fagenrules", fagenrules).chmod(0o755)
    (warning,) = list_warnings()
    command = warning["hint"].partition("run: ")[2]
    assert bare.execute("/bin/sh", "-c", command, env={"PATH": "/usr/local/sbin:/usr/bin"}).returncode == 0
    assert list_warnings() == []
