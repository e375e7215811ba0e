"""The pages of the manual and the commands on them, all of which are run by tests.

The info string of a fenced block specifies its kind: ``sh`` runs on the workstation, ``sh host`` on a host,
and ``sh checkout`` in a clone of bundlegen. ``sh printed`` is a step that the preceding workstation command prints;
tests/integration/test_manual.py compares the two. ``yaml`` is a fragment of cluster.yaml that replaces the fields of
the same names. ``sh script`` is an example for the reader to adapt. tests/support/manual_coverage.py names the test for
each of those, and for each file in examples/.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from tests.lint.tree import project_files, text_of
from tests.support.builds import ROOT

PAGES = {
    page.name: page for page in (ROOT / "README.md", ROOT / "CONTRIBUTING.md", *sorted((ROOT / "docs").rglob("*.md")))
}
BLOCK_KINDS = {
    *("sh", "sh host", "sh printed", "sh checkout", "sh script"),
    *("yaml", "yaml other", "text"),
}
_FENCE = re.compile(r"^( *)```(\S*) ?(.*?)\n(.*?)^\1```$\n?", re.MULTILINE | re.DOTALL)

# tests/e2e/test_air_gap_guide.py also runs the host blocks of these pages, on three real members.
E2E_PAGES = {"recovery.md", "routine-care.md", "troubleshooting.md"}
PROTECTIONS_PAGE = "protect-bundles.md"  # tests/shell/test_host_keys_page.py
PROTECTED_SECTION = "Create a cluster with all three"
INSTALL_PAGE = "install.md"  # tests/packaging/test_install_page.py, and the air gap test for the single file.

# The contexts in which inline commands are tested, with the commands that belong to each.
COMMANDS_BY_CONTEXT = {
    "workstation": {"bundlegen"},  # tests/integration/test_manual.py
    # tests/shell/test_printed.py
    "host": {"bash", "bundlegen-health", "journalctl", "systemctl"},
    "checkout": {".venv/bin/pytest", "PYTHON=python3.12", "make"},  # tests/packaging/test_checkout.py
    "known": {"etcdutl", "kubeadm", "kubectl", "kubelet"},  # tests/e2e/test_programs.py
    "etcdctl": {"bundlegen-etcdctl"},  # tests/e2e/test_air_gap_guide.py
    "seal": {"openssl"},  # tests/integration/test_sealed_changes.py
}
_COMMAND = re.compile(r"([A-Z]+=\S+ )?[a-z.][\w./-]+ (?![-=<>]+ ).+")


TYPE_PASSPHRASE = 'openssl() { command openssl "$@" -pass pass:typed-at-the-prompt; }'
"""A shell function that stands in for whoever answers the prompt of OpenSSL for a backup of 0.12."""


def format_backup_unpacking(archive: str) -> str:
    """Return the manual's command that unpacks ``archive``, a backup of 0.12, into the working directory."""
    [command] = (block.text for block in read_code_blocks("backups.md") if "backup.tar.gz.enc" in block.text)
    return f"{TYPE_PASSPHRASE}; {re.sub('~/[^ ]+', archive, command.strip())}"


class Block(NamedTuple):
    """A fenced block, with its kind and its dedented text."""

    kind: str
    text: str


def read_code_blocks(name: str, section: str = "") -> Iterator[Block]:
    """Return the fenced blocks of a page in order, or only those between the heading ``section`` and the next one."""
    page = PAGES[name].read_text(encoding="utf-8")
    if section:
        page = re.split(rf"\n##+ {re.escape(section)}\n", page)[1].partition("\n##")[0]
    return _parse_blocks(page)


def list_sections(name: str) -> Iterator[tuple[str, list[Block]]]:
    """Yield each heading of a page with its fenced blocks. The text before the first one has an empty heading."""
    _, *parts = re.split(r"^##+ (.*)\n", "## \n" + PAGES[name].read_text(encoding="utf-8"), flags=re.MULTILINE)
    for heading, text in zip(parts[::2], parts[1::2], strict=True):
        yield heading, list(_parse_blocks(text))


def _parse_blocks(markdown: str) -> Iterator[Block]:
    for indent, language, qualifier, text in _FENCE.findall(markdown):
        yield Block(f"{language} {qualifier}".strip(), re.sub(f"^{indent}", "", text, flags=re.MULTILINE))


def read_example(name: str) -> str:
    """Return the text of a file in examples/."""
    return (ROOT / "examples" / name).read_text(encoding="utf-8")


def list_default_steps() -> list[Block]:
    """Return the commands that describe a cluster with the defaults, download its files, build and install it."""
    return list(read_code_blocks("production.md"))


def list_protected_steps() -> list[Block]:
    """Return the blocks that create a cluster with every protection, whose snapshots are copied off the hosts."""
    init, download, *steps, reconcile = read_code_blocks(PROTECTIONS_PAGE, PROTECTED_SECTION)
    program, _, snapshot = read_code_blocks("backups.md", "Copy snapshots off the host")
    return [init, download, program, *steps, snapshot, reconcile]


def read_first_command(page: str, section: str) -> str:
    """Return the first block of workstation commands in a section."""
    return next(text for kind, text in read_code_blocks(page, section) if kind == "sh")


def stay_in_directory(text: str) -> str:
    """Return a block without the line that makes a directory, for a test that has a directory of its own."""
    return re.sub(r"^mkdir \S+ && cd \S+\n", "", text)


def adapt_host_block(text: str, directory: str) -> str:
    """Return a block's commands for root, with ``directory`` in place of any directory on the USB drive."""
    text = re.sub(r"(\S+) \| grep CHECKSUM &&\s+", r"\1 | grep $(sha256sum \1 | cut -c -32) && ", text)
    return re.sub(r"/mnt/usb/[\w-]+", directory, text.replace("sudo ", ""))


def read_inline_commands(name: str) -> Iterator[str]:
    """Yield the code spans of a page that look like commands, in order, and as root would type them."""
    text = _FENCE.sub("", PAGES[name].read_text(encoding="utf-8"))
    if text.startswith("<!-- Generated"):
        return  # These code spans come from comments and descriptions, which name commands but do not prescribe them.
    for code in re.findall(r"`([^`]+)`", text):
        if _COMMAND.fullmatch(command := re.sub("^sudo (/usr/local/sbin/)?", "", " ".join(code.split()))):
            yield command


def inline_commands_for(context: str, *names: str) -> list[str]:
    """Return the unique inline commands for a context, from the named pages or else from all pages."""
    commands = (command for name in names or PAGES for command in read_inline_commands(name))
    return list(dict.fromkeys(command for command in commands if command.split()[0] in COMMANDS_BY_CONTEXT[context]))


def list_help_pointers() -> list[str]:
    """Return the topics that follow "bundlegen help" in messages, generated files and the manual."""
    files = [file for file in project_files() if file.parts[0] in ("bundlegen", "templates", "examples")]
    texts = [*map(text_of, files), *(page.read_text(encoding="utf-8") for page in PAGES.values())]
    # A topic is one word. The examples of a search have several.
    topics = re.findall(
        r"bundlegen help ([a-z0-9][\w./-]*\w)(?![\w./-]*\w| [a-z]+ [a-z]+(?:$|`))", "\n".join(texts), re.M
    )
    return sorted(set(topics))
