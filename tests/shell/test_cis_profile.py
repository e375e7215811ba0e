"""The installer's part of ``profile: cis``: the etcd account, owners, modes and kernel parameters."""

import json

import pytest

from bundlegen.layout import PROFILE_SYSCTL_FILE
from tests.support.shell.change_payloads import configure_payload
from tests.support.shell.cis_profile import prepare_for_profile, with_profile
from tests.support.shell.payload import HEALTH, Payload

UNIT = "/etc/systemd/system/kubelet.service"
PATHS = ("/var/lib/etcd", "/var/lib/etcd/member", UNIT)
DEFAULT_ACCESS = ["root:root 700", "root:root 700", "root:root 644"]
PROFILE_ACCESS = ["etcd:etcd 700", "etcd:etcd 700", "root:root 600"]


def read_access(host):
    return host.execute("/usr/bin/stat", "-c", "%U:%G %a", *PATHS).stdout.splitlines()


def read_profile_verdicts(result):
    return [check for check in json.loads(result.stdout)["checks"] if check["name"] == "profile"]


@pytest.fixture(autouse=True)
def prepare_host(host):
    """Prepare the host for the profile, and give it a kubelet unit."""
    prepare_for_profile(host)
    host.write(UNIT, "[Service]\n").chmod(0o644)
    host.set_stub("FragmentPath", f"{UNIT}\n")


def test_new_member_gets_the_profile_and_health_reports_drift(host):
    host.expect_exit(0, with_profile(Payload()))
    assert read_access(host) == PROFILE_ACCESS
    assert host.read_stub("kernel.panic").strip() == "10"
    host.path(UNIT).chmod(0o644)
    (check,) = read_profile_verdicts(host.execute(HEALTH, "--json"))
    assert check["verdict"] == "warning"
    assert host.execute("/bin/bash", "-c", check["hint"].partition("\n")[2]).returncode == 0
    assert read_access(host) == PROFILE_ACCESS


@pytest.mark.long("the end-to-end tests of the profile cover the same steps")
def test_profile_is_added_removed_and_rolled_back(host):
    host.ensure_installed(Payload())
    assert read_profile_verdicts(host.execute(HEALTH, "--json")) == []
    host.path("/var/lib/etcd/unrelated").mkdir()
    adding = with_profile(configure_payload())
    removing = configure_payload("3-configure", after="2-configure", required="2-configure")
    assert "/var/lib/etcd: 0700 root:root becomes 0700 etcd:etcd" in host.expect_exit(0, adding, "plan")
    host.expect_exit(0, adding)
    assert read_access(host) == PROFILE_ACCESS
    assert host.path("/var/lib/etcd/unrelated").stat().st_uid == 0
    host.expect_exit(0, removing)
    assert read_access(host)[:2] == DEFAULT_ACCESS[:2]
    assert not host.path(PROFILE_SYSCTL_FILE).exists()
    host.expect_exit(0, removing, "rollback")
    assert read_access(host) == PROFILE_ACCESS
    host.expect_exit(0, adding, "rollback")
    assert read_access(host) == DEFAULT_ACCESS


@pytest.mark.long("test_killed.py covers the journal")
@pytest.mark.parametrize(("verb", "expected"), [("install", PROFILE_ACCESS), ("rollback", DEFAULT_ACCESS)])
def test_run_that_was_killed_while_changing_owners_can_be_finished_or_rolled_back(host, verb, expected):
    host.ensure_installed(Payload())
    adding = with_profile(configure_payload())
    assert host.run_with_fault(host.unpack(adding), at="chown -- etcd:etcd /var/lib/etcd/member").fault_injected
    assert read_access(host)[:2] == ["etcd:etcd 700", "root:root 700"]
    host.expect_exit(0, adding, verb)
    assert read_access(host) == expected


@pytest.mark.long("a rare failure")
def test_install_is_rolled_back_if_the_user_cannot_be_created(host):
    host.ensure_installed(Payload())
    pid = host.read_stub("etcd-pid")
    host.write("/var/stub/bin/useradd", "#!/bin/sh\nexit 1\n").chmod(0o755)
    assert "cannot create the user etcd" in host.expect_exit(13, with_profile(configure_payload()))
    assert (read_access(host), host.read_stub("etcd-pid")) == (DEFAULT_ACCESS, pid)
    assert not host.path(PROFILE_SYSCTL_FILE).exists()


@pytest.mark.long("a rare configuration")
def test_conflicting_kernel_parameter_fails_preflight_until_the_hint_is_followed(host):
    host.write("/etc/sysctl.conf", "kernel.panic_on_oops = 1\nkernel.panic = 60\n")
    (check,) = read_profile_verdicts(host.install(with_profile(Payload()), "preflight", "--json"))
    assert check["verdict"] == "failed"
    assert host.execute("/bin/bash", "-c", check["hint"].partition(": ")[2]).returncode == 0
    assert host.path("/etc/sysctl.conf").read_text() == "kernel.panic_on_oops = 1\n#kernel.panic = 60\n"
    host.expect_exit(0, with_profile(Payload()), "preflight")


@pytest.mark.long("a rare configuration")
def test_preflight_without_root_skips_an_unreadable_sysctl_file(host):
    host.write("/etc/sysctl.conf", "").chmod(0o600)
    directory = host.unpack(with_profile(Payload()))
    host.execute("/bin/chown", "-R", "nobody", directory)
    as_nobody = ("/usr/bin/setpriv", "--reuid=nobody", "--clear-groups", "/bin/bash", "-p", f"{directory}/install.sh")
    result = host.execute(*as_nobody, "preflight", "--json")
    assert result.returncode == 11, result.stderr
    assert read_profile_verdicts(result)
