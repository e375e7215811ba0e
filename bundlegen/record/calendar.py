"""Certificate renewal reminders as an iCalendar file (RFC 5545)."""

from __future__ import annotations

from datetime import UTC, timedelta

from bundlegen import __version__
from bundlegen.record.document import REMINDER_DAYS
from bundlegen.record.schema import ChangeRecord

_MAX_LINE_OCTETS = 75


def render_calendar(change: ChangeRecord) -> str:
    """Render ``renewal.ics``, with all-day events for the earliest certificate expiry and the reminders before it.

    The reminders are events because calendars drop the alarms of an imported file. Event IDs derive from the
    certificate's fingerprint, so importing the file twice creates no duplicates.
    """
    host = change.first_expiring_host
    expiry = host.first_expiry.astimezone(UTC)
    certificate = min(host.certificates, key=lambda candidate: (candidate.not_after, candidate.path))
    description = (
        f"The earliest certificate expiry in change {change.change} is {expiry:%Y-%m-%d} (host {host.name}). "
        "To renew the certificates without a restart, run: bundlegen renew cluster.yaml\n"
        "That does not renew the certificates of Kubernetes, which often expire at the same time. On each control "
        "plane, run: kubeadm certs check-expiration"
    )
    lines = [
        "BEGIN:VCALENDAR",
        "VERSION:2.0",
        f"PRODID:-//bundlegen//bundlegen {__version__}//EN",
        "CALSCALE:GREGORIAN",
    ]
    for days_ahead in (*REMINDER_DAYS, 0):
        start = expiry - timedelta(days=days_ahead)
        if days_ahead:
            title = f"Renew the certificates of etcd cluster {change.cluster}: they expire in {days_ahead} days"
        else:
            title = f"Earliest certificate expiry in etcd cluster {change.cluster}"
        lines += [
            "BEGIN:VEVENT",
            f"UID:{certificate.sha256_fingerprint[:16]}-{days_ahead}@{change.cluster}.bundlegen",
            f"DTSTAMP:{change.issued_at.astimezone(UTC):%Y%m%dT%H%M%SZ}",
            f"DTSTART;VALUE=DATE:{start:%Y%m%d}",
            f"DTEND;VALUE=DATE:{start + timedelta(days=1):%Y%m%d}",
            f"SUMMARY:{_escape_text(title)}",
            f"DESCRIPTION:{_escape_text(description)}",
            "TRANSP:TRANSPARENT",
            "END:VEVENT",
        ]
    return "".join(f"{_fold_line(line)}\r\n" for line in [*lines, "END:VCALENDAR"])


def _escape_text(text: str) -> str:
    return text.replace("\\", "\\\\").replace(";", "\\;").replace(",", "\\,").replace("\n", "\\n")


def _fold_line(line: str) -> str:
    """Fold an ASCII line into lines of at most 75 octets (RFC 5545, section 3.1)."""
    continuation_length = _MAX_LINE_OCTETS - 1
    starts = range(_MAX_LINE_OCTETS, len(line), continuation_length)
    return "\r\n ".join([line[:_MAX_LINE_OCTETS], *(line[start : start + continuation_length] for start in starts)])
