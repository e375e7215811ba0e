"""The table of commands, from which the parser, ``--help``, the manual page and shell completion are generated."""

from __future__ import annotations

import re
from typing import Final, NamedTuple


class CommandDefinition(NamedTuple):
    """The syntax and the help text of one command.

    Attributes:
        command: The name of the command.
        operands: The operands, in docopt's usage syntax.
        summary: A one-line description for the list of commands.
        description: Further text for the command's own help page.
        options: The options that the command accepts, other than ``paired_options``.
        paired_options: Two options that must be given together or not at all.
        summarized_options: Further options, which the help only names because other commands describe them.
        operand_help: Pairs of an operand and its description, where that differs from the general one.
        module: The module that implements the command, if it is not named after the command.
        grammar: The operands for docopt, if it cannot match ``operands``. It does not backtrack.
    """

    command: str
    operands: str
    summary: str
    description: str
    options: tuple[str, ...] = ()
    paired_options: tuple[str, ...] = ()
    summarized_options: tuple[str, ...] = ()
    operand_help: tuple[tuple[str, str], ...] = ()
    module: str = ""
    grammar: str = ""

    @property
    def module_name(self) -> str:
        """The full name of the module that implements the command."""
        return f"bundlegen.commands.{self.module or self.command.replace('-', '_')}"


_DIRECTORY_OPTIONS: Final = ("--output", "--pki")
_REPORTING_OPTIONS: Final = ("--json", "--quiet", "--verbose")
BUILD_OPTIONS: Final = (
    "--amend",
    *_DIRECTORY_OPTIONS,
    *("--ticket", "--reason", "--requester", "--window"),
    *("--jobs", "--replace", "--sign-key", "--allow-unsigned", "--seal", "--split", "--extension", "--source-date"),
    *("--thin", "--embed-payload"),
    "--ca-passphrase-file",
    *_REPORTING_OPTIONS,
)
"""The options of every command that builds a change."""

