"""Whether the other members reach this host, and what a host says about its firewall."""

from tests.support.shell.decision_tables import assert_decisions


def test_member_is_unreached_only_if_it_has_peers_and_has_accepted_no_connection():
    setup = """
    real_programs grep; accepted='' peers=1 leader=1 ss_status=0
    ss() { printf %s "${accepted}"; return "${ss_status}"; }
    stub print_local_metrics 'echo "etcd_network_active_peers{Local=1,Remote=2} ${peers}"
      echo "etcd_server_has_leader ${leader}"'
    """
    table = {
        "": "yes yes",
        "accepted='0 0 10.0.0.1:2380 10.0.0.2:41234'": "no no",
        "accepted='0 0 10.0.0.1:2380 10.0.0.2:41234' peers=0 leader=0": "no no",
        "peers=0": "no no",
        "peers=0 leader=0": "no yes",
        "ss_status=1": "no no",
        "members m1": "no no",
    }
    assert_decisions("ask is_unreached_by_peers; ask is_learner_unreached", setup, table)


def test_silent_peers_and_a_late_connection_are_not_blamed_on_a_firewall():
    setup = "given is_unreached_by_peers; stub print_received_byte_counters 'echo ${BASHPID}'"
    table = {"": "yes", "prints print_received_byte_counters 7": "no", "returns is_unreached_by_peers 0 0 1": "no"}
    assert_decisions("ask stays_unreached_by_peers", setup, table)


def test_learner_that_nobody_reaches_is_not_promoted():
    setup = """
    given is_learner_unreached is_expected_etcd_running probe_local_member fetch_member_statuses compare_revisions
    lists m1+learner m2 m3; RETRY_ELAPSED_SECONDS=20 FIRST_UNREACHED_SECOND=''
    """
    table = {
        "": "status 1",
        "FIRST_UNREACHED_SECOND=6": "status 1",
        "FIRST_UNREACHED_SECOND=5": "usage",  # Status 2 ends the wait.
        "without is_learner_unreached": "request_member_change",
    }
    assert_decisions("try_promote_learner", setup, table)


def test_firewall_gets_a_warning_unless_its_rules_name_both_ports():
    setup = "real_programs grep; CURRENT_CHECK=ports; prints print_active_firewall firewalld"
    setup += "; prints list_member_zones public"
    rules = {
        "target: ACCEPT": "no",
        "services: ssh": "yes",
        "ports: 2380/tcp": "yes",
        "ports: 12379/tcp 2380/tcp": "yes",
        "ports: 2379-2380/tcp": "no",
        "services: etcd-client etcd-server": "no",
        "Default: allow (incoming)": "no",
    }
    table = {f"prints print_firewall_rules '{text}'": answer for text, answer in rules.items()}
    table["without print_firewall_rules"] = "no"
    assert_decisions("warn_about_missing_firewall_rules; ask has_check_problem ports", setup, table)


def test_zone_of_a_member_is_that_of_its_source_or_else_of_its_interface_or_else_the_default():
    setup = r"""
    real_programs grep sort; ip() { echo "$4 dev eth1 src 10.0.0.1"; }; active=''
    stub run_with_time_limit 'if [[ $3 == *active* ]]; then printf "%b" "${active}"; else echo public; fi'
    """
    by_interface = r"work (default)\n  interfaces: eth0 eth1\n"
    table = {
        "": "public",
        f"active='{by_interface}'": "work",
        r"active='work\n  interfaces: eth10\n'": "public",
        rf"active='{by_interface}internal\n  sources: ipset:a 10.0.0.0/24\n'": "internal",
        rf"active='{by_interface}internal\n  sources: 10.0.1.0/24 fd00::/8\n'": "work",
        rf"active='{by_interface}dmz\n  sources: 10.0.0.3\n'": "dmz work",
        r"active='dmz\n  sources: fd00:0:0:10::/60\n'; MEMBER_ADDRESS[m2]=fd00:0:0:1f::2": "dmz public",
        r"active='dmz\n  sources: fd00:0:0:10::/60\n'; MEMBER_ADDRESS[m2]=fd00:0:0:20::2": "public",
    }
    assert_decisions("show $(list_member_zones)", setup, table)
