"""A machine, as the steps of a recovery leave it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bundlegen import layout
from bundlegen.recovery.assessment import problems
from bundlegen.recovery.assessment.cluster_state import Survey
from bundlegen.recovery.inputs.report import Report
from bundlegen.steps import Purpose, Target


@dataclass
class ApiServerState:
    """An API server, as the steps so far have left it.

    Attributes:
        endpoints: The addresses of the members that it connects to.
        wanted_endpoints: Those in the newest bundle that its machine has run.
        is_stopped: Whether its manifest was moved away, or kubelet is not running.
        has_outdated_ca: Whether it has to restart to read the CA certificate that a step has installed.
        may_have_old_config: Whether a step has started it on data in which kubeadm's ConfigMap may be outdated.
        is_unverified: Whether it has failed or a step has changed it, and no step has waited for it since.
        were_remedies_applied: Whether the steps have the remedies of its host's checks.
    """

    endpoints: frozenset[str]
    wanted_endpoints: frozenset[str]
    is_stopped: bool = False
    has_outdated_ca: bool = False
    may_have_old_config: bool = False
    is_unverified: bool = False
    were_remedies_applied: bool = False

    @property
    def needs_link(self) -> bool:
        """Whether it or kubeadm may not use the installed members and CA."""
        return self.endpoints != self.wanted_endpoints or self.has_outdated_ca or self.may_have_old_config

    def note_link(self) -> None:
        """Note the effect of ``link``, which also waits for an API server that is not stopped."""
        self.endpoints = self.wanted_endpoints
        self.has_outdated_ca = self.may_have_old_config = self.is_unverified = False

    def note_start(self) -> None:
        """Note that a step has started it."""
        self.is_stopped = False
        self.may_have_old_config = self.is_unverified = True


@dataclass(eq=False)
class Machine:
    """A machine, as the steps so far have left it.

    Attributes:
        change_number: The number of the installed change, or 0 if the store does not have it.
        open_change: The name of the change whose run was interrupted, if any.
        expected_data: The value of ``--expect-data``. Empty if the data is unknown, or a step has replaced it.
        has_foreign_history: Whether its installed change is not in the store, so that a bundle must ignore it.
        is_blank: Whether it is known to have no bundle installed, so that report.run can tell it whom to trust.
        has_verifier: Whether a bundle has installed a bundlegen-apply on it that requires the signature of a person.
        has_store_key: Whether it has an intact one that accepts the signature of this store instead.
        enrolled_verifier: The checksum of what its bundlegen-apply trusts, if that has preceded its first bundle.
        signers_step: The command and the purpose of the last step that has named the trusted keys on it.
        has_current_installer: Whether it is known to have a complete copy of the installer that report.run contains.
        has_new_install: Whether a step has run a bundle on it.
        has_edited_files: Whether its bundle needs ``--ignore edits``.
        lacks_settings: Whether it has skipped a change, which its newest bundle includes only while it is stopped.
        was_stopped: Whether a step has stopped its etcd.
        foreign_certificates: The modified certificates and keys. They must be moved aside before a bundle runs.
        known_codes: The numbers of the unlock codes that it is known to remember.
        api_server: The API server, if the machine is a control plane that has one.
        files: The source of each file that has been copied to it, by name.
    """

    target: Target
    report: Report | None
    change_number: int = 0
    open_change: str = ""
    expected_data: str = ""
    has_foreign_history: bool = False
    is_blank: bool = False
    has_verifier: bool = False
    has_store_key: bool = False
    enrolled_verifier: str = ""
    signers_step: tuple[str, Purpose] | None = None
    has_payload: bool = False
    has_current_installer: bool = False
    has_used_enrollment: bool = False
    has_new_install: bool = False
    has_edited_files: bool = False
    lacks_settings: bool = False
    was_stopped: bool = False
    foreign_certificates: Sequence[str] = ()
    known_codes: set[int] = field(default_factory=set)
    api_server: ApiServerState | None = None
    files: dict[str, Path] = field(default_factory=dict)

    @property
    def guard(self) -> list[str]:
        """The option with which the host refuses a step if its data is not the one that the plan has seen."""
        return ["--expect-data", self.expected_data] if self.expected_data else []


def describe_machine(survey: Survey, target: Target, report: Report | None, *, is_restore: bool) -> Machine:
    """Return a machine before any step. One without a report is assumed to be up to date, unless it is lost."""
    is_adopted = survey.timeline.needs_adoption
    if report is None:
        if target.name in survey.lost or survey.timeline.find_newest_change(target.name) is None:
            return Machine(target, None, expected_data="none", is_blank=True)
        number = 0 if is_adopted else survey.timeline.current.number
        return Machine(
            target,
            None,
            number,
            has_foreign_history=is_adopted,
            has_verifier=survey.site.history.has_installed_verifier(target.name),
            has_payload=True,
            known_codes=_list_known_codes(survey, target.name, number),
            api_server=_describe_api_server(survey, target, None),
        )
    number, installed = 0, report.installed
    if installed is not None and installed.host == target.name and not is_adopted:
        number = layout.parse_change_number(installed.change) or 0
    if report.interrupted_change:
        number = min(number, (layout.parse_change_number(report.interrupted_change) or 1) - 1)
    return Machine(
        target,
        report,
        change_number=number,
        known_codes=_list_known_codes(survey, target.name, number),
        open_change=report.interrupted_change,
        expected_data=_format_expected_data(survey, target, report, is_restore=is_restore),
        has_foreign_history=is_adopted and (installed is not None or report.data is not None),
        has_verifier=installed is not None and installed.has_verifier and not _has_damaged_verifier(report),
        has_store_key=not is_adopted and _has_store_key(survey, report),
        is_blank=installed is None and not report.interrupted_change and not report.unmounted,
        enrolled_verifier=report.verifier,
        has_edited_files=bool(report.edited_files) or report.has_code("damaged-binaries"),
        lacks_settings=any(run.code == "configuration" for run in report.list_failed_runs("install")),
        foreign_certificates=_list_certificates_to_move(report, is_adopted=is_adopted),
        api_server=_describe_api_server(survey, target, report),
        has_payload=not problems.needs_bundle(report) or (report.is_rejoining and report.has_payload),
        # An interrupted run may have installed only a part of its files.
        has_current_installer=installed is not None and installed.has_same_installer and not report.interrupted_change,
    )


def _list_known_codes(survey: Survey, host: str, number: int) -> set[int]:
    """Return the code of the last change up to ``number`` that gave the host one. It may have skipped the others."""
    changes = (change for change in reversed(survey.site.changes) if change.number <= number)
    change = next((change for change in changes if host in change.code_numbers), None)
    return {change.code_numbers[host]} if change is not None and change.remembers_codes else set()


def _list_certificates_to_move(report: Report, *, is_adopted: bool) -> list[str]:
    """Return the foreign certificates and keys, unless a new store adopts the CA that has issued them."""
    paths = problems.list_foreign_certificates(report)
    adopts_ca = is_adopted and report.installed is not None and bool(report.installed.ca_fingerprint)
    return [] if adopts_ca and any(path.endswith("/ca.crt") for path in paths) else paths


def _has_store_key(survey: Survey, report: Report) -> bool:
    """Return whether a report leaves no doubt that bundlegen-apply accepts what the store signs."""
    installed = report.installed
    if installed is None or installed.has_verifier or report.interrupted_change or _has_damaged_verifier(report):
        return False
    return installed.signing_key in survey.site.signing_keys


def _has_damaged_verifier(report: Report) -> bool:
    """Return whether bundlegen-apply or its list of keys is missing or modified."""
    return any(problems.is_file_damaged(report, path) for path in (layout.ALLOWED_SIGNERS, layout.APPLY_COMMAND))


def _describe_api_server(survey: Survey, target: Target, report: Report | None) -> ApiServerState | None:
    members = frozenset(survey.timeline.current.members.values())
    if report is None:
        return ApiServerState(members, members) if target in survey.control_planes else None
    if report.api_server is None:
        return None
    is_stopped = report.api_server.is_parked or not report.is_kubelet_active
    endpoints = frozenset(report.api_server.etcd_addresses)
    has_outdated_ca = problems.needs_api_server_restart(report)
    # A problem of etcd hides any other reason for which the API server fails.
    is_unverified = report.has_failed("api-server") and any(member.reason for member in survey.members)
    return ApiServerState(endpoints, members, is_stopped, has_outdated_ca, is_unverified=is_unverified)


def _format_expected_data(survey: Survey, target: Target, report: Report, *, is_restore: bool) -> str:
    """Name the data, and also its position unless a quorum may advance that before the step runs."""
    data = report.data
    if data is None:
        # etcd keeps serving from memory after its data directory was deleted. The host then checks the quorum itself.
        return "" if report.etcd.is_running else "none"
    is_member = survey.has_own_data(report) and target.address in survey.voters
    may_advance = is_member and not is_restore and (report.etcd.is_running or report.is_kubelet_active)
    if report.etcd.has_leader or may_advance or data.position == (0, 0):
        return f"{data.cluster_id}:{data.member_id}"
    return f"{data.cluster_id}:{data.member_id}:{data.term}:{data.index}"
