"""Decision tables for the Pod of an earlier manifest, which kubelet keeps until it has reached an API server."""

from __future__ import annotations

from functools import partial

import pytest

from bundlegen.bundle.install_script import build_control_plane_script
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.functions import run_with_functions

assert_control_plane = partial(assert_decisions, control_plane=True)

REVERT = """
given load_pending_edit is_pending_edit_in_place log_effect has_stopped_listening is_kubelet_running
without is_component_working is_admin_locked_out; name=kube-apiserver
prints print_kubelet_start_time 100; prints print_modification_time 100; files same; EDITED_MANIFEST=same
PREVIOUS_MANIFEST=same; spy overwrite_site_file discard_pending_edit reload_api_server_pod signal_host_processes
"""


def test_revert_restarts_a_kubelet_that_has_started_with_the_failed_manifest():
    reverted = "overwrite_site_file discard_pending_edit yes"
    table = {
        "": "overwrite_site_file reload_api_server_pod discard_pending_edit yes",
        "given is_component_working": "overwrite_site_file reload_api_server_pod discard_pending_edit yes",
        "without reload_api_server_pod": "overwrite_site_file no",
        "prints print_kubelet_start_time 99": reverted,
        "given print_kubelet_start_time": reverted,
        "without has_stopped_listening": reverted,
        "name=kube-scheduler": reverted,
        "EDITED_MANIFEST=${PARKED_API_SERVER_MANIFEST}": "overwrite_site_file discard_pending_edit no",
    }
    assert_control_plane("ask revert_edit ${name}", REVERT, table)


def test_revert_that_was_killed_after_its_write_is_completed_unless_the_api_server_works():
    reloaded = "reload_api_server_pod discard_pending_edit yes"
    table = {
        "": reloaded,
        "given is_component_working is_admin_locked_out": reloaded,
        "given is_component_working": "discard_pending_edit no",
        "prints print_kubelet_start_time 99": "discard_pending_edit no",
        "name=kube-scheduler": "discard_pending_edit no",
        "without reload_api_server_pod": "no",
    }
    assert_control_plane("ask revert_edit ${name}", f"{REVERT}without is_pending_edit_in_place", table)


def test_revert_without_kubelet_frees_the_port_of_a_failed_api_server_and_promises_no_restart():
    spared = "overwrite_site_file warning discard_pending_edit"
    table = {
        "": "overwrite_site_file signal_host_processes warning discard_pending_edit",
        "given is_component_working": spared,
        "without has_stopped_listening": spared,
        "name=kube-scheduler": spared,
    }
    setup = f"{REVERT}without is_kubelet_running print_kubelet_start_time; log_info() {{ show promise; }}"
    assert_control_plane("COMPONENT_IN_PROGRESS=${name}; revert_edit_in_progress", setup, table)


def test_api_server_is_killed_only_after_a_safe_restart_of_kubelet():
    setup = """
    given is_kubelet_healthy can_restart_kubelet; spy_arguments control_unit; spy_arguments signal_host_processes
    stub retry '"${@:3}" || "${@:3}"'
    """
    reloaded = "kubelet.service restart KILL kube-apiserver yes"
    table = {
        "": reloaded,
        "returns is_kubelet_healthy 1 0": reloaded,
        "without is_kubelet_healthy": "warning no",
        "without can_restart_kubelet": "warning no",
        "without control_unit": "warning no",
    }
    assert_control_plane("ask reload_api_server_pod", setup, table)


def test_pod_is_outdated_if_both_it_and_kubelet_are_older_than_the_manifest():
    setup = """
    without is_api_server_parked; stub print_modification_time '[[ $1 == *.yaml ]] && echo 100 || echo ${1##*/}'
    prints list_admission_marks a1/99; prints print_kubelet_start_time 101
    """
    table = {
        "": "yes",
        "prints list_admission_marks $'b2/100\\na1/99'": "yes",
        "prints list_admission_marks b2/100": "no",
        "prints list_admission_marks a-1/99": "no",
        "prints list_admission_marks a1/": "no",
        "given list_admission_marks": "no",
        "prints print_kubelet_start_time 102": "no",
        "given print_kubelet_start_time": "no",
        "given is_api_server_parked; prints print_kubelet_start_time 200; stat() { echo 300; }": "yes",
    }
    assert_control_plane("ask has_outdated_api_server_pod", setup, table)


def test_earlier_edit_counts_as_ignored_only_if_etcd_works_and_kubelet_has_not_started_since():
    setup = """
    given has_outdated_api_server_pod load_live_members has_kubelet_returned_before get_api_server_pid
    prints list_api_server_flags --v=1; prints list_process_flags --v=2
    """
    facts = ("has_outdated_api_server_pod", "load_live_members", "has_kubelet_returned_before")
    table = {"": "yes", "prints list_process_flags --v=1": "no", **{f"without {fact}": "no" for fact in facts}}
    assert_control_plane("ask has_ignored_manifest_edit", setup, table)


def test_kubelet_is_restarted_only_if_it_does_not_remove_the_outdated_pod_itself():
    setup = """
    given has_outdated_api_server_pod; prints get_api_server_pid 7; VERB=link
    spy_arguments end_closed_api_server; spy reload_api_server_pod
    """
    table = {
        "": "7 reload_api_server_pod",
        "given get_api_server_pid": "none reload_api_server_pod",
        "returns has_outdated_api_server_pod 0 1": "7",
        "without has_outdated_api_server_pod": "ok",
        "without reload_api_server_pod": "7 unhealthy",
        "without reload_api_server_pod; VERB=stop": "7 unhealthy",
        "without reload_api_server_pod; VERB=rollback": "7",
    }
    assert_control_plane("remove_outdated_api_server_pod", setup, table)


def test_api_server_that_was_ready_is_left_to_kubelet():
    setup = """
    without is_api_server_ready is_api_server_parked; spy remove_outdated_api_server_pod
    given has_api_server_manifest is_api_server_port_closed has_api_server_ended signal_host_processes
    stub replace_site_file 'show write; without is_api_server_ready'
    stub move_api_server_manifest 'show write; without is_api_server_ready'
    """
    table = {
        "replace_idle_manifest new": "write remove_outdated_api_server_pod",
        "given is_api_server_ready; replace_idle_manifest new": "write",
        "given is_api_server_parked; replace_idle_manifest new": "write",
        "given is_api_server_parked; start_api_server": "remove_outdated_api_server_pod write",
        "start_api_server": "ok",
        "stop_api_server": "write remove_outdated_api_server_pod",
        "without has_api_server_manifest; stop_api_server": "remove_outdated_api_server_pod",
        "given is_api_server_ready; stop_api_server": "write",
    }
    assert_control_plane("", setup, table)


@pytest.mark.parametrize(("is_outdated", "is_linked", "count"), [(True, True, 1), (True, False, 1), (False, True, 0)])
def test_health_recommends_link_once_for_an_outdated_pod(is_outdated, is_linked, count):
    script = f"""
    has_ignored_manifest_edit() {{ {str(is_outdated).lower()}; }}; is_link_in_effect() {{ {str(is_linked).lower()}; }}
    list_api_server_flags() {{ :; }}; print_component_log_hint() {{ :; }}; print_link_hint() {{ echo link; }}
    print_api_server_hint
    """
    assert sum(line.endswith(" link") for line in run_with_functions(build_control_plane_script(), script)) == count
