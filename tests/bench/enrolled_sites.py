"""The cost of building many clusters whose hosts have enrolled, compared with keys from the workstation."""

from __future__ import annotations

import shutil
from pathlib import Path

from bundlegen.store.key_generation import generate_keys
from tests.bench.sites import SITES
from tests.bench.timing import cost
from tests.support.builds import BUNDLEGEN_ARGV, make_spec_data, run_cli_in_process, write_spec
from tests.support.enrollment import MEMBER_KEYS, write_enrollment

HOSTS = ("infra0", "infra1", "infra2")


def main(work: Path) -> None:
    """Print the time that the first build of three-host clusters with RSA-2048 keys takes with each ``pki.keys``."""
    names = [f"site{number}" for number in range(SITES)]
    # A store knows only its own keys, so all sites can enroll the same ones. This saves time and is not measured.
    keys = {host: dict(zip(MEMBER_KEYS, generate_keys(["RSA-2048"] * len(MEMBER_KEYS)), strict=True)) for host in HOSTS}
    costs = {}
    for origin in ("host", "workstation"):
        directory = work / f"sites-{origin}"
        directory.mkdir()
        for name in names:
            write_spec(directory, make_spec_data(name=name, pki={"keys": origin}), f"{name}.yaml")
            if origin == "host":
                for host in HOSTS:
                    write_enrollment(directory / "drive" / name, host, keys[host], name)
                run_cli_in_process(directory, "enroll", f"{name}.yaml", f"drive/{name}").check_returncode()
        costs[origin] = cost([*BUNDLEGEN_ARGV, "build", *(f"{name}.yaml" for name in names)], directory)
        shutil.rmtree(directory)
    enrolled, default = costs["host"], costs["workstation"]
    print(
        f"{SITES} enrolled specifications, new: {enrolled.wall:.1f} s ({enrolled.cpu:.1f} s CPU), with keys from the "
        f"workstation {default.wall:.1f} s ({default.cpu:.1f} s CPU); ratio {enrolled.wall / default.wall:.2f}, "
        f"CPU ratio {enrolled.cpu / default.cpu:.2f} (goal 0.25)",
        flush=True,
    )
