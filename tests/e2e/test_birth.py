"""Faults at each step of a member's first start: the next run finishes it and keeps the cluster's data."""

from __future__ import annotations

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support import fault_injection
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, copy_bundle_to_host, etcdctl, run_bundle
from tests.support.e2e.fault_recovery import InjectedFault, cut_power, kill_installer, redirect_unlock_codes
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("tests/shell/test_killed.py and test_undo.py cover kills and a power failure")


@pytest.mark.parametrize("fault", [kill_installer, cut_power])
def test_rerun_after_a_fault_at_any_step_keeps_acknowledged_writes(
    single: BuiltCluster, host: Host, session: Session, fault: InjectedFault
) -> None:
    """The two kinds of fault take alternate steps."""
    argv = ["sh", f"{USB_DIR}/infra0.run"]

    def run_etcdctl(*args: str) -> str:
        options = (f"--endpoints={single.endpoint(0)}", "--dial-timeout=1s", "--command-timeout=2s")
        return etcdctl(session, single, *options, *args, keys_of=host, check=False)

    copy_bundle_to_host(host, single.bundle(0))
    calls = fault_injection.run_with_fault(host, redirect_unlock_codes(host, argv)).calls
    (first_start,) = (number for number, call in enumerate(calls, 1) if " run --rm " in call)
    written = 0
    steps = range(first_start + (fault is cut_power), len(calls) + 1, 2)
    for step in steps:
        host.reset()
        copy_bundle_to_host(host, single.bundle(0))
        responses: list[str] = []

        def write_and_inject_fault(host: Host, responses: list[str] = responses) -> None:
            responses += [run_etcdctl("put", "key", "value")]
            fault(host)

        context = f"{step}: {calls[step - 1]}"
        command = redirect_unlock_codes(host, argv)
        faulted = fault_injection.run_with_fault(host, command, step, write_and_inject_fault)
        # A run that polls less often than the first one ends before the last steps.
        assert faulted.fault_injected or faulted.returncode == 0, f"{context}\n{faulted.output}"
        result = run_bundle(host, single.bundle(0), expect=None)
        assert result.returncode == 0, f"{context}\n{result.stdout}{result.stderr}"
        host.exec([HEALTH, "--cluster", "--wait", "60"])
        if responses == ["OK\n"]:
            written += 1
            assert run_etcdctl("get", "key") == "key\nvalue\n", context
    print(f"{len(steps)} faults, {written} of them after an acknowledged write")
    assert written > 0