COMMAND_DEFINITIONS: Final = {
    definition.command: definition
    for definition in (
        CommandDefinition(
            "init",
            "[NAME=ADDRESS...]",
            "generate a commented cluster.yaml for the given hosts",
            "Prints the specification, or writes it to a new file with --file. The other commands read "
            "cluster.yaml by default, so use that name. With --production, also prints the commands that complete "
            "the setup: a signing key, the downloads, the hosts' enrollment and an encrypted CA key. With --from, "
            "takes the settings and, unless you name any, the hosts from a file, and lists what it could not carry "
            "over and what it assumed.",
            (
                *("--from", "--name", "--kubernetes-version", "--production", "--create-signing-key", "--file"),
                *("--quiet", "--verbose"),
            ),
        ),
        CommandDefinition(
            "enroll",
            "[SPEC] [PATH...]",
            "collect the public keys of hosts that generate their own keys",
            "For a specification with pki.keys: host. Without PATH, writes out/<cluster>/enroll/enroll.run, which "
            "generates private keys on a host and writes their public halves to HOST.enroll.json. With PATH, imports "
            "these files, or the directories that contain them, and prints fingerprints to compare with those that "
            "the hosts printed. If any file is refused, imports nothing and exits with status 6.",
            (*_DIRECTORY_OPTIONS, "--stolen", "--sign-key", *_REPORTING_OPTIONS),
            operand_help=(("PATH", "an enrollment file, or a directory that contains them"),),
        ),
        CommandDefinition(
            "build",
            "[SPEC...]",
            "build the next change: bundles and a change record",
            "Builds the change that brings the cluster from the state recorded in the PKI store to the state in the "
            "specification. If they match, rebuilds the latest change. Missing keys and certificates are generated "
            "and saved in the store. The directory out/<cluster>/<change>/ is created atomically. With the same "
            "version of bundlegen, the same specification and store produce the same bytes.",
            (
                *("--change", "--existing", "--by", "--previous", "--base", "--require-signer", "--allowed-signers"),
                "--encrypt-ca-key",
                *BUILD_OPTIONS,
            ),
        ),
        CommandDefinition(
            "renew",
            "[SPEC...] [HOST...]",
            "issue new keys and certificates from the current CA",
            "Builds a bundle for each host that you name, or for all hosts by default. The bundles can run in any "
            "order and restart nothing. With --within, nothing is written unless a certificate is due. If you have "
            "also edited the specification, run bundlegen build first.",
            ("--within", "--new", *BUILD_OPTIONS),
            module="build",
        ),
        CommandDefinition(
            "replace",
            "SPEC HOST",
            "replace a failed member, or change a member's address",
            "Issues new keys for the host and builds a bundle that removes the failed member and adds a new one, "
            "initially as a learner. If the host still has its data and only its address changed, the existing "
            "member is kept. Nothing restarts on the other hosts.",
            ("--new", *BUILD_OPTIONS),
            module="build",
        ),
        CommandDefinition(
            "adopt",
            "SPEC",
            "take over a cluster that was set up without bundlegen",
            "Builds the first change for a running cluster. The specification must describe that cluster, and "
            "pki.ca must point to its CA. Each bundle compares the host with the specification and refuses to run "
            "if they differ. Otherwise, it installs new certificates and bundlegen's files without restarting etcd.",
            BUILD_OPTIONS,
            module="build",
        ),
        CommandDefinition(
            "restore",
            "SPEC",
            "restore a snapshot, or move an existing cluster in",
            "Builds bundles that stop all members, move their data aside and start a new cluster from a snapshot, "
            "possibly on other hosts. All writes made after the snapshot are lost. As a cluster's first change, it "
            "moves an existing etcd to new hosts. Only then can you omit --snapshot, and give the snapshot to the "
            "bundles when they run. With --test-on, neither the cluster nor its store changes.",
            (
                "--snapshot",
                "--accept-loss",
                "--test-on",
                "--new",
                "--base",
                "--require-signer",
                "--allowed-signers",
                "--encrypt-ca-key",
                *BUILD_OPTIONS,
            ),
            module="build",
        ),
        CommandDefinition(
            "rotate-ca",
            "SPEC...",
            "replace the CA, in two rounds",
            "Run this command once per round. Round 1 creates a new CA and installs certificates that are valid "
            "under both the old and the new CA; nothing restarts. Round 2 makes the hosts trust only the new CA; "
            "etcd restarts on one host at a time. The change record explains how to update the control planes "
            "between the rounds. If pki.ca holds a renewed certificate for the same key, one round "
            "without downtime is enough.",
            ("--now", "--new", "--encrypt-ca-key", *BUILD_OPTIONS),
            module="build",
        ),
        CommandDefinition(
            "report",
            "[SPEC...]",
            "write the script that describes a machine for diagnose",
            "Writes out/<cluster>/report/report.run. On any machine, that script writes HOST.report.txt. With "
            "pki.keys: host, it also enrolls the machine. This command needs neither the store nor the downloads.",
            (*_DIRECTORY_OPTIONS, "--sign-key", *_REPORTING_OPTIONS),
        ),
        CommandDefinition(
            "diagnose",
            "[SPEC] [REPORT...] [--lost HOST]...",
            "find out what is wrong, and print the steps that recover it",
            "Reads the specification, the store and the hosts' reports, and changes nothing. If it needs more reports, "
            "it prints how to get them. --snapshot must name a file. --sign-key is checked against the keys that the "
            "hosts trust, and passed on to the printed commands. The CA's passphrase is needed if pki.ca names an "
            "encrypted file that no build has read yet. "
            "Exits with status 0 if the cluster is healthy, and with status 6 otherwise.",
            (
                *("--lost", "--lost-passphrase", "--accept-loss", "--snapshot", *_DIRECTORY_OPTIONS),
                *("--sign-key", "--ca-passphrase-file", *_REPORTING_OPTIONS),
            ),
        ),
        CommandDefinition(
            "withdraw",
            "SPEC",
            "cancel the latest change, if no host has run it",
            "Marks the change as withdrawn in the history and deletes its change directory. Its number is not "
            "reused. Do not withdraw a change that a host has run: bundlegen can detect that only if you have "
            "imported the host's receipt. To correct the change, edit the specification or the options, and build "
            "again with the command that withdraw prints.",
            ("--change", *_DIRECTORY_OPTIONS, *_REPORTING_OPTIONS),
        ),
        CommandDefinition(
            "plan",
            "[SPEC...] [OPERATION [HOST...]]",
            "preview the next change without writing anything",
            "Prints a summary: what changed in the specification, which hosts get a bundle, what restarts on them, "
            "and how many certificates would be issued. Add --files for the full details. Given the options of "
            "the command that it previews, it names the same outcome as that command.",
            (
                *_DIRECTORY_OPTIONS,
                *("--files", "--exit-code", "--existing", "--by", "--within", "--base", "--source-date"),
                "--ca-passphrase-file",
                *_REPORTING_OPTIONS,
            ),
            summarized_options=(
                *("--change", "--now", "--snapshot", "--new", "--previous", "--require-signer", "--allowed-signers"),
                *("--accept-loss", "--test-on", "--encrypt-ca-key"),
                *BUILD_OPTIONS,
            ),
        ),
        CommandDefinition(
            "downloads",
            "[SPEC]",
            "print a script that downloads the binaries and images",
            "Run the script on a machine with internet access. It downloads kubelet, kubeadm, containerd, runc and the "
            "container images, checks their checksums, and prints the lines to add to the specification. The bundles "
            "then install everything that a bare host needs.",
            ("--arch", "--pki", "--quiet", "--verbose"),
        ),
        CommandDefinition(
            "payload",
            "[SPEC]",
            "write the shared file with the binaries and images",
            "Writes OUTPUT/CLUSTER/payload.tar.gz for the latest change, without building a new one. Any bundle of "
            "that change can take what its host lacks from this file, which contains no secrets. The items come from "
            "the downloads or, if those are gone, from earlier changes in the output directory.",
            (*_DIRECTORY_OPTIONS, "--change", *_REPORTING_OPTIONS),
        ),
        CommandDefinition(
            "images",
            "[SPEC...]",
            "print commands that download the required container images",
            "Run the printed commands on a machine with internet access.",
            ("--pki", *_REPORTING_OPTIONS),
        ),
        CommandDefinition(
            "inspect",
            "BUNDLE [--allowed-signers FILE --signer ID]",
            "show the contents of a bundle or an etcd snapshot",
            "Runs nothing in a bundle, and exits with status 6 if it fails the checks of verify. For a snapshot, shows "
            "its members, etcd version, revision and size, about when it was taken, and the number of Kubernetes "
            "objects of each kind, and exits with status 6 if its checksum is missing or incorrect.",
            ("--effects", "--task", "--store-key", "--pki", "--json", "--verbose"),
            paired_options=("--allowed-signers", "--signer"),
            operand_help=(("BUNDLE", "a bundle, such as infra0.run, a change directory, its ZIP file, or a snapshot"),),
        ),
        CommandDefinition(
            "extract",
            "BUNDLE DIR [--allowed-signers FILE --signer ID]",
            "unpack a bundle into a new directory without running it",
            "Exits with status 6 if the bundle fails the checks of verify, but unpacks it if it is readable.",
            ("--store-key", "--pki", "--quiet", "--verbose"),
            paired_options=("--allowed-signers", "--signer"),
            operand_help=(
                ("BUNDLE", "a bundle, such as infra0.run or FILE.zip/infra0.run"),
                ("DIR", "the directory to create"),
            ),
        ),
        CommandDefinition(
            "verify",
            "[PATH...] [--allowed-signers FILE --signer ID]",
            "check bundles and change directories without running them",
            "Checks checksums, the signature, certificates, keys and file modes, and that each file matches what "
            "bundlegen generates. For a change or its ZIP file, also prints who signed it, whether any secret is "
            "readable, and the checksum for the approval. Exits with status 6 if a check fails. A change from another "
            "version can be checked only in part, which fails unless a trusted signature or the history in the PKI "
            "store vouches for it. If that store knows the cluster, it must have the change. If it has only store.pub, "
            "that file must vouch for the change. Given a specification, checks that cluster's latest change in the "
            "output directory. Expired certificates fail only that check, or one with --at.",
            ("--at", "--full", "--store-key", *_DIRECTORY_OPTIONS, *_REPORTING_OPTIONS),
            paired_options=("--allowed-signers", "--signer"),
        ),
        CommandDefinition(
            "audit",
            "DIR [--allowed-signers FILE --signer ID]",
            "list the private keys in bundles, and say if they may be attached",
            "Says for each bundle whether its keys are readable, sealed or absent, and searches the other files for "
            "keys, unlock codes and snapshots. Exits with status 6 if a change fails the checks of verify, hosts "
            "share a key, a file cannot be searched, or there is a secret that no build has written. The readable keys "
            "of an unsealed change do not affect the status.",
            ("--store-key", "--pki", "--json", "--verbose"),
            paired_options=("--allowed-signers", "--signer"),
            operand_help=(("DIR", "a directory, the ZIP file of a change, or a bundle"),),
        ),
        CommandDefinition(
            "diff",
            "OLD NEW [--allowed-signers FILE --signer ID]",
            "compare two bundles, changes or snapshots",
            "Shows what would change on the hosts, and which functions of the installer differ. OLD and NEW can also "
            "be two copies of install.sh. For snapshots, shows which Kubernetes objects a restore of OLD would remove, "
            "bring back or revert. Exits with status 1 if there are differences. Otherwise, exits with status 6 "
            "if a side fails the checks of verify or is a snapshot without a checksum, and with status 0 if not.",
            ("--lines", "--store-key", "--pki", "--json", "--verbose"),
            paired_options=("--allowed-signers", "--signer"),
        ),
        CommandDefinition(
            "unlock-codes",
            "[CLUSTER...]",
            "show the unlock codes for sealed bundles",
            "Prints the codes on the terminal, or writes them to a new private file with --file. The output is a "
            "header line, then one line per host with its name and its code, separated by spaces. With several "
            "clusters, each line starts with the cluster's name. With --change, "
            "the codes are those of that change instead of the current ones.",
            ("--pki", "--change", "--file", "--quiet", "--verbose"),
        ),
        CommandDefinition(
            "encrypt-ca-key",
            "[CLUSTER]",
            "encrypt the CA key in the PKI store, or change its passphrase",
            "Prompts for the new passphrase, and for the current one if there is one. With --ca-passphrase-file, the "
            "first line is the new passphrase, and the second line is the current one. Afterward, commands that issue "
            "certificates need the passphrase. For a new cluster, use bundlegen build --encrypt-ca-key instead.",
            ("--pki", "--ca-passphrase-file", "--quiet", "--verbose"),
        ),
        CommandDefinition(
            "reconcile",
            "[CHANGE] RECEIPT...",
            "import the hosts' receipts, and report what is still open",
            "Given a specification, imports the accepted receipts into the store, so that later commands know which "
            "hosts have run a change. With pki.keys: host, this includes the hosts' next keys. Then judges the latest "
            "change, and each earlier one whose receipts or directory it has found. Exits with status 6 if one of them "
            "is open, if a receipt is rejected, or if a host has run a withdrawn or unknown change. Given a change "
            "directory or change.json, judges only that change, and imports the receipts only if you add --pki. For "
            "each change with a ticket, keeps CLUSTER-CHANGE.closing.txt up to date, the page that closes the ticket, "
            "next to its ZIP file. It never replaces a page that you have edited. "
            "Several specifications can come before the receipts.",
            (*_DIRECTORY_OPTIONS, "--metrics", "--json", "--verbose"),
            grammar="RECEIPT...",
        ),
        CommandDefinition(
            "status",
            "[CLUSTER...]",
            "list clusters and their expiry dates, most urgent first",
            "For each cluster, shows the latest change, how many hosts have run it according to the imported "
            "receipts, the earliest certificate expiry and the CA's expiry. If you name clusters, also lists their "
            "hosts, and their changes for an audit. "
            "Does not modify the store. Exits with status 6 if anything expires within 30 days (or the time "
            "given with --within), if a store has forked or is out of date, or if a host lacks a change that a built "
            "one needs, and with status 4 if a store cannot be read.",
            ("--pki", "--within", "--metrics", *_REPORTING_OPTIONS),
            operand_help=(("CLUSTER", "a specification, or a cluster's name (default: all clusters)"),),
        ),
        CommandDefinition(
            "backup",
            "[SPEC] [FILE]",
            "write an encrypted backup of the store, or restore one",
            "Writes the store, the specification, and its allowed signers and external CA to FILE, encrypted and "
            "authenticated under a passphrase. Checks that the file opens, and names what it leaves out. Replaces "
            "only an earlier backup of the same store, whose passphrase it keeps. With --restore, writes these files "
            "into the working directory, and overwrites nothing. To save the data of etcd, see bundlegen help backups.",
            ("--restore", "--check", "--pki", "--passphrase-file", "--quiet", "--verbose"),
        ),
        CommandDefinition(
            "packer",
            "[SPEC]",
            "write Packer templates that bake base.run into golden images",
            "The templates are written to out/<cluster>/packer/. With --base, also writes base.run there, which "
            "works at any time and builds no change.",
            (*_DIRECTORY_OPTIONS, "--base", "--sign-key", "--replace", *_REPORTING_OPTIONS),
        ),
        CommandDefinition(
            "schema",
            "[NAME]",
            "print the JSON Schema of the specification or of an output",
            "Without NAME, prints the schema of the specification, for use in editors. NAME can be change (for "
            "change.json), receipt, enrollment, facts (in a report), or history (for a line of changes.jsonl). For the "
            "--json output on a host, use preflight, health or hygiene. For the --json output of a command, use the "
            "command's name, such as plan.",
            ("--verbose",),
        ),
        CommandDefinition(
            "completion",
            "SHELL",
            "print a completion script for bash, zsh or fish",
            "The bundlegen package installs these scripts. If you use the standalone binary with bash, save the "
            "script as ~/.local/share/bash-completion/completions/bundlegen",
            ("--verbose",),
        ),
        CommandDefinition(
            "manual", "", "print the manual page", "To read it, run: bundlegen manual | man -l -", ("--verbose",)
        ),
    )
}

