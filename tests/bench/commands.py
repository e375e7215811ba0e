"""The time and memory of every command on sites of several shapes.

Name sites to limit the run, as in ``commands:payload,history``. With ``tiny`` among them, all sites are shrunk.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from tests.bench import workstation_site as files
from tests.bench.timing import Usage, measure
from tests.bench.workstation_site import Shape
from tests.support.builds import BUNDLEGEN_ARGV
from tests.support.sites import SIGNER

FIRST_BUILD: Final = "build, first change"
LATER_BUILD: Final = "build, later change"
AUDIT_ALL: Final = "audit of all changes"
TEST_ON: Final = "restore --test-on"


class Row(NamedTuple):
    """A site, and the commands to time on it, by default all."""

    shape: Shape
    commands: tuple[str, ...] = ()


LARGE: Final = Shape(9, 5, changes=60, archived=60)
PAYLOAD_COMMANDS: Final = (FIRST_BUILD, "verify", "diff", "audit", "payload", TEST_ON, "renew")
HISTORY_COMMANDS: Final = (LATER_BUILD, "diagnose", "plan", "reconcile", "status")
SITES: Final = {
    "small": Row(Shape(3, is_protected=False)),
    "large": Row(LARGE),
    "history": Row(LARGE._replace(changes=600, archived=1), HISTORY_COMMANDS),
    "hosts": Row(Shape(90, 50, "ECDSA-P256"), (FIRST_BUILD, LATER_BUILD, "plan", "verify")),
    "payload": Row(Shape(9, megabytes=265), (*PAYLOAD_COMMANDS, "inspect", "extract")),
    # Nothing was tuned to this one. If you tune to it, give it another shape.
    "other": Row(
        Shape(5, 12, "ECDSA-P256", 200, 3, 20, 150, is_image_heavy=True, network="fd00::{}:{}", profile="cis"),
        (*PAYLOAD_COMMANDS, *HISTORY_COMMANDS, AUDIT_ALL, "replace"),
    ),
}


def main(work: Path, *words: str) -> None:
    """Print a Markdown table with one row for each site and command."""
    names = [word for word in words if word != "tiny"] or list(SITES)
    if unknown := set(names) - SITES.keys():
        raise ValueError(f"unknown site {', '.join(sorted(unknown))}; choose from {', '.join(SITES)}")
    print_header("Site", "Command", "Elapsed s", "CPU s", "MiB")
    for name in names:
        shape, commands = SITES[name]
        shape = shape.shrink() if "tiny" in words else shape
        files.write_inputs(work / name, shape)
        for command, usage in time_commands(work / name, shape, commands):
            print_row(name, command, *format_usage(usage))
        if shape.megabytes:
            print_payload_baselines(name, work / name)
        shutil.rmtree(work / name)


def time_commands(site: Path, shape: Shape, wanted: Collection[str] = ()) -> Iterator[tuple[str, Usage]]:
    """Lead a site through its life, and yield what each of the ``wanted`` commands has used, by default of all."""

    def run(
        label: str, command: str, *, is_needed: bool = False, statuses: Collection[int] = (0,)
    ) -> Iterator[tuple[str, Usage]]:
        is_wanted = bool(label) and (not wanted or label in wanted)
        if is_wanted or is_needed:
            usage = measure([*BUNDLEGEN_ARGV, *command.split()], site, statuses)
            if is_wanted:
                yield label, usage

    def run_and_withdraw(label: str, command: str) -> Iterator[tuple[str, Usage]]:
        for result in run(label, f"{command} {options}"):
            measure([*BUNDLEGEN_ARGV, "withdraw", "cluster.yaml"], site)
            yield result

    secrets = "--ca-passphrase-file passphrase --sign-key key" if shape.is_protected else ""
    options = f"{secrets} --thin" if shape.is_image_heavy else secrets
    signer = f"--allowed-signers signers --signer {SIGNER}" if shape.is_protected else ""
    first = "out/prod/create"

    yield from run(FIRST_BUILD, f"build cluster.yaml {options}", is_needed=True)
    yield from run("build, repeated", f"build cluster.yaml {options}")
    yield from run("verify", f"verify {first} {signer}")
    yield from run("audit", f"audit {first}")
    yield from run("inspect", f"inspect {first}/infra0.run")
    yield from run("extract", f"extract {first}/infra0.run extracted")
    files.write_archive(site, shape)
    yield from run(AUDIT_ALL, "audit archive")
    members = files.describe_members(site) if not wanted or "diagnose" in wanted else []
    files.write_receipts(site, "create")
    yield from run("", f"reconcile {first} receipts --pki pki", is_needed=True)

    change = layout.change_name(files.lengthen_history(site, shape), "configure")
    files.edit_setting(site, 20_000)
    yield from run("plan", "plan cluster.yaml")
    yield from run(LATER_BUILD, f"build cluster.yaml {options}", is_needed=True)
    yield from run("diff", f"diff {first} out/prod/{change}", statuses=(0, 1))
    files.write_receipts(site, change)
    yield from run("reconcile", f"reconcile out/prod/{change} receipts --pki pki", is_needed=True)
    yield from run("status", "status")
    files.write_reports(site, members, change)
    yield from run("diagnose", "diagnose cluster.yaml reports")

    if shape.megabytes:
        yield from run("payload", "payload cluster.yaml")
        (site / "out/prod" / layout.PAYLOAD_FILE).unlink(missing_ok=True)
    yield from run(TEST_ON, f"restore cluster.yaml --snapshot snap.db --test-on {shape.network.format(9, 9)}")
    yield from run_and_withdraw("renew", "renew cluster.yaml")
    yield from run_and_withdraw("replace", "replace cluster.yaml infra1")
    yield from run_and_withdraw("restore", "restore cluster.yaml --snapshot snap.db")
    yield from run("rotate-ca", f"rotate-ca cluster.yaml {options}")
    yield from run("withdraw", "withdraw cluster.yaml")
    for command in ("report", "downloads", "images", "packer"):
        yield from run(command, f"{command} cluster.yaml")
    for command in ("schema", "manual", "help", "completion bash", "init infra0=10.0.0.6 --file new.yaml"):
        yield from run(command.split()[0], command)
    if shape.is_protected:
        yield from run("unlock-codes", "unlock-codes prod --file codes.txt")
        yield from run("encrypt-ca-key", "encrypt-ca-key prod --ca-passphrase-file passphrases")
    if not wanted:
        files.write_other_specs(site)
        yield from run("enroll", "enroll enrolled.yaml")
        yield from run("adopt", "adopt adopted.yaml --pki other-pki --output other-out")


def print_payload_baselines(name: str, site: Path) -> None:
    """Print what standard tools need for one pass over the files, and the size of a bundle with the payload."""
    record = json.loads((site / "out/prod/create/change.json").read_text())
    names = [host["bundle"] for host in record["hosts"]] + [layout.PAYLOAD_FILE] * bool(record["payload"])
    checksums = measure(["sha256sum", *names], site / "out/prod/create")
    print_row(name, "baseline: sha256sum of the first change", *format_usage(checksums))
    measure(["sh", "-ec", "for file in downloads/*; do gzip -dcf $file; done > plain"], site)
    print_row(name, "baseline: gzip of the payload", *format_usage(measure(["gzip", "-c", "plain"], site)))
    largest = max((site / "out/prod/create" / file).stat().st_size for file in names) / (1 << 20)
    print_row(name, "size of the largest file", "", "", f"{largest:.1f}")


def format_usage(usage: Usage) -> tuple[str, str, str]:
    return f"{usage.wall:.2f}", f"{usage.cpu:.2f}", f"{usage.mebibytes:.0f}"


def print_header(*titles: str) -> None:
    print()
    print_row(*titles)
    print("|---" * len(titles) + "|")


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)
