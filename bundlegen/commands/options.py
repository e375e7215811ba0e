"""Definitions of all operands and options. An option has the same meaning in every command that accepts it."""

from __future__ import annotations

from typing import Final, NamedTuple


class Option(NamedTuple):
    """A command-line option.

    Attributes:
        name: The name, including the leading dashes.
        metavar: The placeholder for the value, or "" if the option is a flag.
        description: The help text.
        default: The default value, as shown in the help. :class:`Arguments` supplies the actual default.
        variable: The environment variable that supplies the value if the option is not given.
    """

    name: str
    metavar: str
    description: str
    default: str = ""
    variable: str = ""

    @property
    def syntax(self) -> str:
        """The name followed by the placeholder, such as ``--pki DIR``."""
        return f"{self.name} {self.metavar}".strip()

    @property
    def help_text(self) -> str:
        """The description followed by the default, if there is one."""
        default = f"${self.variable}" if self.variable else self.default
        return f"{self.description} (default: {default})" if default else self.description


PATH_METAVARS: Final = ("DIR", "FILE", "KEY")
"""The placeholders of values that are paths."""

OPTIONS_ALLOWING_EMPTY_VALUE: Final = ("--name",)
"""Options whose value the command validates itself, with a more specific message."""

REPEATABLE_OPTIONS: Final = ("--lost",)
"""Options that may be given several times. The usage of their command lists them, followed by an ellipsis."""

OPERANDS: Final = {
    "NAME=ADDRESS": "a host's name and IP address, such as infra0=10.0.0.6",
    "SPEC": "the specification file, such as cluster.yaml",
    "HOST": "the name of a host in the specification",
    "OPERATION": "the command to preview: renew, replace, adopt, restore or rotate-ca (default: preview build)",
    "BUNDLE": "a bundle, such as infra0.run",
    "PATH": "a bundle, a change directory, its ZIP file or a specification (default: cluster.yaml)",
    "DIR": "a directory",
    "FILE": "the backup to write",
    "OLD": "the earlier bundle, change directory, ZIP file or snapshot",
    "NEW": "the later bundle, change directory, ZIP file or snapshot",
    "CLUSTER": "a specification, or a cluster's name (default: cluster.yaml)",
    "CHANGE": "a specification, a change directory, its change.json, or a cluster's output directory "
    "(default: cluster.yaml)",
    "RECEIPT": "a receipt, or a directory to search for receipts",
    "REPORT": "a report from a host, or a directory to search for reports",
    "NAME": "the schema to print (default: the specification's)",
    "SHELL": "bash, zsh or fish",
}

