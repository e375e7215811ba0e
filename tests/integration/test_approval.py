"""What an approver learns about the code that runs as root, and the approval steps of the manual."""

import json
import re
import shlex
import shutil
import subprocess

import pytest

from bundlegen import __version__
from tests.older import PREVIOUS_RELEASE, OldRelease
from tests.support import records
from tests.support.builds import BUNDLEGEN_ARGV, make_environment, make_spec_data, read_tree, write_spec
from tests.support.builds import run_cli_in_process as run
from tests.support.frozen import thaw_site
from tests.support.manual import read_code_blocks

CONTROL_PLANE = {"endpoint": "k8s.example.net", "hosts": [{"name": "cp0", "address": "10.0.1.1"}]}


def succeed(directory, *args):
    result = run(directory, *args)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def read_rows(site, change):
    lines = (site / "out/prod" / change / "change.txt").read_text().splitlines()
    return dict(line.partition(": ")[::2] for line in lines)


def import_receipt(site, change):
    record = json.loads((site / "out/prod" / change / "change.json").read_text())
    times = dict.fromkeys(("startedAt", "endedAt"), f"209{record['number']}-01-01T00:00:00Z")
    (site / "receipt.json").write_bytes(records.make_receipt_json(record, **times))
    succeed(site, "reconcile", f"out/prod/{change}", "receipt.json", "--pki", "pki")


@pytest.fixture(scope="module")
def released_site(tmp_path_factory):
    root = tmp_path_factory.mktemp("released")
    (directory := root / "site").mkdir()
    write_spec(directory, make_spec_data(1))
    OldRelease(root / "old").run(["build", "cluster.yaml"], directory)
    return directory


@pytest.fixture
def site(released_site, tmp_path):
    return shutil.copytree(released_site, tmp_path / "site")


def test_summary_names_a_new_installer_until_the_host_is_known_to_have_it(site):
    import_receipt(site, "create")
    succeed(site, "renew")
    rows = read_rows(site, "2-renew")
    assert f"from bundlegen {PREVIOUS_RELEASE} to {__version__}" in rows["New installer"]
    assert "scripts that run as root" in rows["Risk"]
    succeed(site, "verify", "out/prod/2-renew")

    # The host may skip a renewal.
    succeed(site, "renew", "--new")
    assert f"{PREVIOUS_RELEASE} to {__version__}" in read_rows(site, "3-renew")["New installer"]
    before = read_tree(site / "out/prod/3-renew")
    import_receipt(site, "3-renew")
    shutil.rmtree(site / "out/prod/3-renew")
    succeed(site, "build", "--change", "3-renew")
    assert read_tree(site / "out/prod/3-renew") == before

    succeed(site, "renew")
    rows = read_rows(site, "4-renew")
    assert ("New installer" in rows, rows["Risk"]) == (False, "Low: nothing restarts.")


@pytest.mark.parametrize(("members", "affected"), [(1, "the cluster"), (3, "that member")])
def test_summary_states_that_new_settings_of_kubelet_can_stop_etcd(tmp_path, members, affected):
    for settings in ({}, {"kubelet": {"extraConfig": {"maxPods": 50}}}):
        write_spec(tmp_path, make_spec_data(members, **settings))
        succeed(tmp_path, "build")
    rows = read_rows(tmp_path, "2-configure")
    assert rows["Risk"].startswith("Medium: kubelet restarts")
    assert f"{affected} is unavailable" in rows["Risk"]
    assert "one host at a time" in rows["Downtime"]
    assert "No member stops" not in (tmp_path / "out/prod/2-configure/CHANGE.md").read_text()


def test_regenerated_change_does_not_hide_the_new_installer(site):
    shutil.rmtree(site / "out")
    succeed(site, "build")
    succeed(site, "renew")
    assert f"{PREVIOUS_RELEASE} to {__version__}" in read_rows(site, "2-renew")["New installer"]


def test_first_change_names_the_installer_of_the_change_that_it_is_compared_with(site, tmp_path):
    write_spec(tmp_path, make_spec_data(1))
    succeed(tmp_path, "build", "--previous", str(site / "out/prod/create"))
    assert f"{PREVIOUS_RELEASE} to {__version__}" in read_rows(tmp_path, "create")["New installer"]


