"""The decisions which task a host runs and how etcd must restart, for every combination of their arguments."""

from fnmatch import fnmatch
from itertools import product

from bundlegen.bundle.effect_scope import get_bundle_scope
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


def test_workstation_forecasts_the_row_that_each_bundle_selects():
    """The change record and the extract of `inspect --effects` rest on that forecast."""
    default = {"KIND": "host", "HOST": "m1", "ADDRESS": "a", "MEMBERS_BEFORE": "m1=a m2=b", "INITIAL_STATE": "existing"}
    default |= dict.fromkeys(("CA_ROUND", "REPLACED", "REMOVES"), "")
    variants = {
        **{operation: [{}] for operation in ("create", "configure", "upgrade", "adopt", "renew", "restore")},
        "add": [{}, {"MEMBERS_BEFORE": "m2=b"}],
        "replace": [{"REPLACED": "m1"}, {"REPLACED": "m2"}],
        "remove": [{}, {"REMOVES": "m1"}, {"REMOVES": "m2"}],
        "rotate-ca": [{"CA_ROUND": name} for name in ("1", "2", "now", "renewal")],
    }
    confs = [default | {"OPERATION": operation} | edit for operation, edits in variants.items() for edit in edits]
    script = """
    show_row() { select_task; select_task_effects; printf '%s ' "${EFFECT_ROW}"; }
    for conf; do (
      eval "CONF=(${conf})"
      parse_host_list "${CONF[MEMBERS_BEFORE]}" names PREVIOUS_ADDRESS
      is_live_system() { true; }
      # The host has no data at first. Then each combination of the facts that the choice asks about is tried.
      for ((bits = 0; bits < 128; bits++)); do
        can_reinstate_member() { ((bits & 1)) && [[ ${CONF[OPERATION]} != @(create|restore) && ${TASK} != leave ]]; }
        has_wal() { ((bits)); }
        is_change_complete() { ((bits & 2)); }
        can_move_member() { ((bits & 4)); }
        has_managed_binaries() { ((bits & 8)); }
        has_runtime_to_restore() { ((bits & 8)); }
        probe_local_member() { return "$((bits & 16 ? 3 : 0))"; }
        has_skipped_minor_upgrade() { ((bits & 32)); }
        DOWNTIME=no && ((bits & 64)) && DOWNTIME=yes
        show_row
      done
      echo
    ) done
    """
    stubs = "is_same_host_installed() { :; }; is_same_member_installed() { :; }; is_own_wal() { :; }; "
    stubs += "has_members_to_remove() { false; }; is_journal_of_this_bundle() { false; }; HOST_STATE_DIR=none\n"
    words = (" ".join(f"[{key}]='{value}'" for key, value in conf.items()) for conf in confs)
    for conf, line in zip(confs, run_with_functions(build_install_script(), stubs + script, *words), strict=True):
        planned, *others = line.split()
        scope = get_bundle_scope(conf)
        assert planned == scope.planned[0], conf
        assert set(others) <= {planned, *scope.exceptional}, conf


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
