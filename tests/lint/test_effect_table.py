"""Lint that the table of allowed effects matches the call graph.

A row that lacked an effect which its code needs would make a run fail, and a row with a spare one would mislead the
approver. So each row must list exactly the groups that its code reaches, apart from the calls in CONDITIONAL_CALLS.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from typing import NamedTuple

import pytest

from bundlegen import layout
from bundlegen.bundle import install_script
from bundlegen.bundle.effect_groups import EFFECT_GROUPS
from bundlegen.bundle.effect_table import CONTROL_PLANE_ROWS, MEMBER_ROWS, EffectRow
from bundlegen.diff.installer import split_installer
from bundlegen.diff.verb_rows import list_reachable_rows, list_verbs
from tests.lint.effect_graph import TASK_ROWS, VERB_ROWS, CallGraph, Reach
from tests.lint.syntax import parse_calls
from tests.lint.test_effects import may_change_state
from tests.support.prerequisites import require_command
from tests.support.shell.functions import run_with_functions

UNGROUPED_HELPERS = ("flush_paths", "restore_selinux_labels")
"""The functions that only complete a change that another function has made."""


class Condition(NamedTuple):
    """Why a call is made only under some rows. Either ``only`` or ``never`` lists rows."""

    reason: str
    only: str = ""
    never: str = ""

    def excludes(self, row: str) -> bool:
        return row not in self.only.split() if self.only else row in self.never.split()


CONDITIONAL_CALLS: Mapping[tuple[str, str], Condition] = {
    ("do_install", "stage_restored_data"): Condition("it returns unless the task is restore", only="restore"),
    ("do_install", "keep_open_database"): Condition(
        "the call is skipped for the task property no-restart", never="renew remove-lost adopt"
    ),
    ("do_install", "delete_leftover_claims"): Condition(
        "the call is skipped for the task property no-restart", never="renew remove-lost adopt"
    ),
    ("do_install", "compare_started_member"): Condition(
        "it acts only for is_founding_member, which needs one of these tasks", only="create restore"
    ),
    ("wait_for_task_health", "promote_to_voter"): Condition(
        "the call needs IS_RETURNING_MEMBER, for which decide_task selects create", only="create"
    ),
    ("has_reached_health_level", "handle_alarms_after_restore"): Condition(
        "the call needs the verb install and the task restore", only="repair restore"
    ),
    ("remove_unreachable_members", "remove_other_leaving_members"): Condition(
        "the call needs REMOVES in bundle.conf, for which select_task_effects selects remove-lost", only="remove-lost"
    ),
    ("install_pod_manifest", "bootstrap_wal"): Condition(
        "it returns if there is a WAL, which the mandatory check member-data and the choice of move require",
        never="configure upgrade trust trust_now move",
    ),
    ("start_kubelet", "stop_kubelet_and_etcd"): Condition("the task property no-restart fails first", never="adopt"),
    ("start_kubelet", "wait_for_old_pod_exit"): Condition("an adoption keeps the Pod manifest as it is", never="adopt"),
    ("do_install", "require_turn_for_install"): Condition(
        "it acts only if the task's steps have the gate", never="renew remove-lost replace"
    ),
    ("can_stop_member", "try_next_start"): Condition(
        "the kinds image_repair and maintenance have no trial", never="repair replace maintain scheduled-maintain"
    ),
    ("try_next_start", "try_kubelet_restart"): Condition("the kind removal is not asked about kubelet", never="leave"),
    ("require_safe_restart", "foresee_next_pod"): Condition("an adoption has the kind kubelet", never="adopt"),
    ("write_files", "require_effect_of_file"): Condition(
        "is_installed_by_task leaves out the same files that it asks about", never="renew remove-lost"
    ),
    ("remove_files", "require_effect_of_file"): Condition(
        "is_installed_by_task leaves out the same files that it asks about", never="renew remove-lost"
    ),
    ("update_member_record", "back_up_files"): Condition("the call needs an open transaction", never="health repair"),
    ("journal_image_import", "journal_append"): Condition("the call needs an open transaction", never="repair"),
    ("begin_transaction", "record_running_etcd"): Condition("the call needs a running system", never="bake"),
    ("run_preflight", "gather_payload"): Condition(
        "the call needs the check binaries, which CHECKS does not list for these tasks", never="renew remove-lost leave"
    ),
}
"""The calls that the code under some rows cannot make. Read the path before you add one."""

UNATTENDED_ROWS = ("checks", "preflight", "plan", "health", "report", "scheduled-maintain", "scheduled-snapshot")
HARMLESS_GROUPS = "lock leftovers unpack records journal drive report keys verifier"
HARMLESS_ETCD_GROUPS = "leadership alarms defragment snapshots backups etcdctl"


class Installer(NamedTuple):
    """An installer's table, and what the code under each row reaches."""

    rows: Mapping[str, EffectRow]
    parts: Mapping[str, str]
    graph: CallGraph
    reaches: Mapping[str, Reach]


