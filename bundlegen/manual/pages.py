"""The list of the manual's pages, and the files that the manual uses."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from bundlegen.manual.markdown import Section, parse_page
from bundlegen.system.resources import find_resource_dir

PAGE_GROUPS: Final = {
    "If the cluster is down": {
        "recovery": "end an outage, read a diagnosis, or look up an error",
        "troubleshooting": "find out why etcd is slow or unstable",
    },
    "Set up the workstation": {
        "install": "install bundlegen",
        "changelog": "upgrade from the previous version",
        "older-releases": "the further steps for an upgrade from an older one",
    },
    "Create a cluster": {
        "production": "go from new hosts to a running cluster",
        "air-gap": "put the binaries and images into the bundles",
        "golden-images": "create members from a machine image",
        "control-plane": "connect Kubernetes",
        "move-in": "take over an existing etcd cluster or its data",
    },
    "Run it": {
        "operations": "renew, upgrade, resize, replace a member, or roll back",
        "change-record": "attach, approve and close a change ticket",
        "routine-care": "the yearly routine, monitoring, reboots and disks",
        "backups": "take snapshots, and know what else to back up",
        "pipeline": "roll out changes with Ansible, and check them in CI",
    },
    "Secure it": {
        "security": "know the threats, harden the hosts, or respond to a theft",
        "certificates": "manage pki/, or use your own CA",
        "protect-bundles": "add signatures, host keys or an encrypted CA key",
    },
    "Reference": {
        "fields": "the fields of cluster.yaml, and the rules for their values",
        "command-reference": "every command and option",
        "scripting": "exit codes, repeated commands and file formats",
        "checks": "the preflight and health checks",
        "requirements": "hardware, packages and supported systems",
        "performance": "measured times and sizes",
        "installer": "what a bundle does, and what keeps running, as root",
        "cis-stig-assessment": "the result of each CIS and STIG rule, for an auditor",
    },
}
"""The summary of each page, by group and by name. The last group is not for tasks.

A page is a file in ``docs/``, unless it is generated from the code.
"""

# `make demo` can leave a store and bundles below examples/, so only these files count. setup.cfg has the same list.
EXAMPLE_PATTERNS: Final = ("*.yaml", "*.yml", "*.sh", "*.hcl", "ansible/*.yaml")


def load_sections(generated_pages: Mapping[str, str]) -> list[Section]:
    """Return the sections of all pages in order.

    Args:
        generated_pages: The current text of the generated pages, by name. A copy in ``docs/`` can be older.
    """
    directory = find_resource_dir("docs")
    return [
        section
        for pages in PAGE_GROUPS.values()
        for name in pages
        for section in parse_page(name, generated_pages.get(name) or (directory / f"{name}.md").read_text("utf-8"))
    ]


def load_example_files() -> dict[str, str]:
    """Return the text of the files that the manual uses, by their path in ``examples/``."""
    directory = find_resource_dir("examples")
    paths = sorted(path for pattern in EXAMPLE_PATTERNS for path in directory.glob(pattern))
    return {path.relative_to(directory).as_posix(): path.read_text("utf-8") for path in paths}
