"""What Kubernetes sees of each planned operation, compared with the same operation by hand and with a power cut.

Each operation runs once on a site with three members and one control plane. The result is the first table of
docs/performance.md.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from tests.bench import real_host
from tests.bench.api_client import Delays, measure_delays
from tests.bench.kubernetes_site import API_ADDRESS, NEW_TAG, ManualSite, Site
from tests.e2e.rig.host import Host
from tests.e2e.rig.session import Session
from tests.support.e2e.shutdown import shut_down

DATABASE_MIB = int(os.environ.get("BUNDLEGEN_BENCH_DEFRAGMENTATION_MIB", "1024"))
SETTLE_SECONDS = 3  # Long enough for an election, so that the client sees the end of a stall.
REBOOT_GOAL, OPERATION_GOAL, HEALTH_GOAL, API_RESTART_GOAL = 0.05, 1.0, 0.1, 1.5

POWER_CUT = "The leader loses power"
REBOOTS = ("The leader reboots", "A follower reboots")
DEFRAGMENTATION = f"A defragmentation of {DATABASE_MIB} MiB"
HEALTH_CHECK = f"A routine health check of {DATABASE_MIB} MiB"
FULL_HASH = "The same with --full-hash"
RESTART_FOR_CA = "The only API server restarts for a new CA"
RESTART_FOR_MEMBERS = "The only API server restarts for other members"
API_RESTARTS = (RESTART_FOR_CA, RESTART_FOR_MEMBERS)

Steps = Iterator[tuple[str, Callable[[], object]]]
"""The measured parts of an operation, each with its row of the table. The code between them is not measured."""


def stop_and_boot(site: Site, row: str, index: int, stop: Callable[[Host], None]) -> Steps:
    """Stop a member's host, and boot it when the client has recovered. ``index`` is -1 for the leader."""
    # A watch does not return to a member that has restarted, so that member would have none.
    site.restart_api_server()
    host = site.list_leader_last()[index]
    yield row, partial(stop, host)
    yield row, lambda: (host.boot(), site.wait_for_members())


def cut_power(site: Site) -> Steps:
    yield from stop_and_boot(site, POWER_CUT, -1, Host.power_off)


def reboot(site: Site) -> Steps:
    for row, index in zip(REBOOTS, (-1, 0), strict=True):
        yield from stop_and_boot(site, row, index, shut_down)


def change_flag(site: Site) -> Steps:
    site.etcd_settings["extraArgs"] |= {"max-txn-ops": "200"}
    change = site.cluster.edit_and_build(etcd=site.etcd_settings)
    yield "A flag changes", partial(site.change_manifests, change, r"s/^( *- )etcd$/&\n\1--max-txn-ops=200/")


def renew(site: Site) -> Steps:
    yield "A renewal", partial(site.install_certificates, site.cluster.renew())


def rotate_ca(site: Site) -> Steps:
    yield "A CA rotation, round 1", partial(site.install_certificates, site.cluster.rotate_ca())
    change = site.cluster.rotate_ca()
    yield "A CA rotation, round 2", partial(site.install_new_ca, change)
    yield RESTART_FOR_CA, partial(site.link_api_server, change)


def upgrade(site: Site) -> Steps:
    site.etcd_settings["imageTag"] = NEW_TAG
    change = site.cluster.edit_and_build(etcd=site.etcd_settings)
    yield "An upgrade", partial(site.change_manifests, change, f"s|(image: ).*|\\1{site.name_image(NEW_TAG)}|")


def add_and_remove(site: Site) -> Steps:
    new_member = site.members["infra3"] = site.boot_member("infra3", "10.0.0.9")
    change = site.build_with_members()
    yield "A fourth member is added", partial(site.add_member, change, new_member)
    yield RESTART_FOR_MEMBERS, partial(site.link_api_server, change)
    leader = site.members.pop(site.list_leader_last()[-1].name)
    change = site.build_with_members()
    yield "The leader is removed", partial(site.remove_member, change, leader)
    yield RESTART_FOR_MEMBERS, partial(site.link_api_server, change)
    site.session.discard([leader])


def check_health(site: Site) -> Steps:
    site.fill_database(DATABASE_MIB)
    site.compact_twice()
    yield HEALTH_CHECK, site.check_health
    yield FULL_HASH, partial(site.check_health, "--full-hash")