def list_first_calls(graph: CallGraph, script: bytes) -> dict[str, list[tuple[str, str]]]:
    """Return the calls with which the code under each row begins."""
    rows = {row for calls in graph.calls.values() for row in calls} - {"", TASK_ROWS, VERB_ROWS}
    first_calls = {row: graph.list_calls_under(row) for row in rows}
    # main calls functions by name only for variants of `rollback` and `uninstall`.
    first_calls["rollback"] += graph.list_calls_under(VERB_ROWS)
    first_calls["checks"] += [("run_checks", name) for name in graph.files if name.startswith("check_")]
    for verb in run_with_functions(script, 'printf "%s\\n" "${!VERB_REQUIREMENTS[@]}"'):
        if " " not in verb:
            row = "rollback" if verb == "uninstall" else verb
            first_calls.setdefault(row, []).append(("main", f"do_{verb.replace('-', '_')}"))
    if "run_task_steps" in graph.files:
        first_calls["hygiene"] += [("do_hygiene", name) for name in graph.files if name.startswith("hygiene_")]
        lines = run_with_functions(script, 'for task in "${!TASK_STEPS[@]}"; do echo $task ${TASK_STEPS[$task]}; done')
        steps = {task: names for task, *names in map(str.split, lines)}
        steps |= {"revive": steps["configure"] + steps["upgrade"], "remove-lost": steps["renew"]}
        for row, names in steps.items():
            first_calls[row] = graph.list_calls_under(TASK_ROWS) + [("run_task_steps", name) for name in names]
    return first_calls


@cache
def load_installer(role: str) -> Installer:
    if role == "member":
        rows = MEMBER_ROWS
        parts, script = install_script.load_script_parts(), install_script.build_install_script()
    else:
        rows = CONTROL_PLANE_ROWS
        parts, script = install_script.load_control_plane_parts(), install_script.build_control_plane_script()
    graph = CallGraph(parts)
    reaches = {
        row: graph.follow(calls, {call for call, condition in CONDITIONAL_CALLS.items() if condition.excludes(row)})
        for row, calls in list_first_calls(graph, script).items()
    }
    return Installer(rows, parts, graph, reaches)


@pytest.fixture(params=["member", "control-plane"])
def installer(request: pytest.FixtureRequest) -> Installer:
    return load_installer(request.param)


def test_every_verb_and_task_has_a_row(installer: Installer) -> None:
    assert installer.reaches.keys() == installer.rows.keys(), "bundlegen/bundle/effect_table.py needs these rows"


def test_every_effect_that_a_row_reaches_is_allowed(installer: Installer) -> None:
    refused = [
        f"{row} lacks {' or '.join(groups)}: {' > '.join(chain)}"
        for row, reach in installer.reaches.items()
        for groups, chain in reach.gates.items()
        if set(groups).isdisjoint(installer.rows[row].groups.split())
    ]
    assert not refused, (
        "The installer would refuse these effects. Add the group to the row in bundlegen/bundle/effect_table.py or, if "
        "the path cannot be taken, add its call to CONDITIONAL_CALLS:\n" + "\n".join(refused)
    )


def test_no_row_allows_an_effect_that_it_cannot_reach(installer: Installer) -> None:
    unused = [
        f"{row}: {group}"
        for row, reach in installer.reaches.items()
        for group in installer.rows[row].groups.split()
        if (group,) not in reach.gates
    ]
    assert not unused, f"Remove these groups from their rows in bundlegen/bundle/effect_table.py: {unused}"


