"""The test that runs each command block of the manual, and each file in examples/.

Two tests find their blocks themselves: tests/integration/test_manual.py runs those for the workstation, and
tests/shell/test_printed.py those for a member. Every other block needs a row here, which
tests/lint/test_manual_coverage.py enforces. The commands for a checkout, and those for a host that are inside a
sentence, have long tests: ``COMMANDS_BY_CONTEXT`` in tests/support/manual.py names them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from tests.support.manual import INSTALL_PAGE, PAGES, PROTECTED_SECTION, PROTECTIONS_PAGE, Block, list_sections


class Coverage(NamedTuple):
    """The test that runs some commands.

    Attributes:
        test: A file below tests/, optionally followed by ``::`` and the start of the test's name.
        blocks: The number of blocks in the section that need this row.
        obstacle: Why the test is marked long, so that CI checks only the syntax of the commands. Empty if it is not.
    """

    test: str
    blocks: int = 1
    obstacle: str = ""


_BACKUP = "integration/test_store_backup.py"
_CONTROL_PLANES = "e2e/test_control_plane.py"
_INSTALLATION = "packaging/test_install_page.py"
_PACKAGE_INDEX = "it downloads from the package index"
_HOSTS = "it needs booted hosts of its own"
_KUBE_BENCH = Coverage("e2e/test_hardening.py", obstacle="Debian does not package kube-bench")

SECTIONS = {
    ("backups.md", "Back up the store"): Coverage(_BACKUP),
    ("backups.md", "Restore the store"): Coverage(_BACKUP, 2),
    ("backups.md", "The format of a backup"): Coverage(_BACKUP),
    ("backups.md", "Copy snapshots off the host"): Coverage("shell/test_host_keys_page.py", 2),
    ("certificates.md", "Share a store"): Coverage("integration/test_store_in_git.py", 3),
    ("change-record.md", "Review a new release"): Coverage("integration/test_approval.py::test_diff_lists"),
    ("cis-stig-assessment.md", "Scan a host with kube-bench"): _KUBE_BENCH,
    ("control-plane.md", "2. Prepare the hosts"): Coverage(_CONTROL_PLANES),
    # That test takes the commands from the record, and test_manual.py compares the page with the record.
    ("control-plane.md", "3. Run the bundles"): Coverage(_CONTROL_PLANES, 4),
    ("golden-images.md", "Bake the image"): Coverage("e2e/test_next_image.py", obstacle=_HOSTS),
    ("golden-images.md", "By hand"): Coverage("shell/test_printed.py::test_golden_image_commands"),
    ("golden-images.md", "The first boot"): Coverage("integration/test_manual.py::test_first_boot_commands", 4),
    (INSTALL_PAGE, "With pipx"): Coverage(_INSTALLATION, obstacle=_PACKAGE_INDEX),
    (INSTALL_PAGE, "From wheels, without internet access"): Coverage(_INSTALLATION, 2, _PACKAGE_INDEX),
    (INSTALL_PAGE, "As a single file"): Coverage("e2e/test_air_gap_guide.py", obstacle=_HOSTS),
    ("pipeline.md", "Use Ansible"): Coverage("integration/test_manual.py::test_ansible_commands"),
    ("production.md", "3. Follow the printed steps"): Coverage("shell/test_printed.py::test_commands_for_a_member"),
    (PROTECTIONS_PAGE, PROTECTED_SECTION): Coverage("shell/test_host_keys_page.py", 2),
    (PROTECTIONS_PAGE, "Signatures"): Coverage("integration/test_manual.py::test_commands_that_create_a_signing_key"),
    ("routine-care.md", "Move the data to its own disk"): Coverage("e2e/test_data_disk.py", 4, _HOSTS),
}

EXAMPLES = {
    "alert-rules.yml": Coverage("integration/test_alert_rules.py"),
    "ansible/etcd.yaml": Coverage("integration/test_playbook.py"),
    "ansible/step.yaml": Coverage("integration/test_playbook.py"),
    "cloud-init.yml": Coverage("e2e/test_own_template.py", obstacle=_HOSTS),
    "encrypt-snapshot.sh": Coverage("shell/test_backup.py::test_example_of_the_manual"),
    "gitlab-ci.yml": Coverage("integration/test_manual.py::test_workstation_commands"),
    "hardened.yaml": Coverage("unit/test_spec.py::test_examples_are_valid"),
    "ipv6.yaml": Coverage("unit/test_spec.py::test_examples_are_valid"),
    "kube-bench.yml": _KUBE_BENCH,
    "merge-store.sh": Coverage("integration/test_store_in_git.py::test_conflict_keeps"),
    "prepare-host.sh": Coverage("shell/test_host_preparation.py"),
    "prometheus.yml": Coverage("integration/test_alert_rules.py::test_promtool"),
    "provisioners.pkr.hcl": Coverage("shell/test_printed.py::test_provisioners"),
    "three-hosts.yaml": Coverage("unit/test_spec.py::test_examples_are_valid"),
}


def list_command_blocks() -> Iterator[tuple[tuple[str, str], Block]]:
    """Yield the page and the heading of each block with commands, and the block. A synopsis is not a command."""
    for page in PAGES:
        for heading, blocks in list_sections(page):
            for block in blocks:
                is_command = re.match(r"(sudo |bundlegen [a-z-]+ (--|\S*[./])|\./)", block.text)
                if block.kind.startswith("sh") or (is_command and "[OPTIONS]" not in block.text):
                    yield (page, heading), block


def list_member_blocks() -> list[str]:
    """Return the distinct blocks for an installed member, other than those that a row assigns to another test."""
    blocks = (block for section, block in list_command_blocks() if section not in SECTIONS and is_for_host(block))
    return list(dict.fromkeys(re.sub(" +#.*", "", block.text) for block in blocks))


def is_for_host(block: Block) -> bool:
    return block.kind == "sh host" or (block.kind == "sh script" and block.text.startswith("sudo "))


def is_for_workstation(page: str, block: Block) -> bool:
    return block.kind in ("sh", "sh printed") and page != INSTALL_PAGE
