"""Running a bundle to completion while injecting kills, power failures and network outages."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from bundlegen import layout
from tests.e2e.rig.host import Host
from tests.support import fault_injection
from tests.support.e2e.clusters import copy_bundle_to_host

PREFLIGHT_FAILED, ROLLED_BACK = 11, 13
MAX_REFUSALS, RETRY_SECONDS = 6, 5.0
OUTAGE_SECONDS = 8.0  # Longer than etcd's request timeout.
MAX_STRIDE = 20  # The maximum number of commands between two faults.

_CODES_FILE = "/run/typed-unlock-codes"

InjectedFault = Callable[[Host], None]


def kill_installer(host: Host) -> None:
    """Kill the installer, and assert that the containers it leaves behind do not hold its lock."""
    fault_injection.kill_run(host)
    host.exec(["sh", "-c", "[ ! -e $0 ] || flock $0 true", "/run/bundlegen/lock"])


def cut_power(host: Host) -> None:
    """Power the host off abruptly and boot it again."""
    host.power_off()
    host.boot()


def cut_network(host: Host) -> None:
    """Take the host's network down for a while as the installer continues."""
    host.exec(["ip", "link", "set", "host0", "down"])
    fault_injection.resume_run(host)
    time.sleep(OUTAGE_SECONDS)
    # The default route disappeared with the link.
    host.exec(["sh", "/etc/testhost/network"])


INJECTED_FAULTS: tuple[InjectedFault, ...] = (kill_installer, cut_power, cut_network)


def redirect_unlock_codes(host: Host, argv: Sequence[str]) -> list[str]:
    """Return ``argv`` with the host's codes as its input, for ``run_with_fault``. It is valid until the next boot."""
    host.write(_CODES_FILE, host.codes.text, 0o600)
    return ["sh", "-c", f'exec "$@" < {_CODES_FILE}', "sh", *argv]


def run_bundle_with_faults(
    host: Host,
    bundle: Path,
    *args: str,
    faults: Sequence[InjectedFault] = INJECTED_FAULTS,
    check_host: Callable[[Host], object] = lambda _: None,
) -> list[str]:
    """Run a bundle repeatedly, injecting a fault later in each run, until a run succeeds.

    Faults are also injected while the installer waits. A run that came too soon after a fault is retried a few times.
    ``check_host`` is called after each fault.

    Returns:
        For each fault, its name and the command that the installer was about to run.

    Raises:
        AssertionError: A run failed without an injected fault.
    """
    argv = ["sh", copy_bundle_to_host(host, bundle), *(["--", *args] if args else [])]
    fault_points, refusals, call_number = list[str](), 0, random.randint(1, MAX_STRIDE)
    while True:
        fault = faults[len(fault_points) % len(faults)]
        command = redirect_unlock_codes(host, argv)
        result = fault_injection.run_with_fault(host, command, call_number, fault, more=["sleep"])
        assert "PRIVATE KEY" not in result.output
        if result.fault_injected:
            fault_points.append(f"{fault.__name__}: {result.calls[-1]}")
            call_number += random.randint(1, MAX_STRIDE)
            check_host(host)
        elif _came_too_soon(result) and refusals < MAX_REFUSALS:
            refusals += 1
            print(f"repeating the run on {host.name}: {result.output}")
            time.sleep(RETRY_SECONDS)
        else:
            assert result.returncode == 0, (
                f"{host.name}, after {fault_points}: exit {result.returncode}\n{result.output}"
            )
            _delete_claims_of_killed_runs(host)
            return fault_points


def _came_too_soon(result: fault_injection.FaultRunResult) -> bool:
    """A member may briefly have no leader, or exit during a snapshot because the killed run told it to stop."""
    lost_snapshot = result.returncode == ROLLED_BACK and "First error: the snapshot is incomplete" in result.output
    return result.returncode == PREFLIGHT_FAILED or lost_snapshot


def _delete_claims_of_killed_runs(host: Host) -> None:
    """Spare the next host the two minutes until they expire. Each fault there would start that wait again."""
    etcdctl = layout.ETCDCTL_COMMAND
    script = f"{etcdctl} role list | grep '^bundlegen-lock-.*-{host.name}$' | xargs -r -n1 {etcdctl} role delete"
    # A host that has left the cluster no longer has the command, and without a quorum it waits forever.
    host.exec(["timeout", "10", "sh", "-c", script], check=False)
