"""The commands for a USB drive and sudo, which a change and a recovery share."""

import re
from pathlib import PurePosixPath

import pytest

from bundlegen import layout
from bundlegen.bundle import install_script
from bundlegen.commands.recovery_visits import list_visits
from bundlegen.record.bundle_commands import compute_verifier_checksum
from bundlegen.record.visit import WRITE_BACK_VERBS, format_visit
from bundlegen.system.prose import Remark
from tests.support.recovery.broken_sites import break_site, edit_report
from tests.support.recovery.faults import FAULTS
from tests.support.recovery.observations import describe_site
from tests.support.site_choices import FULL_SITE, PLAIN_SITE

DRIVE = "/mnt/usb/prod-create"
APPLY = layout.APPLY_COMMAND


@pytest.mark.parametrize(
    ("command", "line"),
    [
        ("sh a.run", f"sudo sh {DRIVE}/a.run -- --write-back"),
        ("sh a.run -- --snapshot b.db", f"sudo sh {DRIVE}/a.run -- --snapshot {DRIVE}/b.db --write-back"),
        ("sh a.run -- stop --output /root/b.db", f"sudo sh {DRIVE}/a.run -- stop --output /root/b.db --write-back"),
        (f"{APPLY} .", f"sudo {APPLY} {DRIVE}"),
        (f"{APPLY} . stop --snapshot b.db", f"sudo {APPLY} {DRIVE} stop --snapshot {DRIVE}/b.db"),
        ("sh /root/run-signed a.run", f"sudo sh -c 'cd {DRIVE} && sh /root/run-signed a.run -- --write-back'"),
    ],
)
def test_visit_finds_its_files_on_the_drive(command, line):
    assert format_visit(command, DRIVE, writes_back=True) == line


def test_verbs_that_are_printed_with_write_back_are_those_that_the_installers_accept():
    scripts = install_script.build_install_script() + install_script.build_control_plane_script()
    rows = re.findall(r"'--write-back\|WRITES_BACK=yes\|([^']*)'", scripts.decode())
    assert len(rows) == 2
    assert set(" ".join(rows).split()) == WRITE_BACK_VERBS


def list_lines(recovery):
    """Return each printed command with the name of its host, which is empty for the workstation."""
    return [
        (name, line)
        for visit in list_visits("prod", recovery.steps)
        for line in visit.lines
        if not isinstance(line, Remark)
        for name in re.sub(r" \(.*?\)|the workstation", "", visit.where).split(", ")
    ]


def require_files_on_drive(lines):
    """Require that whatever a command reads from the drive has been put there."""
    present = set()
    for host, line in lines:
        *read, last = [PurePosixPath(path) for path in re.findall(r"/mnt/usb/[\w./-]+", line)] or [None]
        if line.startswith(("cp -rT ", "(umask 077; mkdir ")) or f"> {last}" in line:
            present.add(last)
        elif last is not None:
            for path in (*read, last):
                is_loose = path.parent.name == "prod-recovery"
                assert path in present or (path.parent in present and not is_loose), (host, line)
        if line.startswith("cp ") and line.endswith("/"):
            present.add(last / PurePosixPath(line.split()[1]).name)


@pytest.mark.parametrize("choices", [PLAIN_SITE, FULL_SITE], ids=["plain", "full"])
def test_every_recovery_travels_on_the_drive_and_ends_with_the_receipts_and_the_backup(choices):
    with_bundles = 0
    for fault in FAULTS:
        lines = list_lines(break_site(f"{fault} db2", choices=choices).diagnose())
        require_files_on_drive(lines)
        assert all(line.startswith(("sudo ", "sha256sum ~/")) for host, line in lines if host), fault
        runs = [
            line for host, line in lines if host and re.search(rf"{host}\.run|-apply /mnt/usb/prod-(?!report)", line)
        ]
        if runs:
            with_bundles += 1
            (_, receipts), (_, backup) = lines[-2:]
            assert (".run" not in runs[-1] or "--write-back" in runs[-1], backup.startswith("bundlegen backup ")) == (
                True,
                True,
            ), fault
            assert re.search(r"/mnt/usb/[\w-]+", runs[-1])[0] in receipts.removeprefix("bundlegen reconcile "), fault
    assert with_bundles > 10


def test_machine_that_has_learned_the_signer_from_its_report_types_neither_a_key_nor_a_checksum():
    rehearsal = break_site("host_replaced_by_blank_machine db2", choices=FULL_SITE)
    trust = describe_site(rehearsal.model).cluster.trust
    starts = {}
    for name, verifier in {"known": compute_verifier_checksum(trust), "none": "", "other": "0" * 64}.items():
        edit_report(rehearsal, "db2", verifier=verifier)
        lines = (line for host, line in list_lines(rehearsal.diagnose()) if host == "db2")
        starts[name] = [line.split()[1] for line in lines if re.search(r"\.run|allowed_signers|-apply /", line)]
    assert starts == {"known": [layout.APPLY_COMMAND], "none": ["cat", layout.APPLY_COMMAND], "other": ["sh", "sh"]}


@pytest.mark.parametrize("fault", FAULTS)
def test_machine_with_bundlegen_apply_is_never_told_the_name_of_a_file(fault):
    rehearsal = break_site(f"{fault} db2", choices=FULL_SITE)
    installed = {report.host for report in rehearsal.reports if report.installed and not report.interrupted_change}
    runs = [(host, line) for host, line in list_lines(rehearsal.diagnose()) if re.search("-apply |install.sh", line)]
    first_runs = dict(reversed(runs))
    assert [host for host in installed & first_runs.keys() if re.search(r"\.run|install\.sh", first_runs[host])] == []


@pytest.mark.parametrize("choices", [PLAIN_SITE, FULL_SITE], ids=["sealed bundles", "host keys"])
def test_recovery_deletes_every_plain_snapshot_that_it_puts_on_the_drive(choices):
    steps = break_site("majority_lost", choices=choices).diagnose().steps
    lines = [line for visit in list_visits("prod", steps) for line in visit.lines]
    [deleted] = (line.split()[2:] for line in lines if line.startswith("rm -r "))
    copies = [match[2] + match[1] for line in lines if (match := re.fullmatch(r"cp \S*/(\S+\.db) (\S+/)", line))]
    assert (deleted, len(copies)) == (["/mnt/usb/prod-recovery", *copies], choices is FULL_SITE)
