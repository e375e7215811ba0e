"""The decisions which task a host runs and how etcd must restart, for every combination of their arguments."""

from fnmatch import fnmatch
from itertools import product

from bundlegen.bundle.install_script import build_install_script
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.functions import run_with_functions

TASKS = "create configure upgrade trust trust_now join replace restore adopt renew leave"


def assert_rules(function, arguments, rules):
    """Assert that a function prints the result of the first rule that matches. ``=`` stands for its first argument."""
    calls = [" ".join(words) for words in product(*map(str.split, arguments))]
    results = run_with_functions(build_install_script(), f"for words; do {function} ${{words}}; echo; done", *calls)
    for call, result in zip(calls, results, strict=True):
        expected = next(value for pattern, value in rules.items() if fnmatch(call, pattern))
        assert result == (call.split()[0] if expected == "=" else expected), call


def test_task_follows_from_the_bundle_and_the_member():
    rules = {
        "* returning *": "create",
        "trust * lost": "trust_now",
        "* installed *": "configure",
        "replace moved *": "move",
        **{f"{task} down same *": "configure" for task in ("renew", "join", "adopt")},
        **{f"{task} down other *": "upgrade" for task in ("renew", "join", "adopt", "configure")},
        "*": "=",
    }
    arguments = (TASKS, "returning installed moved down as-planned", "same other", "kept lost")
    assert_rules("decide_task", arguments, rules)


def test_restart_follows_from_the_pod_the_runtime_and_the_files():
    rules = {
        "none *": "no no no",
        "changed same *": "pod no no",
        "changed changed *": "pod no yes",
        "same same same": "no no no",
        "same same changed": "container yes no",
        "same changed same": "container no yes",
        "same changed changed": "container yes yes",
    }
    assert_rules("decide_restart", ("none same changed", "same changed", "same changed"), rules)


def test_repair_of_a_renewal_revives_a_member_that_is_down_but_that_of_a_replacement_does_not():
    setup = """
    without can_reinstate_member has_skipped_minor_upgrade has_runtime_to_restore; given is_change_complete
    stub needs_revival '[[ ${TASK} == configure ]]'; CONF[OPERATION]=renew
    """
    table = {
        "": "renew no",
        "given has_runtime_to_restore": "configure yes",
        "given has_runtime_to_restore; without needs_revival": "configure no",
        "CONF+=([OPERATION]=replace [REPLACED]=m1 [INITIAL_STATE]=existing)": "configure no",
        "given needs_revival; stub has_skipped_minor_upgrade 'has_task_property keeps-version'": "upgrade yes",
    }
    assert_decisions("select_task; show ${TASK} ${IS_REVIVING}", setup, table)


def test_restart_is_expected_for_what_differs_from_its_backup():
    setup = """
    given is_same_runtime is_same_ca is_same_pod; without has_changed_etcd_file has_managed_binaries
    files old; CA_FILE=ca.crt; ORIGINAL_FILES=([${POD_MANIFEST}]=old [ca.crt]=old)
    """
    table = {
        "": "no no no",
        "without is_same_pod": "pod no no",
        "without is_same_ca": "container yes no",
        "given has_changed_etcd_file": "container yes no",
        "without is_same_runtime": "container no yes",
        "without is_same_ca is_live_system": "no no no",
        "without is_same_ca; ORIGINAL_FILES[${POD_MANIFEST}]=absent": "no no no",
        "given has_changed_etcd_file has_managed_binaries; ORIGINAL_FILES=()": "no no no",
        "given has_changed_etcd_file; ORIGINAL_FILES=()": "container yes no",
    }
    call = "detect_expected_restart; show ${EXPECTED_RESTART} ${MUST_STOP_ETCD} ${RUNTIME_CHANGES}"
    assert_decisions(call, setup, table)
