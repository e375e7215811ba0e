"""The restart of an etcd whose files have changed, with its process stubbed."""

from bundlegen.bundle.install_script import build_install_script
from tests.shell.test_decisions import run_with_functions

# Process 7 is replaced by process 8 after the given number of polls.
RESTART = """
POLLS_UNTIL_EXIT=$1 MUST_STOP_ETCD=yes ORIGINAL_ETCD_CONTAINERS=' '
find_etcd_processes() { ETCD_PIDS=("$((POLLS_UNTIL_EXIT > 0 ? 7 : 8))") ETCD_CONTAINERS=(pod/etcd); }
sleep() { POLLS_UNTIL_EXIT=$((POLLS_UNTIL_EXIT - 1)); }
has_restart_effect() { false; }
terminate_etcd_process() { echo "$1 ${2:-TERM}"; }
restart_etcd_if_needed
"""


def test_etcd_is_killed_only_if_it_hangs_after_sigterm():
    def list_signals(polls_until_exit):
        return run_with_functions(build_install_script(), RESTART, str(polls_until_exit))

    assert list_signals(50) == ["7 TERM"]
    assert list_signals(5000) == ["7 TERM", "7 KILL"]
