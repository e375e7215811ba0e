"""The comparison of two installers, function by function."""

import re

import pytest

from bundlegen.bundle import install_script
from bundlegen.bundle.script_layout import LAYERS
from bundlegen.diff import installer_report
from bundlegen.diff.installer import InstallerPair, compare_installers
from bundlegen.diff.shell_script import split_script

OLD = """#!/bin/bash -p
set -e

# checks/disk.sh: Disks.

# Checks a disk.
check_disk() {
  df
}

relocated() {
  true
}

dropped() {
  true
}

# effects/files.sh: Files.

readonly -a ALLOWED=(
  /etc/a
)

place_file() {
  cat << EOF
# Enabled
}
EOF
  cp a b
}

main "$@"
"""


def make_pair(new, old=OLD):
    return InstallerPair("members", "0.1.0", "0.2.0", {"install.sh": old.encode()}, {"install.sh": new.encode()})


def list_changes(new, old=OLD):
    return [(change.layer, change.name, change.status) for change in compare_installers(make_pair(new, old))]


def test_layers_that_can_change_a_host_come_first():
    new = OLD.replace("  df", "  df -h").replace("/etc/a", "/etc/b").replace("dropped", "added")
    new = new.replace("relocated() {\n  true\n}\n", "") + "# shared/steps/a.sh: Steps.\n\nrelocated() {\n  true\n}\n"
    assert list_changes(new) == [
        ("effects", "ALLOWED", "changed"),
        ("steps", "relocated", "moved"),
        ("steps", "shared/steps/a.sh", "comments"),
        ("checks", "added", "added"),
        ("checks", "check_disk", "changed"),
        ("checks", "dropped", "removed"),
    ]
    text = installer_report.format_installer_diff(make_pair(new), with_lines=True)
    assert "\n-  df\n+  df -h\n" in text
    assert text.index("ALLOWED") < text.index("check_disk")


def test_renamed_file_changes_no_function_and_comments_are_set_apart():
    new = OLD.replace("checks/disk.sh", "shared/checks/storage.sh").replace("Checks a disk", "Checks the disk")
    assert {status for _, _, status in list_changes(new)} == {"comments"}
    assert "check_disk" not in installer_report.format_installer_diff(make_pair(new), with_lines=False)
    assert "+# Checks the disk." in installer_report.format_installer_diff(make_pair(new), with_lines=True)


@pytest.mark.parametrize("number", range(OLD.count("\n") + 1))
def test_command_that_is_inserted_anywhere_is_shown(number):
    lines = OLD.splitlines(keepends=True)
    new = "".join((*lines[:number], "rm -r /x\n", *lines[number:]))
    assert {status for _, _, status in list_changes(new)} - {"comments"}
    assert "\n+rm -r /x" in installer_report.format_installer_diff(make_pair(new), with_lines=True)


def test_line_in_a_here_document_is_not_a_comment():
    assert list_changes(OLD.replace("# Enabled", "# Disabled")) == [("effects", "place_file", "changed")]


def test_second_definition_of_a_function_is_a_change():
    assert ("effects", "check_disk", "changed") in list_changes(OLD + "check_disk() {\n  true\n}\n")


def test_script_that_the_new_bundle_lacks_is_named_and_not_called_removed():
    plain = {"install.sh": OLD.encode()}
    with_image = {**plain, "image.sh": b"first_boot() {\n  true\n}\n"}
    pair = InstallerPair("members", "0.1.0", "0.2.0", with_image, plain)
    assert compare_installers(pair) == []
    assert "only the old bundle has them: image.sh" in installer_report.format_installer_diff(pair, with_lines=False)


def test_script_that_the_old_bundle_lacks_is_named_and_printed_but_not_called_added():
    plain = {"install.sh": OLD.encode()}
    pair = InstallerPair("members", "0.1.0", "0.2.0", plain, {**plain, "image.sh": b"first_boot() {\n  true\n}\n"})
    assert compare_installers(pair) == []
    assert "only the new bundle has them: image.sh" in installer_report.format_installer_diff(pair, with_lines=False)
    assert "\n first_boot() {\n" in installer_report.format_installer_diff(pair, with_lines=True)


def test_function_that_may_be_in_an_absent_image_script_is_not_simply_called_removed():
    current = install_script.build_install_script().decode()
    assert list_changes(current, old=current + "do_bake() {\n  true\n}\n") == [("golden", "do_bake", "changed")]
    text = installer_report.format_installer_diff(make_pair(OLD.replace("dropped", "added")), with_lines=False)
    assert "listed as removed may only have moved into image.sh" in text


def test_changes_to_the_allowed_effects_come_first_and_in_words():
    old = install_script.build_install_script().decode()
    new = old.replace("['maintain']='", "['maintain']='stop-etcd ").replace("['health']='records ", "['health']='")
    new = new.replace("move_data() {\n  require_effect move-data", "move_data() {\n  require_effect files")
    pair = make_pair(new, old)
    assert installer_report.format_installer_diff(pair, with_lines=False).splitlines()[1:6] == [
        "  Allowed effects:",
        "    health can no longer write receipts, metrics and bundlegen's records (records)",
        "    maintain can now stop etcd (stop-etcd)",
        "    move_data() joins the group files",
        "    move_data() leaves the group move-data",
    ]
    output = installer_report.installer_diff_to_json(pair, with_lines=False)
    assert {"name": "maintain", "added": ["stop-etcd"], "removed": []} in output["allowedEffects"]
    assert [change["layer"] for change in output["changes"]] == ["allowed-effects", "effects"]


def test_new_order_is_reported():
    first, second = "relocated() {\n  true\n}\n\n", "dropped() {\n  true\n}\n\n"
    pair = make_pair(OLD.replace(first + second, second + first))
    assert "order" in installer_report.format_installer_diff(pair, with_lines=False)


@pytest.mark.parametrize("build", [install_script.build_install_script, install_script.build_control_plane_script])
def test_every_function_of_the_installer_is_found_in_a_known_layer(build):
    script = build().decode()
    functions = {part.name: part.layer for part in split_script(script, "main") if part.kind == "function"}
    assert functions.keys() == set(re.findall(r"^(\w+)\(\) ", script, re.MULTILINE))
    assert {"effects", "checks", "main"} <= set(functions.values()) <= {"main", *LAYERS}
    assert (functions["main"], functions["die"], functions["control_unit"]) == ("main", "core", "effects")
