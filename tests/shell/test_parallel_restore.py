"""Members that restore at the same time, with a peer's answers stubbed."""

from bundlegen.bundle.install_script import build_install_script
from tests.shell.test_decisions import run_with_functions

# The peer reports the arguments as its cluster ID, one per request, and then none.
LIST_OLD_MEMBERS = """
exec 3< <(printf '%s\\n' "$@")
get_cluster_id_at() { local id; read -r id <&3 || id=unknown; printf '%s' "${id}"; }
initial_cluster_id() { printf a1; }
list_etcd_pids() { :; }
sleep() { :; }
PREVIOUS_MEMBERS=() MEMBERS=(peer) MEMBER_ADDRESS[peer]=10.0.0.7 MEMBER_NAME[peer]=peer
list_running_old_members
"""


def test_starting_peer_counts_as_old_only_if_it_never_reports_the_restored_cluster():
    def list_old_members(*answers):
        return run_with_functions(build_install_script(), LIST_OLD_MEMBERS, *answers)

    assert list_old_members("unknown", "unknown", "a1") == []
    assert list_old_members("unknown", "b2") == [" peer (10.0.0.7)"]
    assert list_old_members("unknown") == [" peer (10.0.0.7)"]
