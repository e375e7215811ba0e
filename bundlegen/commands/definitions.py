"""What each command takes, as one table: from it come the pages of ``--help``, the parsing and the manual. Pure."""

from __future__ import annotations

from typing import Final, NamedTuple


class CommandDefinition(NamedTuple):
    """One command. ``operands``: as in the usage; ``text``: more than the ``summary`` says. ``pair``: options that need
    each other. ``older``: former options, and what they are called now. ``module``: the command that does this one
    too.
    """

    command: str
    operands: str
    summary: str
    description: str
    options: tuple[str, ...] = ()
    paired_options: tuple[str, ...] = ()
    option_aliases: tuple[tuple[str, str], ...] = ()
    module: str = ""


_MAKING: Final = ("--output", "--pki")
_TELLING: Final = ("--json", "--quiet", "--verbose")
_CHANGING: Final = (
    *_MAKING,
    *("--ticket", "--reason", "--requester", "--window"),
    *("--jobs", "--replace", "--sign-key", "--seal", "--shared-images", "--split", "--extension", "--source-date"),
    *_TELLING,
)
"""Of every command that makes a change."""

COMMAND_DEFINITIONS: Final = {
    page.command: page
    for page in (
        CommandDefinition(
            "init",
            "NAME=ADDRESS...",
            "write a commented cluster.yaml for these hosts",
            "It goes to standard output, or into the new file --file, which version 0.1 called --output.",
            ("--name", "--file", "--quiet", "--verbose"),
            option_aliases=(("--output", "--file"),),
        ),
        CommandDefinition(
            "build",
            "SPEC...",
            "make the next change: a bundle per host, and its record",
            "The change leads from what the store records to what the specification says; if nothing differs, it is "
            "the newest one again. Keys and certificates that the store lacks are issued and kept there. The folder "
            "out/<cluster>/<change>/ appears complete or not at all. The same specification and store give the same "
            "bytes.",
            (
                *("--change", "--existing", "--by", "--previous", "--base", "--require-signer", "--allowed-signers"),
                *_CHANGING,
            ),
        ),
        CommandDefinition(
            "renew",
            "SPEC... [HOST...]",
            "make new keys and certificates, under the same CA",
            "The next change: a bundle for each host that is named, or for all. Run them in any order; nothing "
            "restarts. Nothing is written if --within finds nothing to renew. If the specification was edited as well, "
            "build comes first.",
            ("--within", *_CHANGING),
            module="build",
        ),
        CommandDefinition(
            "replace",
            "SPEC HOST",
            "bring a lost member back, or one with another address",
            "The next change: new keys for the host, and a bundle that removes the lost member from the cluster and "
            "adds a new one, as a learner first. If its data is there and only its address has changed, it stays the "
            "same member. Nothing restarts on the other hosts.",
            _CHANGING,
            module="build",
        ),
        CommandDefinition(
            "adopt",
            "SPEC",
            "take over a cluster that was made by hand",
            "The first change of the cluster's store: the specification describes what runs, and pki.ca names its CA. "
            "Each bundle compares the two, and refuses if they differ. Then it gives the member new certificates, and "
            "puts bundlegen's files in place; etcd is not restarted.",
            _CHANGING,
            module="build",
        ),
        CommandDefinition(
            "restore",
            "SPEC",
            "restore the cluster from a snapshot",
            "The next change: bundles that stop all members, move their data aside, and start the cluster from the "
            "snapshot --snapshot, which is carried beside each bundle. The specification may have other hosts than "
            "before. What was written after the snapshot is lost.",
            ("--snapshot", *_CHANGING),
            module="build",
        ),
        CommandDefinition(
            "rotate-ca",
            "SPEC",
            "replace the CA: the next of two rounds",
            "The first call makes a new CA, and bundles with its certificates, which members accept that trust the old "
            "one; nothing restarts. After the bundles of the second call hosts trust the new CA alone; etcd restarts "
            "once, host by host. What control planes need between the two is in the change's folder.",
            ("--now", *_CHANGING),
            module="build",
        ),
        CommandDefinition(
            "withdraw",
            "SPEC",
            "take back the newest change, which no host has run",
            "The history says so from then on, and its folder in --output is removed. Its number is not used again.",
            ("--change", *_MAKING, *_TELLING),
        ),
        CommandDefinition(
            "plan",
            "SPEC... [OPERATION [HOST...]]",
            "print what the next change would do; writes nothing",
            "Which change it would be, what it would put where on which host, and which certificates it would issue.",
            (*_MAKING, "--exit-code", "--existing", "--by", "--within", "--base", "--source-date", *_TELLING),
        ),
        CommandDefinition(
            "images",
            "SPEC...",
            "list the container images that the hosts need",
            "With the commands that fetch them on a machine that has a network.",
            _TELLING,
        ),
        CommandDefinition(
            "inspect", "BUNDLE", "show what is in a bundle; runs nothing from it", "", ("--json", "--verbose")
        ),
        CommandDefinition(
            "extract",
            "BUNDLE DIR",
            "unpack a bundle into the new folder DIR; runs nothing from it",
            "",
            ("--quiet", "--verbose"),
        ),
        CommandDefinition(
            "verify",
            "PATH... [--allowed-signers FILE --signer ID]",
            "check bundles and change folders, without running them",
            "Sums, signature, certificates, keys, modes, and whether each file is what bundlegen makes. Exit code 6 if "
            "anything is wrong. Of a specification, its newest change in --output is checked, and whether that is what "
            "was built, if the history of its store is in --pki.",
            ("--at", "--output", "--pki", *_TELLING),
            paired_options=("--allowed-signers", "--signer"),
        ),
        CommandDefinition(
            "audit", "DIR", "show which private key is in which bundle below DIR", "", ("--json", "--verbose")
        ),
        CommandDefinition(
            "diff",
            "OLD NEW",
            "say what changes on the hosts from one change to another",
            "Exit code 0 if nothing changes, 1 if something does.",
            ("--json", "--verbose"),
        ),
        CommandDefinition(
            "unlock-codes",
            "CLUSTER",
            "show the unlock codes of sealed bundles",
            "On the terminal, or in the new private file --file, which version 0.1 called --output: a heading, then a "
            "line per host with its name, blanks, and its code.",
            ("--pki", "--file", "--quiet", "--verbose"),
            option_aliases=(("--output", "--file"),),
        ),
        CommandDefinition(
            "reconcile",
            "CHANGE RECEIPT...",
            "compare the receipts of the hosts with the change",
            "Says which host has run what. Exit code 6 unless every host has run its bundle and every receipt counts. "
            "With --pki, the store takes in the receipts that count: later changes then know what has run.",
            ("--pki", "--metrics", "--json", "--verbose"),
        ),
        CommandDefinition(
            "status",
            "[CLUSTER...]",
            "show every cluster of the store, what is due first on top",
            "The newest change, which hosts have run it by the receipts that reconcile took in, and when the first "
            "certificate and the CA expire; with names, each host as well. Writes nothing to the store. Exit code 6 if "
            "anything expires within 30 days (--within: another time), 4 if a store cannot be read.",
            ("--pki", "--within", "--metrics", *_TELLING),
        ),
        CommandDefinition(
            "packer",
            "SPEC",
            "write templates for Packer that bake base.run into images",
            "They go to out/<cluster>/packer/.",
            ("--output", "--pki", "--replace", *_TELLING),
        ),
        CommandDefinition(
            "schema",
            "[NAME]",
            "print the JSON Schema of the specification, for editors",
            "With a name, that of the file change.json (change), of a receipt (receipt), of a line of changes.jsonl "
            "(history), of what hosts say with --json (preflight, health, hygiene), or of what a command says with "
            "--json, such as plan.",
            ("--verbose",),
        ),
        CommandDefinition(
            "completion",
            "SHELL",
            "print what makes bash, zsh or fish complete commands and options",
            "The package installs it. For the one-file program: bundlegen completion bash > "
            "~/.local/share/bash-completion/completions/bundlegen",
            ("--verbose",),
        ),
        CommandDefinition(
            "manual", "", "print the manual page", "To read it: bundlegen manual | man -l -", ("--verbose",)
        ),
    )
}


def list_options(page: CommandDefinition) -> tuple[str, ...]:
    """The options that the command takes."""
    return (*page.paired_options, *page.options)


def list_operands(page: CommandDefinition) -> tuple[str, ...]:
    """The operands of the command, in order, as their names; the dots of one that repeats left out."""
    plain = page.operands.partition(" [--")[0]
    return tuple(word.strip("[].") for word in plain.split())


def list_required_operands(page: CommandDefinition) -> tuple[str, ...]:
    """Those of them that must be given: none in brackets."""
    return (
        list_operands(page)[: len(page.operands.partition("[")[0].split())]
        if "[" in page.operands
        else list_operands(page)
    )