def defragment(site: Site) -> Steps:
    site.fill_database(DATABASE_MIB)
    yield DEFRAGMENTATION, site.defragment


OPERATIONS: dict[str, Callable[[Site], Steps]] = {
    "power-cut": cut_power,
    "reboot": reboot,
    "flag": change_flag,
    "renewal": renew,
    "ca": rotate_ca,
    "upgrade": upgrade,
    "members": add_and_remove,
    "health": check_health,
    "defragmentation": defragment,
}
SIDES = {"bundlegen": Site, "by-hand": ManualSite}


def main(work: Path, *selection: str) -> None:
    """Print the table. ``selection`` may name some of the OPERATIONS, and one of the SIDES."""
    if unknown := set(selection) - OPERATIONS.keys() - SIDES.keys():
        raise SystemExit(f"kubernetes: unknown {', '.join(unknown)}; choose from {', '.join([*OPERATIONS, *SIDES])}")
    programs = real_host.find_binaries("what Kubernetes sees")
    if programs is None:
        return
    operations = [name for name in OPERATIONS if name in selection] or list(OPERATIONS)
    results: dict[str, dict[str, Delays]] = {side: {} for side in SIDES}
    for side in [name for name in SIDES if name in selection] or SIDES:
        with Session() as session:
            site = SIDES[side](session, programs, work / side)
            for name in operations:
                # Nobody takes part in a power cut, so one measurement serves both sides.
                if name != "power-cut" or POWER_CUT not in results["bundlegen"]:
                    measure_operation(site, OPERATIONS[name](site), results[side])
    print_table(*results.values())
    print_restart_ratios(*results.values())
    print_ratios(results["bundlegen"])


def measure_operation(site: Site, steps: Steps, rows: dict[str, Delays]) -> None:
    """Run the steps, and keep the longest delays of each row in ``rows``."""
    for row, step in steps:
        started_at = time.monotonic()
        delays = measure_delays(site.session, API_ADDRESS, site.credentials, partial(run_and_settle, step))
        rows[row] = Delays(*map(max, delays, rows.get(row, delays)))
        figures = ", ".join(f"{name} {seconds:.2f} s" for name, seconds in delays._asdict().items())
        print(f"  {type(site).__name__}: {row}: {figures} (took {time.monotonic() - started_at:.0f} s)", flush=True)


def run_and_settle(step: Callable[[], object]) -> None:
    step()
    time.sleep(SETTLE_SECONDS)


def print_table(ours: dict[str, Delays], by_hand: dict[str, Delays]) -> None:
    """Print the longest delays in Markdown."""
    print("\n| Operation | Write | Watch event | Write, by hand | Watch event, by hand |\n|---|---|---|---|---|")
    for row in sorted(ours | by_hand, key=lambda row: row in API_RESTARTS):
        cells = [
            f"{rows[row].write:.2f} s | {rows[row].event:.2f} s" if row in rows else " | " for rows in (ours, by_hand)
        ]
        print(f"| {row} | {' | '.join(cells)} |")


def print_restart_ratios(ours: dict[str, Delays], by_hand: dict[str, Delays]) -> None:
    """Print how the outages of the API compare with those by hand."""
    for row in API_RESTARTS:
        if row in ours and row in by_hand:
            print(f"  {row}: {ours[row].stall / by_hand[row].stall:.2f} of that by hand (goal {API_RESTART_GOAL})")


def print_ratios(rows: dict[str, Delays]) -> None:
    """Print how the planned operations compare with the power cut."""
    if POWER_CUT not in rows:
        return
    cut = rows[POWER_CUT]
    print(f"\nAt the power cut, no write was acknowledged for {cut.stall:.2f} s.")
    for row, delays in rows.items():
        if row in REBOOTS:
            print(f"  {row}: event delay {delays.event / cut.event:.3f} of the power cut's (goal {REBOOT_GOAL})")
        if row == HEALTH_CHECK:
            print(f"  {row}: longest write {delays.write / cut.stall:.3f} of that stall (goal {HEALTH_GOAL})")
        elif row not in (POWER_CUT, DEFRAGMENTATION, FULL_HASH, *API_RESTARTS):
            ratio = max(delays.write, delays.event) / cut.stall
            print(f"  {row}: longest delay {ratio:.2f} of that stall (goal {OPERATION_GOAL})", flush=True)
