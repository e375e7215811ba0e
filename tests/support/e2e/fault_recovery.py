"""Bundles that get through although their runs are killed, lose the power, or reach nobody, each a step further on."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.e2e.rig.host import Host
from tests.support import fault_injection
from tests.support.e2e.clusters import copy_bundle_to_host

REFUSED = 11
REFUSALS, BETWEEN_REFUSALS = 6, 5.0  # seconds
CUT = 8.0  # seconds: longer than etcd's own patience with a request
STRIDE = 20  # calls from one strike to the next, at most

InjectedFault = Callable[[Host], None]


def kill_installer(host: Host) -> None:
    """What was started in containers lives on, and the next run must do without its lock."""
    fault_injection.kill_run(host)
    host.exec(["sh", "-c", "[ ! -e $0 ] || flock $0 true", "/run/bundlegen/lock"])


def cut_power(host: Host) -> None:
    """The plug is pulled, and the host is switched on again."""
    host.power_off()
    host.boot()


def cut(host: Host) -> None:
    """Nobody is reached for a while; then the run may end as it likes."""
    host.exec(["ip", "link", "set", "host0", "down"])
    fault_injection.resume_run(host)
    time.sleep(CUT)
    # the default route went with the link
    host.exec(["sh", "/etc/testhost/network"])


INJECTED_FAULTS: tuple[InjectedFault, ...] = (kill_installer, cut_power, cut)


def run_bundle_with_faults(
    host: Host,
    bundle: Path,
    *words: str,
    strikes: Sequence[InjectedFault] = INJECTED_FAULTS,
    look: Callable[[Host], object] = lambda _: None,
) -> list[str]:
    """Strike runs of this bundle, until one gets through: what each was about to do.

    look: at what each strike has left.

    While it waits, it is struck as well. A run that is refused is started again, for a member may have lost its leader
    for a moment; not for ever. Raises AssertionError where a run ends badly without a strike.
    """
    argv = ["sh", copy_bundle_to_host(host, bundle), *(["--", *words] if words else [])]
    points, refused, at = list[str](), 0, random.randint(1, STRIDE)
    while True:
        strike = strikes[len(points) % len(strikes)]
        ended = fault_injection.run_with_fault(host, argv, at, strike, more=["sleep"])
        assert "PRIVATE KEY" not in ended.output
        if ended.fault_injected:
            points.append(f"{strike.__name__}: {ended.calls[-1]}")
            at += random.randint(1, STRIDE)
            look(host)
        elif ended.returncode == REFUSED and refused < REFUSALS:
            refused += 1
            print(f"{host.name} is refused: {ended.output}")
            time.sleep(BETWEEN_REFUSALS)
        else:
            assert ended.returncode == 0, f"{host.name}, after {points}: exit {ended.returncode}\n{ended.output}"
            return points
