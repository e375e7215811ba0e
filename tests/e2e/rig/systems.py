"""The operating systems that test hosts can run, each as a list of overlay layers."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from tests.e2e.rig import cache, images
from tests.e2e.rig.rootfs import rootfs

VARIABLE = "BUNDLEGEN_E2E_HOST_SYSTEM"
SUITES = ("bullseye", "bookworm", "trixie", "forky", "sid")
SYSTEMS = (*SUITES, "trixie+uutils", "forky+uutils", "sid+uutils")
# The rig starts every command on a host with options of GNU env.
KEPT_GNU_TOOLS = ("env",)


def layers(system: str) -> tuple[Path, ...]:
    """Return the layers of one of SYSTEMS, topmost first."""
    suite, _, variant = system.partition("+")
    if not variant:
        return (rootfs(suite),)
    recipe = [suite, Path(__file__).read_text()]
    return (cache.made_once("uutils", recipe, lambda target: _write_uutils_layer(suite, target)), rootfs(suite))


def layers_from_environment() -> tuple[Path, ...]:
    """Return the layers of the system that BUNDLEGEN_E2E_HOST_SYSTEM names, or of Debian 13."""
    system = os.environ.get(VARIABLE) or "trixie"
    if system not in SYSTEMS:
        sys.exit(f"{VARIABLE}={system}: unknown system (use one of: {', '.join(SYSTEMS)})")
    return layers(system)


def _write_uutils_layer(suite: str, target: Path) -> None:
    """Replace the GNU coreutils with the Rust implementation, which Ubuntu uses since 25.10."""
    program = "usr/libexec/coreutils"
    for directory in ("usr/bin", "usr/libexec"):
        (target / directory).mkdir(parents=True)
    with images.extracted(target, suite, "rust-coreutils") as root:
        (root / "usr/bin/coreutils").rename(target / program)
        for tool in (root / "usr/lib/cargo/bin/coreutils").iterdir():
            if tool.name not in KEPT_GNU_TOOLS:
                (target / "usr/bin" / tool.name).symlink_to(f"/{program}")
