"""The models of a change's procedure, as ``change.json`` stores it. :mod:`bundlegen.procedure` computes it."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

from pydantic import Field

from bundlegen.record.base_model import RecordModel
from bundlegen.record.blocks import WILDCARD

StepPlace: TypeAlias = Literal["workstation", "host", "control-planes", "nodes", "old-etcd"]
StepKind: TypeAlias = Literal[
    # Before the change.
    "prepare-hosts",
    "confirm",
    "verify-files",
    "copy-files",
    "verify-approval",
    "unlock-codes",
    "join-parts",
    "trust-signers",
    "write-verifier",
    "verify-checksums",  # Only in records before 0.12.
    "copy-snapshot",
    # On the members. `bundle` also runs on control planes.
    "bundle",
    "uninstall",
    "wait-for-members",
    "take-snapshot",
    "roll-back-without-bundle",
    # On the control planes and the other nodes.
    "stop-api-server",
    "start-api-server",
    "restart-api-server",
    "set-endpoints",
    "link",
    "wait-for-api-server",
    "upload-config",
    "apply-config",
    "init-control-plane",
    "join-control-plane",
    "restart-runtime",
    "copy-credentials",
    "restart-kubelet",
    # After the change.
    "import-receipts",
    "withdraw",
    "back-up-store",
    "delete-snapshot",
    "delete-test",
    # A step that no reader treats specially.
    "other",
]

PLACE_NAMES: Final[dict[StepPlace, str]] = {
    "control-planes": "every control plane",
    "nodes": "every other Kubernetes node",
    "old-etcd": "each host that runs the old etcd as a systemd service",
}
"""The words for the machines that the specification does not list."""


class Action(RecordModel):
    """The part of a step that happens on one machine, or on all machines of a place that has no host names."""

    host: str = Field(default="", description="the name of the host if the place is host, or empty")
    address: str = ""
    command: str | None = Field(
        default=None,
        description="the shell command, or null if there is none; on a host, it runs as root in the directory that "
        "contains the bundle; on the workstation, it runs in the change directory",
    )
    copy_files: tuple[str, ...] = Field(
        default=(), description="the files of the change directory to copy to the host first"
    )
    copy_snapshot: str = Field(
        default="", description="the name under which to copy the snapshot to the host first, or empty"
    )
    fetch_files: tuple[str, ...] = Field(default=(), description="the files to fetch from the host afterward")


class Step(RecordModel):
    """One thing to do, on one or more machines. It is complete before the next step begins."""

    kind: StepKind = Field(default="other", description="what the step does, for programs; more kinds may be added")
    place: StepPlace = Field(
        description="host: the hosts that the actions name; control-planes, nodes and old-etcd: machines that the "
        "specification does not list"
    )
    description: str = Field(description="one sentence")
    note: str = Field(default="", description="what else to know; code is between backticks")
    actions: tuple[Action, ...] = Field(min_length=1, description="one for each host, in order")
    parallel: bool = Field(default=False, description="whether the actions may run at the same time")
    optional: bool = Field(default=False, description="whether the step is a check that the bundles also make")
    point_of_no_return: bool = Field(default=False, description="whether a rollback after this step loses writes")
    copies_client_key: bool = Field(
        default=False, description="whether the step gives the control planes a member's apiserver-etcd-client.key"
    )
    stops_member: bool = Field(
        default=False, description="whether the step stops a member although it is part of the preparation"
    )
    bundle_verb: str = Field(default="", description="the verb if each command runs the host's bundle, or empty")
    bundle_options: tuple[str, ...] = Field(default=(), description="the arguments that follow that verb")
    expected_output: tuple[str, ...] = Field(
        default=(), description=f"the lines that each command prints, if known; {WILDCARD} stands for any text"
    )
    exit_codes: tuple[int, ...] = Field(default=(0,), description="the exit statuses after which to continue")

    @property
    def hosts(self) -> tuple[str, ...]:
        """The names of the hosts, in order. Empty unless the place is ``host``."""
        return tuple(action.host for action in self.actions if action.host)

    @property
    def expected_result(self) -> str:
        """The expected result in one line."""
        lines = [line for line in self.expected_output if line != WILDCARD]
        if lines:
            return lines[-1]
        if all(action.command is None for action in self.actions):
            return "Done."
        return f"Exit status {' or '.join(map(str, self.exit_codes))}."


class Procedure(RecordModel):
    """The steps of a change, in order."""

    preparation: tuple[Step, ...] = Field(
        default=(), description="the steps that can precede the change window, unless they stop a member"
    )
    rehearsal: tuple[Step, ...] = Field(default=(), description="optional steps that try the change")
    implementation: tuple[Step, ...] = Field(default=(), description="the steps that make the change")
    verification: tuple[Step, ...] = Field(default=(), description="the steps that check the result")
    completion: tuple[Step, ...] = Field(default=(), description="the last steps, which update and back up the store")
    rollback: tuple[Step, ...] = Field(
        default=(), description="the steps that revert the change; each description says when it applies"
    )

    @property
    def steps(self) -> tuple[Step, ...]:
        """The steps that carry out the change, without the rehearsal, the completion and the rollback."""
        return (*self.preparation, *self.implementation, *self.verification)

    @property
    def required_steps(self) -> tuple[Step, ...]:
        """The steps that only the operator can do. The terminal, ``plan`` and the record number these."""
        return tuple(step for step in (*self.steps, *self.completion) if not step.optional)
