"""The decision which data a member starts with, and the facts that it is given."""

import itertools

from bundlegen.bundle.install_script import build_install_script
from tests.support.etcd_database import SNAPSHOT_REVISION, make_database, make_revision
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.functions import run_with_functions

INPUTS = (
    ("continue", "replace", "restore"),
    ("none", "member", "restored", "other-restore", "foreign", "diverged"),
    ("none", "member", "restored"),
    ("none", "movable", "stranded", "other-restore", "spent"),
)
# The first row that matches applies.
DECISIONS = """
intent    in-place       missing   set-aside      decision
*         *              restored  *              lost
continue  *              member    *              lost
*         foreign        *         *              foreign
*         other-restore  *         *              other-restore
replace   *              *         *              new
*         diverged       *         *              diverged
*         restored       *         *              keep
continue  member         none      *              keep
*         *              *         movable        move-back
*         *              *         stranded       stranded
*         *              *         other-restore  other-restore
*         *              *         spent          spent
restore   *              *         none           restore
continue  none           none      none           new
"""


def look_up_decision(inputs):
    for *patterns, decision in map(str.split, DECISIONS.splitlines()[2:]):
        if all(pattern in ("*", value) for pattern, value in zip(patterns, inputs, strict=True)):
            return decision
    raise AssertionError(f"the table has no row for {inputs}")


def test_every_combination_of_inputs_has_the_decision_of_the_table():
    combinations = list(itertools.product(*INPUTS))
    script = "for inputs; do decide_starting_data ${inputs}; echo; done"
    decisions = run_with_functions(build_install_script(), script, *map(" ".join, combinations))
    assert dict(zip(combinations, decisions, strict=True)) == {
        inputs: look_up_decision(inputs) for inputs in combinations
    }


def test_moved_in_data_is_used_only_by_a_bundle_with_its_snapshot_and_revision():
    setup = r"""
    files data/member/ old/ state/member final.db; given is_moving_in has_restored_data can_move_data_back
    without has_set_aside_data has_foreign_data describe_data_loss installed_conf_value
    CONF+=([OPERATION]=restore [INITIAL_CLUSTER_TOKEN]=token [RESTORE_REVISION]=4000000000 [ETCD_IMAGE]=etcd:3.6.4-0)
    printf -v A %064d 1; printf -v B %064d 2; TASK=restore SNAPSHOT_CHECKSUM=${A}
    marked() {
      : > old/${TOKEN_MARKER} > data/member/${TOKEN_MARKER}; echo "token-$1" > ${2:-data/member}/${TOKEN_MARKER}
    }
    set_aside() { marked $1 old; without has_restored_data has_wal; stub has_set_aside_data 'SET_ASIDE_DIRS=(old)'; }
    from_0_7() { marked $1; prints print_database_revision "$2"; SNAPSHOT_OPTION=final.db; }
    prints print_stream_checksum ${B}
    """
    table = {
        "marked ${A}-4000000000": "keep",
        "marked ${A}-4000000000; SNAPSHOT_CHECKSUM=": "keep",
        "marked ${B}-4000000000": "other-restore",
        "marked ${A}-2000000000": "other-restore",
        "marked ${A}-2000000000; SNAPSHOT_CHECKSUM=": "other-restore",
        "set_aside ${A}-4000000000": "move-back",
        "set_aside ${A}-2000000000": "other-restore",
        "from_0_7 ${B} 4000000050": "keep",
        "from_0_7 ${A} 4000000050": "other-restore",
        "from_0_7 ${A} 4000000050; CONF[SNAPSHOT_SHA256]=${A}": "keep",
        "from_0_7 ${B} 2000000050": "other-restore",
        "from_0_7 ${B} 50; CONF[ETCD_IMAGE]=etcd:3.5.9-0": "keep",
        "from_0_7 ${B} ''": "other-restore",
        # The earlier build has used another data directory.
        "marked none; without has_restored_data has_wal has_restored_member_started": "restore",
        "marked none; without has_restored_member_started; prints installed_conf_value yes": "other-restore",
    }
    assert_decisions("select_starting_data; show ${STARTING_DATA}", setup, table)


def test_urls_of_the_old_members_do_not_show_that_a_restored_member_has_served(tmp_path):
    def may_have_served(members, wal=b""):
        (tmp_path / "snap").mkdir(exist_ok=True)
        (tmp_path / "snap/db").write_bytes(make_database(members=members) + b'"clientURLs":["old"]')
        (tmp_path / "0.wal").write_bytes(wal)
        script = 'WAL_MEMBER_ID=10; if may_have_served "$1"; then echo yes; fi'
        return run_with_functions(build_install_script(), script, tmp_path) == ["yes"]

    assert not may_have_served({b"a": b'{"name":"m1"}'})
    assert may_have_served({b"a": b'{"name":"m1"}'}, wal=b"clientURLs")
    assert may_have_served({b"a": b'{"name":"m1","clientURLs":["new"]}'})
    # Without its entry, the data might be damaged, and must not be overlooked.
    assert may_have_served({})


def test_revision_of_an_empty_database_is_zero_and_that_of_an_unreadable_one_is_an_error(tmp_path):
    databases = {
        make_database(): str(SNAPSHOT_REVISION),
        make_database(key={}): "0",
        make_database(key={b"not a revision": b""}): "error",
        make_database(key={make_revision(3): b""}, meta={b"finishedCompactRev": b"not a revision"}): "error",
        make_database()[: 5 * 4096]: "error",
        bytes(8192): "error",
    }
    for number, content in enumerate(databases):
        (tmp_path / str(number)).write_bytes(content)
    script = 'for file in "$1"/*; do print_database_revision "${file}" || printf error; echo; done'
    assert run_with_functions(build_install_script(), script, tmp_path) == list(databases.values())
