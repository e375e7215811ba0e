"""A second actor, such as a watchdog, that starts kubelet at any step: etcd never gets at data that is being changed.

tests/shell/test_killed.py kills the installer at the same steps.
"""

import re

import pytest

from tests.support import fault_injection
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import THREE_MEMBERS, adopt_payload, restore_payload
from tests.support.shell.etcd_responses import VALID_SNAPSHOT
from tests.support.shell.host_state_cache import HostCheckpoint
from tests.support.shell.member_data import DATA_DIR, set_peer_statuses, write_member_data
from tests.support.shell.members import (
    LOCAL_MEMBER,
    compute_cluster_id,
    member_list_json,
    read_member_names,
    stop_local_member,
)
from tests.support.shell.operation_scenarios import (
    OPERATION_SCENARIOS,
    adopt_scenario,
    member_scenario,
    prepare_restore,
    prepare_rollback,
)
from tests.support.shell.payload import CLUSTER_STATE_DIR, GUARD, POD_MANIFEST, Payload
from tests.support.shell.restore import put_snapshot

SNAPSHOT_OPTION = ("--snapshot", "/media/stick/snap.db")

# Logs each call that changes the member's files, or at which the temporary etcd has them open. The call is `exposed` if
# the Pod's etcd is running, or if kubelet is running and has a manifest from which to start it.
OBSERVER = f"""
is_running() {{
  local pid
  read -r pid < "/var/stub/$1" && read -r -d '' _ < "/proc/${{pid}}/cmdline"
}} 2> /dev/null
if [[ "${{name}} $*" == @(@(mv|cp|chown)\\ *{DATA_DIR}?(/member*|\\ *)|ctr\\ *src={DATA_DIR},*) ]] \\
  || {{ [[ "$*" == *' tasks delete '* ]] && is_running container-pid; }}; then
  verdict=safe
  if is_running etcd-pid || {{ is_running pid && [[ -e {POD_MANIFEST} ]]; }}; then
    verdict=exposed
  fi
  echo "${{verdict}} ${{name}} $*" >> /var/stub/work-on-data
fi
"""
# Between two of these calls, it makes no difference when kubelet starts.
DECISIVE_CALL = re.compile(
    rf"systemctl (?!is-|--version).*(kubelet|daemon-reload)|ctr .* (run --rm|tasks delete) "
    r"|(mkdir|rm) .*/bundlegen-trial-pod-"
    rf"|(mv|rm|cp|chown|mkdir) .*({DATA_DIR}|{POD_MANIFEST}|{GUARD}|{CLUSTER_STATE_DIR}/(member|rejoin))\b"
)

prepare_member = member_scenario(Payload, members=THREE_MEMBERS)


def prepare_rejoin(host):
    payload = prepare_member(host)
    set_peer_statuses(host)
    write_member_data(host)
    return payload


def prepare_rejoin_of_stopped_member(host):
    payload = prepare_rejoin(host)
    stop_local_member(host)
    host.wait_until(lambda: not host.is_listening(host.address, 2380))
    return payload


def prepare_rejoin_after_deletion(host):
    payload = prepare_rejoin(host)
    host.path(f"{DATA_DIR}/member/snap/db").unlink()
    return payload


def prepare_rejoin_of_adopted_member(host):
    host.ensure_installed(adopt_scenario()(host))
    cluster = compute_cluster_id(*THREE_MEMBERS.values(), token="etcd-cluster")
    host.set_stub("members", member_list_json(LOCAL_MEMBER, cluster=cluster))
    set_peer_statuses(host, cluster=cluster)
    return adopt_payload()


def prepare_stop(host):
    prepare_member(host)
    put_snapshot(host)
    return restore_payload(VALID_SNAPSHOT)


def prepare_move_in(host):
    put_snapshot(host)
    return restore_payload(b"", "1-restore", before={}, token="token-1", conf={"SNAPSHOT_SHA256": ""})


def prepare_reinstall(host):
    host.ensure_installed(Payload())
    host.expect_exit(0, Payload(), "uninstall")
    return Payload()


def prepare_first_start_with_manifest(host):
    """Leave the manifest of a member that has no data yet, as an install with --root does."""
    host.ensure_installed(Payload())
    stop_local_member(host)
    host.wait_until(lambda: not host.is_listening(host.address, 2380))
    fault_injection.run_script(host, f"rm -r {DATA_DIR} {CLUSTER_STATE_DIR}/member")
    return Payload()


def rollback_scenario(prepare, *arguments):
    """Return a scenario in which the bundle of another scenario has run with these arguments."""

    def prepare_and_install(host):
        payload = prepare(host)
        host.expect_exit(0, payload, *arguments)
        return payload

    return prepare_and_install


# For each operation that stops etcd or moves its data: the scenario, and the installer's arguments.
SCENARIOS = {
    **{name: row[:2] for name, row in OPERATION_SCENARIOS.items() if name not in ("bake", "renew", "adopt")},
    "first start with a manifest": (prepare_first_start_with_manifest, ("install",)),
    "move-in": (prepare_move_in, SNAPSHOT_OPTION),
    "reinstall": (prepare_reinstall, ("install",)),
    "rejoin": (prepare_rejoin, ("rejoin",)),
    "rejoin of a stopped member": (prepare_rejoin_of_stopped_member, ("rejoin",)),
    "rejoin after a deletion": (prepare_rejoin_after_deletion, ("rejoin",)),
    "rejoin of an adopted member": (prepare_rejoin_of_adopted_member, ("rejoin",)),
    "stop": (prepare_stop, ("stop",)),
    "uninstall": (prepare_rollback, ("uninstall",)),
    "uninstall --local": (prepare_member, ("uninstall", "--local")),
    "rollback of a restore": (rollback_scenario(prepare_restore, *SNAPSHOT_OPTION), ("rollback", "--yes")),
    "rollback of a move-in": (rollback_scenario(prepare_move_in, *SNAPSHOT_OPTION), ("rollback", "--yes")),
    "rollback of a reinstall": (rollback_scenario(prepare_reinstall), ("rollback", "--yes")),
    "rollback of a first start with a manifest": (
        rollback_scenario(prepare_first_start_with_manifest),
        ("rollback", "--yes"),
    ),
    **{
        f"rollback of {name}": (rollback_scenario(prepare, *arguments), ("rollback", "--yes"))
        for name, (prepare, arguments, _) in OPERATION_SCENARIOS.items()
        if name in ("add", "replace", "configure")
    },
}
# The operations that only stop etcd.
KEEPS_DATA_IN_PLACE = ("configure", "upgrade", "rotate-ca", "stop", "rollback of configure")


