"""The installer in unusual environments: hostile variables, noexec mounts, closed pipes, and `--root`."""

import re
import subprocess

import pytest

from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, PKI, POD_MANIFEST, Payload

HOSTILE_ENV = {
    "CDPATH": "/:/etc",
    "BASH_ENV": "/etc/evil",
    "ENV": "/etc/evil",
    "IFS": "e/",
    "LC_ALL": "tr_TR.UTF-8",
    "PATH": "/nonexistent",
    "POSIXLY_CORRECT": "1",
    "SHELLOPTS": "noglob:noclobber",
    "BASHOPTS": "failglob",
    "TMPDIR": "/nonexistent",
    "TZ": "Pacific/Kiritimati",
    "OPENSSL_CONF": "/etc/evil",
    "http_proxy": "http://192.0.2.1:1",
    "BASH_FUNC_cp%%": "() { touch /etc/pwned; }",
    "ROOT": "/nonexistent",
    "JSON_OUTPUT": "yes",
    "VERB": "uninstall",
    "CONF": "x",
    "JOURNALED_ITEMS": "x",
    "IGNORED_CHECKS": "x",
    "JOURNAL_DIR": "/nonexistent",
    "FAILED_CHECK_COUNT": "1",
}


def test_install_ignores_hostile_environment_variables(host):
    host.write("/etc/evil", "touch /etc/pwned\n")
    directory = host.unpack(Payload(), "/run/bundlegen-unpack.1.a folder; $(touch pwned) 'n")
    script = 'umask 0; cd /; exec /bin/bash -p "$0/install.sh"'
    result = host.execute(
        "/usr/bin/env", "-i", *(f"{k}={v}" for k, v in HOSTILE_ENV.items()), "/bin/bash", "-pc", script, directory
    )
    assert result.returncode == 0, result.stderr
    assert not host.path("/etc/pwned").exists()
    assert host.path(f"{PKI}/etcd/server.key").stat().st_mode & 0o7777 == 0o600
    assert host.path(PKI).stat().st_mode & 0o7777 == 0o755


@pytest.mark.long("a regression would only make the install fail on such a host")
def test_install_succeeds_from_a_noexec_directory(host):
    host.execute("/bin/mount", "-o", "remount,noexec,nosuid,nodev", "/run")
    host.ensure_installed(Payload())


@pytest.mark.long("concerns only the output")
def test_verbs_succeed_when_stdout_is_closed_early(host):
    directory = host.unpack(Payload())
    script = 'set -o pipefail; /bin/bash -p "$0/install.sh" | head -n 1'
    result = host.execute("/bin/bash", "-c", script, directory)
    assert result.returncode == 0, result.stderr
    assert "rror" not in result.stderr
    assert host.execute(HEALTH).returncode == 0
    host.write("/etc/kubernetes/kubeadmcfg.yaml", "other: lines\n")
    for arguments in (
        "plan",
        "health",
        "health --json",
        "preflight --ignore edits",
        "preflight --ignore edits --json",
        "identify",
        "--help",
        "health --help",
    ):
        script = f'(sleep 0.1; exec /bin/bash -p "$0/install.sh" {arguments}) | true; exit ${{PIPESTATUS[0]}}'
        result = host.execute("/bin/bash", "-c", script, directory)
        assert result.returncode == 0, (arguments, result.stderr)
        assert "rror" not in result.stderr, arguments


def test_private_keys_are_never_readable_by_other_users(host):
    """Every key file is created under umask 077, and is only ever given mode 0600.

    The test uses --root, which installs files in the same way but leaves no process for strace to wait for.
    """
    host.path("/media/tree/etc").mkdir(parents=True)
    directory = host.unpack(Payload())
    trace = host.folder / "trace"
    calls = "openat,open,creat,umask,chmod,fchmod,fchmodat,rename,renameat,renameat2,link,linkat"
    subprocess.run(
        ["strace", "-f", "-qq", "-s", "256", "-o", trace, "-e", f"trace={calls}",
         *host.command(["/bin/bash", "-p", f"{directory}/install.sh", "--root", "/media/tree"])],
        check=True, capture_output=True, stdin=subprocess.DEVNULL, timeout=120,
    )  # fmt: skip
    lines = trace.read_text(errors="replace").splitlines()
    creations = [line for line in lines if "O_CREAT" in line and ".key" in line]
    modes = [line for line in lines if "chmod" in line and ".key" in line]
    print(f"{len(creations)} keys created, {len(modes)} modes set")
    assert len(creations) == len(modes) == 5
    assert all("/." in line and ".bundlegen" in line for line in creations)
    assert [line for line in modes if not re.search(r", 0600[,)]", line)] == []
    # The script sets its umask before it creates a key, and no process that creates one chooses another.
    umask_call = next(line for line in lines if "umask(077)" in line)
    assert lines.index(umask_call) < lines.index(creations[0])
    pids = {line.split()[0] for line in (umask_call, *creations)}
    assert [line for line in lines if "umask(" in line and line.split()[0] in pids] == [umask_call]


def test_root_option_changes_only_the_given_directory_tree(tmp_path, host):
    host.path("/media/tree/etc").mkdir(parents=True)
    host.write("/media/tree/etc/machine-id", "f" * 32 + "\n")
    before, settings, calls = host.tree(times=True), host.kubelet_state(), host.read_stub("calls")
    payload = Payload(conf={"MACHINE_ID": "f" * 32, "ADDRESS": "10.0.0.99", "MEMBERS": "infra0=10.0.0.99"})
    directory = host.unpack(payload)
    result = host.run(directory, "install", "--root", "/media/tree")
    assert result.returncode == 0, result.stderr
    assert host.path(f"/media/tree{POD_MANIFEST}").is_file()
    assert host.path(f"/media/tree{CLUSTER_STATE_DIR}/bundle/install.sh").is_file()
    assert host.run(directory, "install", "--root", "/media/tree").returncode == 0
    assert "Nothing would change" in host.run(directory, "plan", "--root", "/media/tree").stdout
    assert host.run(directory, "uninstall", "--root", "/media/tree/").returncode == 0
    remaining_files = {
        str(path.relative_to(host.path("/media/tree")))
        for path in host.path("/media/tree").rglob("*")
        if path.is_file()
    }
    assert {path for path in remaining_files if not path.startswith("var/lib/bundlegen/test/receipts/")} == {
        "etc/machine-id"
    }
    assert (host.tree(times=True), host.kubelet_state(), host.read_stub("calls")) == (before, settings, calls)
    host.write("/media/tree/etc/machine-id", "e" * 32 + "\n")
    assert host.run(directory, "install", "--root", "/media/tree").returncode == 10
