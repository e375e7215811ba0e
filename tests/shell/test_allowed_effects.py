"""Effects that are planted in the installer where its table does not allow them.

tests/lint/test_effect_table.py compares the table with the call graph.
"""

import pytest

from tests.support.shell import payload
from tests.support.shell.change_payloads import renew_payload
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.payload import POD_MANIFEST, Payload

STOP_ETCD = 'terminate_etcd_process "$(list_etcd_pids)"'
MOVE_DATA = 'move_directory_aside "${CONF[DATA_DIR]}/member"'
WRITE_FILE = 'write_state_file "${HOST_STATE_DIR}/planted" text'


@pytest.mark.parametrize(
    ("verb", "function", "call", "row"),
    [
        ("maintain", "do_maintain", STOP_ETCD, "maintain"),
        ("snapshot --scheduled", "require_target_host", MOVE_DATA, "scheduled-snapshot"),
        ("health", "run_health_checks", "control_unit kubelet.service stop", "health"),
        ("preflight", "do_preflight", WRITE_FILE, "preflight"),
        ("install", "check_clock", WRITE_FILE, "checks"),
        # These run after the certificates have been replaced, so the refusal has to roll those back.
        ("install", "reload_bundlegen_units", f"{MOVE_DATA} || true", "renew"),
        ("install", "reload_bundlegen_units", f"remove_files {POD_MANIFEST}", "renew"),
    ],
)
def test_planted_effect_is_refused_before_it_acts(host, monkeypatch, verb, function, call, row):
    host.ensure_installed(Payload())
    start = f"\n{function}() {{\n"
    script = payload.fast_install_script().replace(start, f"{start}  {call}\n")
    monkeypatch.setattr(payload, "fast_install_script", lambda: script)
    before = host.tree(), host.read_stub("etcd-pid"), host.kubelet_state()
    assert f'because "{row}" is not allowed' in host.expect_exit(13, renew_payload(), *verb.split())
    assert (host.tree(), host.read_stub("etcd-pid"), host.kubelet_state()) == before


def test_rollback_is_not_refused_even_a_group_that_its_row_lacks():
    table = {
        "EFFECT_ROW=renew; ask require_effect files": "yes",
        "EFFECT_ROW=renew; ask require_effect services timers": "yes",
        "EFFECT_ROW=renew; ask require_effect restore": "failed",
        "EFFECT_ROW=rollback; ask require_effect restore": "yes",
        "EFFECT_ROW=renew; stub roll_back_journals 'require_effect restore'; without read_journal_entry; "
        "ask roll_back_and_discard_journals journal": "discard_journals yes",
    }
    assert_decisions("", "", table)


def test_row_of_a_task_depends_on_the_member_and_on_removals():
    table = {
        "TASK=renew": "renew",
        "TASK=renew CONF[REMOVES]=m3": "remove-lost",
        "TASK=configure": "configure",
        "TASK=configure IS_REVIVING=yes": "revive",
        "TASK=upgrade IS_REVIVING=yes": "revive",
        "TASK=trust IS_REVIVING=yes": "trust",
    }
    assert_decisions("select_task_effects; show ${EFFECT_ROW}", "CONF[REMOVES]=''", table)
