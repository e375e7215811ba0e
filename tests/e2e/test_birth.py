"""The first start of a member is struck at each step: the next run ends it, and no cluster begins anew."""

from __future__ import annotations

import pytest

from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support import fault_injection
from tests.support.e2e.clusters import USB_DIR, BuiltCluster, copy_bundle_to_host, etcdctl, run_bundle
from tests.support.e2e.fault_recovery import InjectedFault, cut_power, kill_installer
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("tests/shell/test_killed.py; test_undo.py loses the power once")


@pytest.mark.parametrize("strike", [kill_installer, cut_power])
def test_struck_at_each_step(single: BuiltCluster, host: Host, session: Session, strike: InjectedFault) -> None:
    """Each strike at every other step. What etcd has taken by then is there afterwards."""
    argv = ["sh", f"{USB_DIR}/infra0.run"]

    def asked(*words: str) -> str:
        options = (f"--endpoints={single.endpoint(0)}", "--dial-timeout=1s", "--command-timeout=2s")
        return etcdctl(session, single, *options, *words, keys_of=host, check=False)

    copy_bundle_to_host(host, single.bundle(0))
    calls = fault_injection.run_with_fault(host, argv).calls
    (birth,) = (number for number, call in enumerate(calls, 1) if " run --rm " in call)
    written = 0
    steps = range(birth + (strike is cut_power), len(calls) + 1, 2)
    for at in steps:
        host.reset()
        copy_bundle_to_host(host, single.bundle(0))
        taken: list[str] = []

        def write_and_strike(host: Host, taken: list[str] = taken) -> None:
            taken += [asked("put", "key", "value")]
            strike(host)

        where = f"{at}: {calls[at - 1]}"
        assert fault_injection.run_with_fault(host, argv, at, write_and_strike).fault_injected, where
        done = run_bundle(host, single.bundle(0), expect=None)
        assert done.returncode == 0, f"{where}\n{done.stdout}{done.stderr}"
        host.exec([HEALTH, "--cluster", "--wait", "60"])
        if taken == ["OK\n"]:
            written += 1
            assert asked("get", "key") == "key\nvalue\n", where
    print(f"{len(steps)} strikes, {written} of them on a member that had served")
    assert written > 0