@pytest.mark.parametrize("role", ["member", "control-plane"])
def test_extract_of_a_verb_has_every_row_that_the_verb_can_reach(role: str) -> None:
    installer = load_installer(role)
    script = install_script.build_install_script if role == "member" else install_script.build_control_plane_script
    image_script = install_script.build_image_script() if role == "member" else b""
    parts = split_installer({layout.INSTALLER: script(), layout.IMAGE_SCRIPT: image_script})
    shown = {verb: set(list_reachable_rows(parts, verb)) for verb in list_verbs(parts)}
    assert set().union(*shown.values()) == installer.rows.keys()
    for verb, rows in shown.items():
        # The row resume is entered by several calls, and not all of them can roll back.
        switches = {switch for row in rows - {"resume"} for switch in installer.reaches[row].switches}
        selected = {row for function, row in switches if function not in ("on_exit", "main")}
        assert selected - {TASK_ROWS} <= rows, verb
    assert shown["health"] <= {"health", "before-reboot", "checks", "start"}


def test_every_conditional_call_exists() -> None:
    skipped = {call for reach in load_installer("member").reaches.values() for call in reach.skipped_calls}
    assert skipped == CONDITIONAL_CALLS.keys()


def test_every_function_that_changes_something_has_a_group(installer: Installer) -> None:
    require_command("shfmt")
    changing = {
        call.function
        for part, text in installer.parts.items()
        if part.startswith("effects/")
        for call in parse_calls(text, part)
        if may_change_state(call) or call.words[0] in UNGROUPED_HELPERS
    }
    ungrouped = sorted(changing - installer.graph.gates.keys() - set(UNGROUPED_HELPERS))
    assert not ungrouped, f"Start these functions with require_effect: {ungrouped}"


def test_guards_are_the_first_line_of_a_function_in_effects_and_name_known_groups(installer: Installer) -> None:
    for function, groups in installer.graph.gates.items():
        part = installer.graph.files[function]
        assert part.startswith("effects/"), function
        assert set(groups) <= EFFECT_GROUPS.keys(), function
        # This function only holds a guard, which depends on the path.
        if function != "require_effect_of_file":
            assert f"\n{function}() {{\n  require_effect " in installer.parts[part], function


def test_helpers_of_several_groups_are_called_only_within_groups(installer: Installer) -> None:
    """They accept any target, so a row with one of their groups could otherwise do the work of another."""
    graph = installer.graph
    helpers = {*UNGROUPED_HELPERS, *(name for name, groups in graph.gates.items() if len(groups) > 1)}
    callers = {name for name, calls in graph.calls.items() for callees in calls.values() if helpers & set(callees)}
    assert not callers - graph.gates.keys(), "Start these functions with require_effect"


def test_only_known_tables_name_functions_that_have_effects(installer: Installer) -> None:
    """The graph follows TASK_STEPS, and would miss the calls through any other table."""
    graph, parts_with_tables = installer.graph, set()
    for part, text in installer.parts.items():
        top_level = re.sub(r"(?ms)^\w+\(\) \{$.*?^\}$|# [^\n]*", "", text)
        if graph.follow(("", name) for name in graph.list_named_functions(top_level)).gates:
            parts_with_tables.add(part)
    # The table in plan.sh only describes the steps.
    assert parts_with_tables <= {"operations/tasks.sh", "verbs/plan.sh"}


def test_unattended_and_reading_verbs_neither_stop_a_process_nor_change_the_data(installer: Installer) -> None:
    for row in installer.rows.keys() & UNATTENDED_ROWS:
        allowed = HARMLESS_GROUPS + (f" {HARMLESS_ETCD_GROUPS}" if row.startswith("scheduled-") else "")
        assert set(installer.rows[row].groups.split()) <= set(allowed.split()), row


def test_tasks_and_unattended_verbs_cannot_switch_to_a_wider_row(installer: Installer) -> None:
    tasks = {
        row for row, reach in installer.reaches.items() if ("begin_install_transaction", "rollback") in reach.switches
    }
    for row in (installer.rows.keys() & UNATTENDED_ROWS) | tasks:
        assert installer.reaches[row].switches <= {
            ("run_checks", "checks"),
            # No timer passes the option that selects this row.
            ("run_health_checks", "before-reboot"),
            ("on_exit", "rollback"),
            ("begin_install_transaction", "rollback"),
        }, row


@pytest.mark.parametrize(
    "line", ["stop_it", "if ! stop_it; then :; fi", 'echo "$(stop_it)"', "at_exit stop_it", "command=(stop_it now)"]
)
def test_graph_finds_a_call_in_any_form(line: str) -> None:
    script = f"do_it() {{\n  {line}\n}}\nstop_it() {{\n  require_effect stop-etcd\n}}\n"
    gates = CallGraph({"part": script}).follow([("main", "do_it")]).gates
    assert gates == {("stop-etcd",): ("main", "do_it", "stop_it")}
