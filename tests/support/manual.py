"""The pages of the manual, and the commands on them, each of which is typed by a test.

A fenced block says what it is: ``sh`` for the workstation, ``sh host`` for a host, ``sh online`` for a host that has a
network, ``sh checkout`` for a clone of bundlegen, ``yaml`` a part of cluster.yaml, which takes the place of what is
there under the same names.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from tests.support.builds import ROOT

PAGES = {page.name: page for page in (ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md")))}
BLOCK_KINDS = {"sh", "sh host", "sh online", "sh checkout", "yaml", "yaml other", "text"}
_FENCE = re.compile(r"^( *)```(\S*) ?(.*?)\n(.*?)^\1```$\n?", re.MULTILINE | re.DOTALL)

# Where the blocks for hosts are typed, page by page.
# tests/shell/test_printed.py
SANDBOX_PAGES = {"change-record.md", "getting-started.md", "golden-images.md", "health.md", "security.md"}
E2E_PAGES = {"README.md", "air-gap.md", "health.md", "preflight.md", "recovery.md"}  # tests/e2e/test_air_gap_guide.py
CONTROL_PLANE_PAGES = {"control-plane.md"}  # tests/e2e/test_control_plane.py
# tests/integration/test_manual.py compares these blocks with the steps that bundlegen prints.
PRINTED_STEP_PAGES = {"operations.md"}

# Where commands are typed that stand in a sentence or a table, by their program.
COMMANDS_BY_CONTEXT = {
    "workstation": {"bundlegen", "chmod"},  # tests/integration/test_manual.py
    # tests/shell/test_printed.py
    "host": {"bash", "bundlegen-health", "containerd", "findmnt", "journalctl", "sh", "swapoff", "systemctl"},
    "checkout": {".venv/bin/pytest", "PYTHON=python3.12", "make"},  # tests/packaging/test_checkout.py
    "known": {"etcdutl", "kubeadm", "kubectl", "kubelet"},  # tests/e2e/test_programs.py
    "archive": {"tar"},  # tests/integration/test_shared_images.py
    "seal": {"openssl"},  # tests/integration/test_trust_seal.py
}
_COMMAND = re.compile(r"([A-Z]+=\S+ )?[a-z.][\w./-]+ (?![-=<>]+ ).+")


class Block(NamedTuple):
    """A fenced block: what it is, and its text without the indentation."""

    kind: str
    text: str


def read_code_blocks(name: str) -> Iterator[Block]:
    """The blocks of a page, in order."""
    for indent, language, where, text in _FENCE.findall(PAGES[name].read_text(encoding="utf-8")):
        yield Block(f"{language} {where}".strip(), re.sub(f"^{indent}", "", text, flags=re.MULTILINE))


def read_inline_commands(name: str) -> Iterator[str]:
    """What looks like a command in the sentences and tables of a page, in order."""
    text = _FENCE.sub("", PAGES[name].read_text(encoding="utf-8"))
    for code in re.findall(r"`([^`]+)`", text):
        if _COMMAND.fullmatch(command := " ".join(code.split())):
            yield command


def inline_commands_for(where: str, *names: str) -> list[str]:
    """Those of the pages, or of all of them, that are typed there; each once."""
    found = (command for name in names or PAGES for command in read_inline_commands(name))
    return list(dict.fromkeys(each for each in found if each.split()[0] in COMMANDS_BY_CONTEXT[where]))
