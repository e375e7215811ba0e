"""What the commands show on a terminal: prose that fits, whole commands, separate steps, the result, and progress."""

import re
import time
from unittest.mock import patch

import pytest

from bundlegen.commands import status
from bundlegen.system import activity
from tests.support import company_pki, etcd_database
from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.recovery import workstation
from tests.support.site_choices import FULL_SITE, PLAIN_SITE, SiteChoices
from tests.support.sites import SPEC_FILE, Site
from tests.support.terminal import run_on_terminal


def walk_through_site(site, columns):
    """Yield the name and the screen of every command that prints steps, in the order of a cluster's life."""

    def show(command, *words):
        write_spec(site.directory, site.spec, SPEC_FILE)
        return command, run_on_terminal(site.directory, *site.complete(command, *words), columns=columns)

    for words in (("--file", "a.yaml"), ("--file", "b.yaml", "--production")):
        yield "init", run_on_terminal(site.directory, "init", "db1=10.0.0.1", *words, columns=columns)
    options = site.prepare_new_ca()
    yield show("enroll")
    site.enroll()
    yield show("plan")
    yield show("build", *options, "--ticket", "CHG-1")
    yield show("packer")
    site.write_receipts("create")
    yield show("reconcile", "receipts")
    yield show("report")
    workstation.write_reports(
        site,
        workstation.describe_member(site, "infra0", has_leader=False),
        *map(workstation.describe_blank_machine, ("infra1", "infra2"), ("10.0.0.7", "10.0.0.8")),
    )
    yield show("diagnose", "reports")
    yield show("renew")
    yield show("renew")
    yield show("status")
    yield show("withdraw")
    site.enroll("infra1")
    yield show("replace", "infra1")
    site.spec["hosts"].append({"name": "a-member-with-a-rather-long-name", "address": "10.0.0.9"})
    site.enroll("a-member-with-a-rather-long-name")
    yield show("plan")
    yield show("build")
    (site.directory / "night.db").write_bytes(etcd_database.make_snapshot("3.6.0"))
    yield show("restore", "--snapshot", "night.db")
    yield show("rotate-ca", *site.prepare_new_ca())
    site.spec["kubernetesVersion"] = "v1.20.0"
    yield show("build")


@pytest.mark.parametrize("columns", [80, 120])
@pytest.mark.parametrize("choices", [PLAIN_SITE, FULL_SITE], ids=["plain", "protected"])
def test_terminal_breaks_no_prose_and_steps_are_separate(tmp_path, choices, columns):
    commands_with_steps = set()
    for command, screen in walk_through_site(Site(tmp_path, choices), columns):
        print(*screen.lines, sep="\n", end="\n\n")
        assert screen.broken_prose == [], command
        for previous, line in zip(screen.lines, screen.lines[1:], strict=False):
            if re.match(r"\d+\. ", line):
                assert previous == "", command
                commands_with_steps.add(command)
    assert commands_with_steps >= {"init", "build", "packer", "report", "diagnose", "renew", "replace", "restore"}


def test_build_ends_with_its_result_and_the_next_action_and_has_the_commands_of_a_pipe(tmp_path):
    write_spec(tmp_path, make_spec_data())
    run_cli_in_process(tmp_path, "build")
    screen = run_on_terminal(tmp_path, "renew", columns=40)
    assert re.search(r"Change 2-renew is ready in out/prod/2-renew/.* Next is step 1 of \d, above: Copy", screen.text)
    assert screen.text.endswith("Copy the change to a USB drive.")
    piped = run_cli_in_process(tmp_path, "renew").stdout
    commands = [line for line in piped.splitlines() if line.startswith("  ") and not line.startswith("  renew")]
    assert len(commands) >= 5
    assert set(commands) <= set(screen.lines)
    assert "\x1b" not in piped
    assert "Next is" not in piped


