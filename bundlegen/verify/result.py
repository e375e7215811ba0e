"""The options and the result of the check of a bundle or a change."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal, NamedTuple

from bundlegen.errors import VerificationError
from bundlegen.reader.attachments import Attachments
from bundlegen.reader.change_files import ChangeFiles, VerifyFinding
from bundlegen.verify.check_bundle import BundleCheckResult


class CheckOptions(NamedTuple):
    """The extent of a check. Every byte is accounted for in any case, and compared with the store.

    Attributes:
        at: The time at which the certificates must be valid, or None to accept any dates.
        regenerates: When to regenerate the bundles and the record. ``if-unknown`` leaves that out for a change that the
            store's history has, whose build has done it.
        requires_voucher: Whether a partial check fails unless a signature or the history vouches for the files.
        requires_full_check: Whether a partial check fails in any case.
        accepts_expiry: Whether certificates that have expired by ``at`` get only a warning.
        keeps_contents: Whether the bundles in the result must have the content of all their files.
    """

    at: datetime | None = None
    regenerates: Literal["always", "if-unknown", "never"] = "always"
    requires_voucher: bool = True
    requires_full_check: bool = False
    keeps_contents: bool = False
    accepts_expiry: bool = False


@dataclass
class CheckResult:
    """The proven and the unproven claims of a check.

    Attributes:
        attachments: The files that were checked.
        is_change: Whether the path is an entire change, as opposed to one file.
        findings: The faults and the warnings.
        bundles: The bundles that could be read, including those with faults.
        files: The listed files of a change, unless its SHA256SUMS is unreadable.
        voucher: What vouches for the files, or an empty string. Nothing vouches for files with a fault.
        signer: The trusted person or store that has signed them, or an empty string.
        obstacles: Why the files of a change must not be attached to a ticket, by file name. A stray secret is a fault
            too, but the readable keys that a build has written are not.
        error: Why a single file is not a bundle that this version can read.
        is_script: Whether that is because the file is ``enroll.run`` or ``report.run``.
    """

    attachments: Attachments
    is_change: bool
    findings: list[VerifyFinding] = field(default_factory=list)
    bundles: list[BundleCheckResult] = field(default_factory=list)
    files: ChangeFiles | None = None
    voucher: str = ""
    signer: str = ""
    obstacles: dict[str, str] = field(default_factory=dict)
    error: VerificationError | None = None
    is_script: bool = False

    @property
    def failures(self) -> list[VerifyFinding]:
        """The findings that make the check fail."""
        return [finding for finding in self.findings if finding.fatal]

    @property
    def is_partial(self) -> bool:
        """Whether some content was not checked."""
        return any(finding.is_partial for finding in self.findings)

    def require_bundles(self) -> list[BundleCheckResult]:
        """Return the bundles. Raise VerificationError if there are none, with the reason."""
        if self.bundles:
            return self.bundles
        reason = f": {self.failures[0]}" if self.failures else ""
        raise self.error or VerificationError(
            f"{self.attachments.original} contains no bundles{reason}", hint="specify a bundle or a change"
        )