COMMAND_GROUPS: Final = {
    "Create a cluster": ("init", "downloads", "build"),
    "Change it (edit the specification, then build again)": ("plan", "withdraw", "reconcile"),
    "Maintain it": ("status", "backup", "renew", "rotate-ca"),
    "Recover it": ("diagnose", "report", "replace", "restore"),
    "Take over an existing cluster (restore can also move one in)": ("adopt",),
    "Deliver binaries and images": ("packer", "payload", "images"),
    "Protect keys": ("enroll", "encrypt-ca-key", "unlock-codes"),
    "Check bundles": ("verify", "inspect", "diff", "audit", "extract"),
    "Reference": ("schema", "manual", "completion"),
}
"""The commands by task, in the order of ``--help``."""


def list_options(definition: CommandDefinition) -> tuple[str, ...]:
    """Return the names of all options that a command accepts."""
    return tuple(dict.fromkeys((*definition.paired_options, *definition.options, *definition.summarized_options)))


def list_operands(definition: CommandDefinition) -> tuple[str, ...]:
    """Return the names of a command's operands in order, without brackets or ellipses."""
    operand_syntax = definition.operands.partition(" [--")[0]
    return tuple(word.strip("[].") for word in operand_syntax.split())


def list_required_operands(definition: CommandDefinition) -> tuple[str, ...]:
    """Return the names of a command's mandatory operands in order."""
    required_syntax = re.sub(r"\[.*\]\.*", "", definition.operands)
    return tuple(word.strip(".") for word in required_syntax.split())
