"""Enrollment reports the problems for which the first bundle would refuse the host."""

import re

import pytest

from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.bare_host import make_bare, with_binaries
from tests.support.shell.host_keys import with_host_keys
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, Payload
from tests.support.shell.preflight_cases import CASES

# These problems are in the certificates, the image files or the other hosts.
CHECKS_NEEDING_BUNDLE = {"host-keys", "source", "image-file", "peers"}
MACHINE_CASES = [case for case in CASES if case.verdict == "failed" and case.check not in CHECKS_NEEDING_BUNDLE]


def list_problems(host, payload, algorithm="ECDSA-P256", **env):
    """Enroll with the files of enroll.run, which has no certificates, and return the verdict of each problem."""
    with_host_keys(payload, algorithm=algorithm)
    payload.files = {path: file for path, file in payload.files.items() if not path.startswith(PKI)}
    result = host.install(payload, "enroll", env={"USER_PWD": "/media", **env})
    return {name: verdict for verdict, name in re.findall(r"^ *(failed|warning) +(\S+)", result.stdout, re.MULTILINE)}


@pytest.fixture(autouse=True)
def enlarge_disk(host):
    host.execute("/bin/mount", "-o", "remount,size=3g", "/var")


@pytest.mark.parametrize(
    "case", mark_long_except_sample(MACHINE_CASES, 3), ids=lambda case: f"{case.check}: {case.expected_text[:40]}"
)
def test_problem_that_fails_the_preflight_is_reported(host, case):
    payload = Payload(mode=case.mode)
    case.arrange(host, payload)
    # Unlike the preflight, an enrollment writes to the state directory, so it requires that to be private.
    host.execute("/bin/chmod", "-R", "go-rwx", CLUSTER_STATE_DIR)
    assert case.check in list_problems(host, payload)


def test_host_for_binaries_must_be_bare_and_able_to_run_them(host):
    assert list_problems(host, with_binaries(Payload(), carried=False)) == {"binaries": "failed"}
    make_bare(host)
    assert list_problems(host, with_binaries(Payload(), carried=False)) == {}
    assert host.execute("/bin/mount", "-t", "tmpfs", "-o", "noexec", "tmpfs", "/opt").returncode == 0
    assert list_problems(host, with_binaries(Payload(), carried=False)) == {"binaries": "failed"}


def test_bare_host_has_its_cgroup_version_checked_and_nothing_unknown(host):
    make_bare(host)
    payload = with_binaries(Payload(), carried=False)
    with_host_keys(payload)
    payload.files = {path: file for path, file in payload.files.items() if not path.startswith(PKI)}
    output = host.install(payload, "enroll", env={"USER_PWD": "/media"}).stdout
    assert re.search(r"^  ok +cgroup-version +kubelet 1\.\d+ supports", output, re.MULTILINE), output
    assert not re.search("unknown|[Nn]ot checked|Install or repair", output), output
    [(count, names)] = re.findall(r"^The bundle will run (\d+) more checks .*: (.*)", output, re.MULTILINE)
    assert int(count) == len(names.split())
    assert {"kubelet", "images", "host-keys"} <= set(names.split())


@pytest.mark.long("a rare problem, which the preflight also reports")
def test_key_algorithm_that_the_crypto_policy_rejects_is_reported(host):
    host.write(
        "/etc/ssl/openssl.cnf",
        "openssl_conf = init\n[init]\nssl_conf = ssl\n[ssl]\nsystem_default = tls\n"
        "[tls]\nCipherString = DEFAULT@SECLEVEL=4\n[req]\ndistinguished_name = name\n[name]\n",
    )
    assert list_problems(host, Payload()) == {"openssl": "failed"}
    assert list_problems(host, Payload(), "ECDSA-P384") == {}