def start_kubelet(host):
    """Start or restart kubelet, and let it start etcd if it can."""
    previous_pid = host.read_stub("etcd-pid")
    host.execute("/usr/local/sbin/systemctl", "restart", "kubelet.service")
    if host.read_stub("active").strip() == "active" and host.path(POD_MANIFEST).exists():
        host.wait_until(lambda: host.read_stub("etcd-pid") != previous_pid or host.is_listening(host.address, 2380))


def run_observed(host, directory, arguments, at=0, strike=start_kubelet):
    """Run the installer, assert that etcd was kept off the data while it was changed, and return the result."""
    argv = ["/bin/bash", "-p", f"{directory}/install.sh", *arguments]
    result = fault_injection.run_with_fault(host, argv, at, strike, observer=OBSERVER)
    exposed_calls = re.findall(r"^exposed (.*)", host.read_stub("work-on-data"), re.MULTILINE)
    assert not exposed_calls, f"kubelet was started before {result.calls[-1]}" if at else "without a second actor"
    return result


def describe_outcome(host):
    members = read_member_names(host) if host.read_stub("members") else None
    return members, host.path(POD_MANIFEST).exists(), any(host.path(DATA_DIR).glob("member/wal/*.wal"))


def select_steps(calls):
    """Return the 1-based numbers of the calls that follow a decisive one, and of the first decisive one."""
    decisive = [number for number, call in enumerate(calls, 1) if DECISIVE_CALL.match(call)]
    return sorted({number + 1 for number in decisive if number < len(calls)} | {decisive[0]})


@pytest.mark.parametrize(
    ("name", "only_at"),
    [
        ("rejoin of a stopped member", f"mv -T -- {DATA_DIR}/member "),
        ("first start with a manifest", f"src={DATA_DIR},"),
        *(pytest.param(name, "", marks=LONG, id=name) for name in SCENARIOS),
    ],
)
def test_etcd_stays_off_the_data_when_kubelet_is_started_at_any_step(host, name, only_at):
    prepare, arguments = SCENARIOS[name]
    directory = host.unpack(prepare(host), "/run/second-actor")
    checkpoint = HostCheckpoint(host)
    first_run = run_observed(host, directory, arguments, at=only_at or 0)
    assert (first_run.returncode, first_run.fault_injected) == (0, bool(only_at)), first_run.output
    assert bool(host.read_stub("work-on-data")) == (name not in KEEPS_DATA_IN_PLACE)
    if only_at:
        return
    outcome, steps = describe_outcome(host), select_steps(first_run.calls)
    for step in steps:
        checkpoint.restore(host)
        result = run_observed(host, directory, arguments, at=step)
        # A rejoin gives up before it changes the member list, if the member that it has stopped is started again.
        if "kubelet did not stop" in result.output:
            result = run_observed(host, directory, arguments)
        context = f"kubelet was started before {first_run.calls[step - 1]}: {result.output}"
        assert (result.returncode, describe_outcome(host)) == (0, outcome), context
    print(f"{len(steps)} of {len(first_run.calls)} calls")


def is_temporary_etcd_running(host):
    return host.execute("/usr/bin/pgrep", "-f", "^etcd .*--listen-client-urls=http://127.0.0.1:0").returncode == 0


def kill_only_the_installer(host):
    """Kill the installer, and let its temporary container start. That is the runtime's child, and lives on."""
    fault_injection.run_script(host, f'kill -KILL "$(< {fault_injection.CONTROL_DIR}/group)"')
    fault_injection.resume_run(host)
    host.wait_until(lambda: is_temporary_etcd_running(host) and any(host.path(DATA_DIR).glob("member/wal/*.wal")))
    # A short-lived child of the installer, such as its sleep, holds the lock for a moment longer.
    host.wait_until(lambda: host.execute("/usr/bin/flock", "-n", "/run/bundlegen/lock", "/bin/true").returncode == 0)


@pytest.mark.parametrize("name", ["create", pytest.param("rejoin of a stopped member", marks=LONG)])
def test_etcd_starts_only_after_the_temporary_etcd_of_a_killed_run_has_ended(host, name):
    """The runtime deletes no container, as while it is being restarted."""
    prepare, arguments = SCENARIOS[name]
    directory = host.unpack(prepare(host), "/run/second-actor")
    assert run_observed(host, directory, arguments, f"src={DATA_DIR},", kill_only_the_installer).fault_injected
    assert not host.path(POD_MANIFEST).exists()
    runtime = host.path("/usr/local/sbin/in_container")
    runtime.write_text(runtime.read_text().replace("kill -9", "false"))
    result = host.run(directory, *arguments)
    assert (result.returncode, is_temporary_etcd_running(host)) == (0, False), result.stderr