OPTIONS: Final = {
    option.name: option
    for option in (
        Option("--from", "FILE", "convert a kubeadmcfg.yaml, a ClusterConfiguration or an etcd Pod manifest"),
        Option("--name", "NAME", "name of the cluster", "etcd"),
        Option("--kubernetes-version", "VERSION", "version of kubelet and kubeadm on the hosts, such as 1.35.9"),
        Option(
            "--production",
            "",
            "write the recommended setup: nightly snapshots, health and maintenance timers, signed bundles without "
            "secrets, and an encrypted CA key that no host gets",
        ),
        Option(
            "--create-signing-key",
            "",
            "also create allowed_signers and a signing key, which later commands use "
            "(requires --production and --file)",
        ),
        Option("--file", "FILE", "write to this new file instead of standard output"),
        Option(
            "--arch",
            "ARCH",
            "CPU architecture of the hosts: amd64, arm64, ppc64le or s390x",
            "the cluster's, or else this machine's",
        ),
        Option("--output", "DIR", "output directory for bundles", "out"),
        Option("--pki", "DIR", "directory of the PKI stores", "pki"),
        Option("--change", "NAME", "name of an existing change, such as 2-configure"),
        Option(
            "--amend",
            "NAME",
            "withdraw this change and all later ones, then build with its options",
        ),
        Option("--within", "DURATION", "treat certificates as due if they expire within this time, such as 60d"),
        Option("--existing", "", "require an existing PKI store; never create a CA"),
        Option("--exit-code", "", "exit with status 8 if there are changes"),
        Option("--files", "", "also list every file and certificate"),
        Option("--lines", "", "also show the changed lines of the installer"),
        Option("--effects", "", "print the code with which the bundle may change its host"),
        Option("--task", "NAME", "with --effects: print the code of this task or verb instead"),
        Option("--by", "HOST", "let HOST remove members whose machines are down"),
        Option("--now", "", "rotate in one round, with downtime; use this if the CA is compromised or has expired"),
        Option("--stolen", "HOSTS", "never certify the known keys of these hosts again; separate names with commas"),
        Option("--snapshot", "FILE", "snapshot to restore, or sha256:CHECKSUM for a snapshot that is on the hosts"),
        Option("--test-on", "ADDRESS", "only test the snapshot, on this spare machine"),
        Option("--lost", "HOST", "treat this host's machine or data as permanently lost; can be repeated"),
        Option("--lost-passphrase", "", "treat the passphrase of the CA key as lost"),
        Option("--accept-loss", "", "proceed despite the data loss that this command names"),
        Option("--ticket", "ID", "ticket number; also writes the ZIP file to attach"),
        Option("--reason", "TEXT", "reason for the change, for the change record"),
        Option("--requester", "WHO", "who requested the change, for the change record"),
        Option("--window", "TEXT", "maintenance window, for the change record"),
        Option("--jobs", "N", "keys to generate in parallel", "one per CPU"),
        Option("--seal", "", "seal this change although pki.seal is false"),
        Option(
            "--ca-passphrase-file",
            "FILE",
            "read the CA key's passphrase from FILE",
            variable="BUNDLEGEN_CA_PASSPHRASE_FILE",
        ),
        Option(
            "--passphrase-file",
            "FILE",
            "read the backup's passphrase from FILE",
            variable="BUNDLEGEN_BACKUP_PASSPHRASE_FILE",
        ),
        Option("--restore", "FILE", "restore this backup instead of writing one"),
        Option("--check", "CLUSTER", "only exit with status 6 if this cluster's store has no current backup"),
        Option("--encrypt-ca-key", "", "encrypt the key of a new CA with a passphrase"),
        Option(
            "--sign-key",
            "KEY",
            "sign SHA256SUMS with this SSH private key instead of the one that init created; for a key in ssh-agent, "
            "give its .pub",
            variable="BUNDLEGEN_SIGN_KEY",
        ),
        Option("--allow-unsigned", "", "drop an earlier signature or --require-signer"),
        Option("--require-signer", "ID", "make golden images run only bundles signed by ID (requires --base)"),
        Option("--base", "", "also build base.run, the bundle for golden images, which contains no secrets"),
        Option("--thin", "", "put binaries and images in payload.tar.gz only"),
        Option("--embed-payload", "", "put all binaries and images in every bundle"),
        Option("--split", "SIZE", "also write bundles as parts of at most SIZE, e.g. 10M"),
        Option("--extension", "EXT", "file extension for ticket attachments, such as txt"),
        Option("--previous", "DIR", "change directory or ZIP file to compare the first change with"),
        Option("--source-date", "", "date new certificates by SOURCE_DATE_EPOCH, even if it is over a day from now"),
        Option("--replace", "", "build again under the same name, and overwrite"),
        Option("--new", "", "build a new change, even if the command repeats one that is less than a day old"),
        Option("--at", "DATE", "check certificate validity at DATE", "now"),
        Option(
            "--full", "", "fail if any content cannot be checked, even if a signature or the history vouches for it"
        ),
        Option("--allowed-signers", "FILE", "file of trusted signing keys; see ssh-keygen(1)"),
        Option("--signer", "ID", "require a valid signature by ID, an identity in the allowed signers file"),
        Option("--store-key", "FILE", "require a valid signature by the store whose store.pub is FILE"),
        Option("--metrics", "FILE", "write metrics for node-exporter's textfile collector"),
        Option("--json", "", "print the result as JSON"),
        Option("--quiet", "", "print only errors and requested output"),
        Option("--verbose", "", "print a traceback for errors"),
    )
}

OPTION_GROUPS: Final = {
    "Change record": ("--ticket", "--reason", "--requester", "--window"),
    "Delivery": ("--thin", "--embed-payload", "--split", "--extension"),
    "Protection": ("--sign-key", "--allow-unsigned", "--seal", "--encrypt-ca-key", "--ca-passphrase-file"),
    "Golden images": ("--base", "--require-signer", "--allowed-signers"),
    "Automation": (
        *("--amend", "--replace", "--existing", "--previous", "--jobs", "--source-date"),
        *("--json", "--quiet", "--verbose"),
    ),
}
"""The headings under which the help of a command with many options lists them. The other options come first."""
