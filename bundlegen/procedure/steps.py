"""Constructors for steps, and the steps that most procedures share.

Each function returns a list, which is empty if there is no host to do the step on. The expected output quotes lines
that the installer prints (``templates/install``). End-to-end tests run the commands on real hosts and compare it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeVar, Unpack

from typing_extensions import TypedDict

from bundlegen import layout
from bundlegen.procedure.outline import BundleHost, Outline, OutlineHost
from bundlegen.record.blocks import WILDCARD
from bundlegen.record.bundle_commands import (
    DIRECTORY_COMMAND,
    SIGNED_RUNNER,
    format_directory_command,
    format_installed_command,
)
from bundlegen.record.procedure import Action, Step, StepKind, StepPlace
from bundlegen.record.visit import WRITE_BACK_VERBS

PREFLIGHT_PASSED_LINE: Final = "No check forbids this bundle. Nothing was changed."
INSTALLED_LINE: Final = f"Installed. {WILDCARD}"
ROLLED_BACK_LINE: Final = "Done: the changes were undone on this host."

_Host = TypeVar("_Host", bound=OutlineHost)


class StepOptions(TypedDict, total=False):
    """The optional fields of :class:`~bundlegen.record.procedure.Step`."""

    kind: StepKind
    note: str
    parallel: bool
    optional: bool
    point_of_no_return: bool
    copies_client_key: bool
    stops_member: bool
    expected_output: tuple[str, ...]
    exit_codes: tuple[int, ...]


def do_actions(actions: Sequence[Action], description: str, **options: Unpack[StepOptions]) -> list[Step]:
    """Return a step that consists of ``actions`` on named hosts."""
    return [Step(place="host", description=description, actions=tuple(actions), **options)] if actions else []


def do_on_hosts(
    hosts: Sequence[_Host],
    description: str,
    command: str | Callable[[_Host], str] | None = None,
    **options: Unpack[StepOptions],
) -> list[Step]:
    """Return a step on named hosts. Without a command, only a person can do it."""
    actions = [
        Action(host=host.name, address=host.address, command=command(host) if callable(command) else command)
        for host in hosts
    ]
    return do_actions(actions, description, **options)


def do_at(place: StepPlace, description: str, command: str | None = None, **options: Unpack[StepOptions]) -> list[Step]:
    """Return a step on the workstation, or on machines that the specification does not list."""
    return [Step(place=place, description=description, actions=(Action(command=command),), **options)]


def do_on_control_planes(
    change: Outline, description: str, command: str | None = None, **options: Unpack[StepOptions]
) -> list[Step]:
    """Return a step on every control plane, by name if the specification lists them."""
    if change.control_planes:
        return do_on_hosts(change.control_planes, description, command, **options)
    return do_at("control-planes", description, command, **options)


def run_bundles(
    change: Outline,
    hosts: Sequence[BundleHost],
    description: str,
    verb: str = "install",
    *arguments: str,
    fetch_files: tuple[str, ...] = (),
    is_installed: bool = False,
    **options: Unpack[StepOptions],
) -> list[Step]:
    """Return a step in which each host runs its bundle.

    Args:
        change: The change.
        hosts: The hosts, in order.
        description: The description of the step.
        verb: The installer's verb.
        *arguments: The options and operands of that verb.
        fetch_files: The files that the bundle writes, and that the operator takes along.
        is_installed: Whether the hosts have installed this change, so that its signer applies.
        **options: The other fields of the step.
    """
    words = " ".join(arguments if verb == "install" else (verb, *arguments))
    actions = []
    for host in hosts:
        command = _format_run(change, host, words, is_installed=is_installed)
        actions.append(Action(host=host.name, address=host.address, command=command, fetch_files=fetch_files))
    last_line = {"install": INSTALLED_LINE, "preflight": PREFLIGHT_PASSED_LINE, "rollback": ROLLED_BACK_LINE}.get(verb)
    options.setdefault("kind", "bundle")
    expected_output = options.setdefault("expected_output", (WILDCARD, last_line) if last_line else ())
    # The apply command also says where it has left the receipts.
    writes_back = verb in WRITE_BACK_VERBS and any(DIRECTORY_COMMAND in str(action.command) for action in actions)
    if writes_back and expected_output[-1:] not in ((), (WILDCARD,)):
        options["expected_output"] = (*expected_output, WILDCARD)
    steps = do_actions(actions, description, **options)
    return [step.model_copy(update={"bundle_verb": verb, "bundle_options": arguments}) for step in steps]


def _format_run(change: Outline, host: BundleHost, words: str, *, is_installed: bool) -> str:
    """Return the command that runs a host's bundle with the verb and options in ``words``."""
    if change.next_signer if is_installed and change.signer else change.has_verifier(host):
        return format_directory_command(words)
    # Without the script, sh verifies no signature.
    runner = f"sh {SIGNED_RUNNER}" if change.signer and not is_installed else "sh"
    return f"{runner} {host.bundle} -- {words}" if words else f"{runner} {host.bundle}"


def format_verb_command(change: Outline, host: BundleHost, *words: str) -> str:
    """Return the command that runs a verb of the installer's copy on a host, with or without this change."""
    return format_installed_command(change.cluster, *words, has_verifier=change.has_verifier(host))


def make_optional(steps: Sequence[Step]) -> list[Step]:
    """Mark steps as checks that the bundles also make, so that only the record shows them."""
    return [step.model_copy(update={"optional": True}) for step in steps]


def expect_line(line: str) -> tuple[str, ...]:
    """Return the expected output of a command that prints ``line`` among others."""
    return (WILDCARD, line, WILDCARD)


def wait_for_members(
    change: Outline, hosts: Sequence[OutlineHost], description: str = "Check the health of the cluster.", note: str = ""
) -> list[Step]:
    """Return the step in which ``hosts`` check that all members are healthy."""
    return do_on_hosts(
        hosts,
        description,
        f"{layout.HEALTH_COMMAND} --cluster --wait 60",
        kind="wait-for-members",
        note=note,
        parallel=True,
        expected_output=(WILDCARD, f"The cluster {change.cluster} is healthy: all members answer."),
    )