def test_diff_lists_the_functions_of_a_new_release_for_changes_bundles_and_scripts(site):
    succeed(site, "renew")
    for change in ("create", "2-renew"):
        succeed(site, "extract", f"out/prod/{change}/infra0.run", change)
    for pattern in ("out/prod/{}", "out/prod/{}/infra0.run", "{}/install.sh"):
        paths = [pattern.format(change) for change in ("create", "2-renew")]
        brief, complete, as_json = (run(site, "diff", *paths, *options) for options in ([], ["--lines"], ["--json"]))
        assert (brief.returncode, complete.returncode) == (1, 1), brief.stderr
        [installer] = json.loads(as_json.stdout)["installers"]
        assert (installer["oldVersion"], installer["newVersion"]) == (PREVIOUS_RELEASE, __version__)
        can_change_host = [change["canChangeHost"] for change in installer["changes"]]
        assert can_change_host == sorted(can_change_host, reverse=True) != []
        assert [change for change in installer["changes"] if change["name"] not in complete.stdout] == []
        assert ("\n@@" in brief.stdout, "\n@@" in complete.stdout) == (False, True)
    [block] = read_code_blocks("change-record.md", "Review a new release")
    for line in block.text.replace("prod-etcd", "prod").splitlines():
        assert f"from bundlegen {PREVIOUS_RELEASE} to" in run(site, *shlex.split(line, comments=True)[1:]).stdout
    assert run(site, "diff", "create/install.sh", "create/install.sh").returncode == 0


def test_diff_names_an_installer_that_only_one_side_has(site, tmp_path_factory):
    other = tmp_path_factory.mktemp("other")
    write_spec(other, make_spec_data(1) | {"controlPlane": CONTROL_PLANE})
    succeed(other, "build")
    text = run(site, "diff", "out/prod/create", f"{other}/out/prod/create").stdout
    assert "Installer of the control planes: not compared, because only the new side has one" in text
    for host in ("infra0", "cp0"):
        succeed(other, "extract", f"out/prod/create/{host}.run", host)
    assert run(other, "diff", "infra0/install.sh", "cp0/install.sh").returncode == 2


def test_renewal_is_approved_from_its_record_and_a_short_extract_of_its_bundle(site):
    succeed(site, "renew")
    rows = read_rows(site, "2-renew")
    assert rows["Able to"] == "Members: place certificates."
    exceptional = rows["If a host fails"]
    assert re.search(r"stop etcd, .* Never: restore data, delete data\.", exceptional)

    bundle = "out/prod/2-renew/infra0.run"
    extract = succeed(site, "inspect", bundle, "--effects")
    functions = set(re.findall(r"^(\w+)\(\) \{$", extract, re.MULTILINE))
    assert {"write_files", "is_allowed_destination", "restore_original_file"} <= functions
    assert not functions & {"terminate_etcd_process", "control_unit", "move_data", "etcd_write_json"}
    assert len(extract.splitlines()) < 1300
    succeed(site, "extract", bundle, "unpacked")
    code = extract.partition("\n\n")[2].splitlines()
    assert set(code) <= set((site / "unpacked/install.sh").read_text().splitlines())
    assert "\nterminate_etcd_process() {" in succeed(site, "inspect", bundle, "--effects", "--task", "revive")
    for verb in ("install", "uninstall"):
        assert "\nterminate_etcd_process() {" in succeed(site, "inspect", bundle, "--effects", "--task", verb)

    refusals = {
        (bundle, "--effects", "--task", "nothing"): "has no task or verb nothing",
        (bundle, "--effects", "--json"): "cannot be combined",
        (bundle, "--task", "renew"): "requires --effects",
        (f"{thaw_site('0.8.0', 'plain', site)}/out/prod/create/infra0.run", "--effects"): "has no table",
    }
    for arguments, message in refusals.items():
        result = run(site, "inspect", *arguments)
        assert (result.returncode, message in result.stderr) == (2, True), result.stderr


def test_installers_of_one_release_do_not_differ_by_their_image_script(tmp_path):
    write_spec(tmp_path, make_spec_data(1))
    succeed(tmp_path, "build")
    succeed(tmp_path, "renew")
    assert "Installer" not in run(tmp_path, "diff", "out/prod/create", "out/prod/2-renew").stdout


def test_approval_steps_work_on_the_attachment_and_check_the_signer(tmp_path):
    for name in ("key", "other"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / name], check=True)
    write_spec(tmp_path, make_spec_data(1))
    output = succeed(tmp_path, "build", "--ticket", "CHG1", "--sign-key", "key")
    (attachments := tmp_path / "approver/out").mkdir(parents=True)
    shutil.copy(tmp_path / re.search(r"^Attach (.*)$", output, re.MULTILINE)[1], attachments / "prod-etcd-create.zip")
    steps = [block.text for block in read_code_blocks("protect-bundles.md", "Approve a signed change")]
    assert any("bundlegen verify" in step for step in steps)

    def list_failures(key):
        (tmp_path / "allowed_signers").write_text(f"etcd-operators {(tmp_path / f'{key}.pub').read_text()}")
        define = f'bundlegen() {{ {shlex.join(BUNDLEGEN_ARGV)} "$@"; }}\n'
        env = make_environment(HOME=str(tmp_path))
        arguments = {"cwd": tmp_path / "approver", "env": env, "check": False}
        return [step for step in steps if subprocess.run(["bash", "-ec", define + step], **arguments).returncode]

    assert list_failures("key") == []
    assert len(list_failures("other")) == 2
