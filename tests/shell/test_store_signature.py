"""The printed commands of a site that has chosen no protection, with a drive that someone has altered."""

import hashlib
import re
import shutil

import pytest

from bundlegen import layout
from tests.support.builds import make_spec_data, write_spec
from tests.support.cli import run_bundlegen

MARKER = "/var/lib/it-ran"
SANDBOX_FIELDS = {"kubelet": {"binary": "/usr/local/sbin/kubelet"}, "manifest": "rendered"}
REFUSED = 11


class Drive:
    """A workstation whose printed steps are followed on the sandbox's host."""

    def __init__(self, host, workstation, name="prod"):
        self.host, self.workstation = host, workstation
        workstation.mkdir()
        spec = make_spec_data(1, **SANDBOX_FIELDS) | {"name": name}
        write_spec(workstation, spec | {"pki": spec.get("pki", {}) | {"seal": False}})

    def load(self, *arguments):
        """Run a command, copy its output to the drive as it says, and return the copy and the host's first command."""
        output = run_bundlegen(self.workstation, *arguments).stdout
        source, destination = re.search(r"^  cp -rT (\S+) (\S+)$", output, re.MULTILINE).groups()
        directory = shutil.copytree(self.workstation / source, self.host.path(destination), dirs_exist_ok=True)
        return directory, re.findall(rf"^  (sudo .*{destination}.*)$", output, re.MULTILINE)

    def type(self, command):
        env = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/run"}
        return self.host.execute("/bin/bash", "-c", f'sudo() {{ "$@"; }}; {command}', env=env)

    def install(self, directory, command):
        result = self.type(command)
        assert result.returncode == 0, result.stdout + result.stderr
        run_bundlegen(self.workstation, "reconcile", "cluster.yaml", str(directory))


@pytest.fixture
def drive(host, tmp_path):
    host.path("/var/run").symlink_to("/run")
    return Drive(host, tmp_path / "site")


def alter_each_file(directory):
    """Alter one file at a time, without and with a corrected checksum, and yield its name meanwhile."""
    checksums = directory / layout.CHECKSUMS_FILE
    listing = checksums.read_bytes()
    for path in sorted(filter(lambda path: path.is_file(), directory.iterdir())):
        original = path.read_bytes()
        first, _, rest = original.partition(b"\n")
        altered = (
            first + f"\ntouch {MARKER}; exit\n".encode() + rest if path.suffix == ".run" else b"#" + original[1:-1]
        )
        path.write_bytes(altered)
        yield path.name, False
        old, new = (hashlib.sha256(content).hexdigest().encode() for content in (original, altered))
        if old in listing:
            checksums.write_bytes(listing.replace(old, new))
            yield path.name, True
        path.write_bytes(original)
        checksums.write_bytes(listing)


def assert_no_altered_byte_runs(drive, directory, command):
    """Assert that the command refuses whenever what it relies on is altered. Its verb only prints the help."""
    is_signed = layout.APPLY_COMMAND in command
    command = f"{command.removesuffix(' --write-back')} --help"
    assert drive.type(command).returncode == 0
    for name, is_corrected in alter_each_file(directory):
        result = drive.type(command)
        is_checked = name.endswith(".run") or (is_signed and (is_corrected or name in layout.CHECKSUM_FILES))
        assert (result.returncode != 0, drive.host.path(MARKER).exists()) == (is_checked, False), (name, is_corrected)


def test_printed_command_runs_no_altered_byte_of_a_first_bundle_a_later_one_or_a_report(drive):
    first, [install] = drive.load("build")
    assert_no_altered_byte_runs(drive, first, install)
    drive.install(first, install)

    second, [renew] = drive.load("renew")
    assert renew == f"sudo {layout.APPLY_COMMAND} /mnt/usb/prod-2-renew"
    assert_no_altered_byte_runs(drive, second, renew)
    drive.install(second, renew)

    report, commands = drive.load("report")
    assert [layout.APPLY_COMMAND in command for command in commands] == [True, False]
    for command in commands:
        assert_no_altered_byte_runs(drive, report, command)

    older = drive.type(f"sudo {layout.APPLY_COMMAND} /mnt/usb/prod-create")
    assert (older.returncode, "older than 2-renew" in older.stderr) == (REFUSED, True)


@pytest.mark.parametrize("name", ["prod", "other"])
def test_change_of_another_store_is_refused_with_a_way_around_the_signature(drive, tmp_path, name):
    first, [install] = drive.load("build")
    drive.install(first, install)
    stranger = Drive(drive.host, tmp_path / "stranger", name)
    run_bundlegen(stranger.workstation, "build")
    stranger.load("renew")
    result = drive.type(f"sudo {layout.APPLY_COMMAND} /mnt/usb/{name}-2-renew")
    assert (result.returncode, "is not signed by the store" in result.stderr) == (REFUSED, True)
    assert "sudo sh FILE" in result.stderr


def test_rollback_of_a_first_bundle_takes_the_verifier_along(drive):
    first, [install] = drive.load("build")
    drive.install(first, install)
    state_dir = drive.host.path(layout.state_dir("prod"))
    (state_dir / "bundle/bundle.conf").chmod(0o660)
    # The mode of the key is a reason to refuse only if the directory lets other users reach it.
    for mode, status in ((0o755, REFUSED), (0o700, 0)):
        state_dir.chmod(mode)
        result = drive.type(f"sudo {layout.APPLY_COMMAND} /mnt/usb/prod-create rollback --yes")
        assert (result.returncode, "Signed by" in result.stderr) == (status, status == 0)
    assert not drive.host.path(layout.APPLY_COMMAND).exists()