@pytest.mark.parametrize(
    ("variables", "is_colored"), [({}, True), ({"NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False)]
)
def test_error_has_color_unless_it_is_turned_off_and_its_remedy_can_be_copied(tmp_path, variables, is_colored):
    write_spec(tmp_path, make_spec_data())
    screen = run_on_terminal(tmp_path, "withdraw", **variables)
    assert ("\x1b[" in screen.raw) == is_colored
    assert screen.lines[0].startswith("bundlegen: error: ")
    assert screen.lines[-1].endswith(" bundlegen withdraw cluster.yaml")


def test_long_wait_shows_that_the_command_is_working_and_leaves_nothing_behind(tmp_path):
    def wait(_arguments, console):
        time.sleep(0.3)
        console.print_result("done")
        with activity.pause_activity():
            console.print_result("prompt")
            time.sleep(0.3)
            console.print_result("answer")
        return 0

    with patch.object(status, "run", wait), patch.object(activity, "_DELAY", 0.05):
        screen = run_on_terminal(tmp_path, "status")
        quiet = run_on_terminal(tmp_path, "status", "--quiet")
    assert "working" in screen.raw.partition("done")[0]
    assert "working" not in screen.raw.partition("prompt")[2].partition("answer")[0]
    assert screen.lines == ["done", "prompt", "answer"]
    assert "working" not in quiet.raw


@pytest.mark.parametrize("columns", [30, 80])
def test_bar_fits_on_its_line_and_gives_way_to_messages(tmp_path, columns):
    def work(_arguments, console):
        console.show_progress("packing", 1, 4)
        console.print_result("first")
        console.show_progress("packing", 2, 4)
        return 0

    with patch.object(status, "run", work):
        screen = run_on_terminal(tmp_path, "status", columns=columns)
        assert "packing" not in run_on_terminal(tmp_path, "status", "--quiet").raw
    assert ("[#####" in screen.raw, "2/4" in screen.raw, screen.lines) == (True, columns == 80, ["first"])


def test_hosts_that_have_enrolled_need_no_preparation(tmp_path):
    site = Site(tmp_path, SiteChoices(keys="host"))
    assert "TCP port 2379" in site.type(*site.complete("enroll")).stdout
    site.enroll()
    steps = site.type(*site.complete("build")).stdout
    assert ("Prepare each" in steps, "\n1. Copy the change" in steps) == (False, True)


def test_clones_of_a_signed_image_are_offered_the_short_enrollment(tmp_path):
    site = Site(tmp_path, SiteChoices(keys="host", signatures="signed"))
    assert "bundlegen-apply /mnt/usb" not in site.type(*site.complete("enroll")).stdout
    assert site.type(*site.complete("packer", "--base")).returncode == 0
    assert "bundlegen-apply /mnt/usb" in site.type(*site.complete("enroll")).stdout


def test_missing_signature_is_reported_before_the_passphrase_prompt_and_nothing_is_to_be_attached(tmp_path):
    site = Site(tmp_path, SiteChoices(ca="encrypted", signatures="signed"))
    site.create()
    del site.options["--ca-passphrase-file"]

    def prompt(text):
        print(text)
        return company_pki.PASSPHRASE

    with patch("getpass.getpass", prompt), patch("sys.stdin") as keyboard:
        keyboard.isatty.return_value = True
        signed = run_on_terminal(tmp_path, *site.complete("renew"))
        del site.options["--sign-key"]
        unsigned = run_on_terminal(tmp_path, *site.complete("renew", "--new", "--ticket", "CHG-1"))
    assert "Passphrase for" in signed.text
    assert "--sign-key" not in signed.text.partition("Passphrase for")[0]
    assert "--sign-key" in unsigned.text.partition("Passphrase for")[0]
    assert ("Attach" in unsigned.text, "is ready" in unsigned.text) == (False, False)


def test_compression_shows_progress_after_a_passphrase_prompt(tmp_path):
    site = Site(tmp_path, SiteChoices(software="binaries"))
    write_spec(tmp_path, site.spec, SPEC_FILE)
    with patch("getpass.getpass", return_value="a long enough passphrase"), patch("sys.stdin") as keyboard:
        keyboard.isatty.return_value = True
        screen = run_on_terminal(tmp_path, *site.complete("build", "--encrypt-ca-key"))
    assert screen.status == 0, screen.text
    assert "compressing binaries" in screen.raw
