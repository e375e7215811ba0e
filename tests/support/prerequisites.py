"""Checks for the tools and kernel features that tests need, and command prefixes that isolate a process."""

from __future__ import annotations

import os
import shutil
import subprocess
from functools import cache
from typing import NoReturn

import pytest

from tests.support.declared_programs import read_declarations

# Prefix for a command that a test interrupts. Under nohup and some CI runners, it would inherit these as ignored.
DEFAULT_SIGNALS_PREFIX = ("/usr/bin/env", "--default-signal=HUP,INT,TERM")
# The installer's functions take over 10 MB of Bash's heap, whose page table is copied at each of its hundreds of forks.
# Huge pages make that much cheaper. The setting has no effect before glibc 2.35, or if the kernel has them disabled.
HUGE_PAGES_ENV = {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1"}


def skip_or_fail_in_ci(reason: str) -> NoReturn:
    """Skip the test, or fail it in CI. If called at import time, this applies to the whole module."""
    if os.environ.get("CI") == "true":
        pytest.fail(f"in continuous integration this must run, and cannot: {reason}", pytrace=False)
    pytest.skip(reason, allow_module_level=True)


def require_command(name: str) -> None:
    """Skip the test if the command is not installed. Fail in CI, and if the set-up does not install the command."""
    if shutil.which(name) is None:
        if not any(name in commands for _, commands in read_declarations()):
            pytest.fail(f"{name} is not declared: add its package to tests/packages.txt", pytrace=False)
        skip_or_fail_in_ci(f"{name} is not installed")


def no_network_prefix() -> list[str]:
    """Return a command prefix that removes network access, or skip the test if namespaces are unavailable."""
    # Root needs no user namespace, and the kernel refuses to create one in a chroot.
    args = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() != 0 else [])]
    if error := _probe_prefix(*args):
        skip_or_fail_in_ci(f"cannot create a network namespace: {error}")
    return args


@cache
def _probe_prefix(*args: str) -> str:
    """Return why a command cannot run with this prefix, or an empty string if it can."""
    if shutil.which(args[0]) is None:
        return f"{args[0]} is not installed"
    result = subprocess.run([*args, "true"], capture_output=True, text=True, check=False)
    return "" if result.returncode == 0 else result.stderr.strip() or f"exit {result.returncode}"
