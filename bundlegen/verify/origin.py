"""The origin of a bundle or a change: a trusted signature, or the history in a store.

Anyone can build a change that is consistent in itself, or make a bundle name a version that this one cannot regenerate.
So a change is compared with the store whenever that knows its cluster, and a partial check passes only if something
vouches for the bytes. A voucher covers SHA256SUMS, and through it only the files that match their checksums.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.errors import StoreError
from bundlegen.pki.signatures import list_signers
from bundlegen.reader.change_files import ChangeFiles, UnreadableFileError, VerifyFinding
from bundlegen.store import history_file, signing_keys
from bundlegen.store.entries import EarlierBuild, HistoryEntry
from bundlegen.store.history import History
from bundlegen.store.lineage import list_payload_digests
from bundlegen.system.file_types import detect_encryption
from bundlegen.system.files import open_regular_file
from bundlegen.verify import signature

UNVOUCHED: Final = (
    "was checked only in part, and neither a trusted signature nor the store's history vouches for it; "
    "add --store-key FILE, or --allowed-signers FILE --signer ID, or --pki DIR"
)
_ARMOR: Final = re.compile(
    rb"-----BEGIN SSH SIGNATURE-----\n([A-Za-z0-9+/=]{70}\n)*[A-Za-z0-9+/=]{1,70}\n-----END SSH SIGNATURE-----\n"
)
"""A signature file as ssh-keygen writes it. When it verifies one, it ignores whatever follows."""


class Origin(NamedTuple):
    """One source of trust's verdict on the origin of a file.

    Attributes:
        voucher: What vouches for them, such as "the signature of ops", or an empty string.
        findings: The faults and the warnings.
    """

    voucher: str = ""
    findings: tuple[VerifyFinding, ...] = ()


class _RecordedBuilds(NamedTuple):
    """The checksums of the SHA256SUMS files and of the bundles in some builds."""

    sums: frozenset[str]
    bundles: frozenset[str]
    bundles_without_sums: frozenset[frozenset[str]]


class OriginCheck:
    """The signers and the stores that the user trusts.

    Args:
        pki: The directory of the stores.
        source: The path that the user has named. A store in its directory may have arrived with it.
        requires_history: Whether the user has named ``pki``, so that it is trusted, and must have the change.
        allowed: The allowed signers file. If given, a missing signature is a fault.
        signer: The identity in ``allowed`` that must have signed.
        store_key: The public file of the store that must have signed.

    Raises:
        UsageError: The allowed signers file does not exist, or ``store_key`` has no public key.
    """

    def __init__(
        self,
        pki: Path,
        source: Path,
        *,
        requires_history: bool = False,
        allowed: Path | None = None,
        signer: str = "",
        store_key: Path | None = None,
    ) -> None:
        self.store_key, self._public_key = store_key, store_key and signing_keys.load_public_key(store_key)
        signature.require_allowed_signers_file(allowed)
        self._pki, self._requires_history, self.allowed, self._signer = pki, requires_history, allowed, signer
        directory = source.parent if source.suffix == layout.BUNDLE_SUFFIX else source
        self._may_vouch = requires_history or not pki.resolve().is_relative_to(directory.resolve())
        self._builds: dict[str, _RecordedBuilds] = {}

    def check_signatures(self, files: ChangeFiles) -> Origin:
        """Verify the signatures of SHA256SUMS. Raise ToolError if a person has signed, and ssh-keygen is missing."""
        person, store = self._check_signer(files), self._check_store(files)
        return Origin(person.voucher or store.voucher, person.findings + store.findings)

    def _check_store(self, files: ChangeFiles) -> Origin:
        name, recorded = layout.STORE_SIGNATURE_FILE, files.record.get("signingKeys") or []
        if not (recorded or self.store_key or os.path.lexists(files.directory / name)):
            return Origin()
        try:
            content = files.read(name)
            files.actual_checksums[name] = sha256(content).hexdigest()
        except UnreadableFileError as error:
            return Origin("", (VerifyFinding(name, error.problem),))
        keys = list_signers(files.content, content)
        if not keys or (files.record and [*keys] != recorded):
            return Origin("", (VerifyFinding(name, "is not a valid signature of SHA256SUMS"),))
        if self.store_key is None:
            return Origin()
        if self._public_key not in keys:
            problem = f"has no signature with the key in {self.store_key}, so it is from another store or an earlier CA"
            return Origin("", (VerifyFinding(name, problem),))
        return Origin(f"the signature of the store with {self.store_key}")

    def _check_signer(self, files: ChangeFiles) -> Origin:
        name, path = layout.SIGNATURE_FILE, files.directory / layout.SIGNATURE_FILE
        if not os.path.lexists(path) and self.allowed is not None:
            remedy = "ask for a signed one or, if your team does not sign changes, omit --allowed-signers and --signer"
            problem = f"is missing: {self._signer} has not signed this change; {remedy}"
        elif not os.path.lexists(path):
            is_signed = files.record.get("signed") is True
            problem = f"is missing, although {layout.RECORD_JSON} states that the change is signed" if is_signed else ""
            return Origin("", (VerifyFinding(name, problem),) if problem else ())
        else:
            try:
                content = files.read(name)
                files.actual_checksums[name] = sha256(content).hexdigest()
                problem = "" if _ARMOR.fullmatch(content) else "is not a valid signature of SHA256SUMS"
            except UnreadableFileError as error:
                problem = error.problem
            problem = problem or signature.check_signature(files.content, path, self.allowed, self._signer)
        if problem:
            return Origin("", (VerifyFinding(name, problem),))
        if self.allowed is None:
            message = "is valid, but the signer was not checked; add --allowed-signers and --signer to check it"
            return Origin("", (VerifyFinding(name, message, "warning"),))
        return Origin(f"the signature of {self._signer}")

    def check_history(
        self, where: str, cluster: str, files: ChangeFiles | None, bundle: str = "", *, is_optional: bool = False
    ) -> Origin:
        """Compare a change or a bundle with the history of its cluster.

        Args:
            where: The name of the change or the bundle in findings.
            cluster: The cluster that it names.
            files: The change, or the SHA256SUMS file that lists the bundle.
            bundle: The checksum of the bundle, or empty for a change.
            is_optional: Whether it can be honest without being in the history, like the base bundle of ``packer``.
        """
        store = self._pki / (cluster if layout.is_safe_path(cluster) and "/" not in cluster else "-")
        path = store / history_file.HISTORY_FILE
        try:
            if cluster not in self._builds and os.path.lexists(path):
                self._builds[cluster] = _index_current_builds(history_file.load_history(store))
        except StoreError as error:
            # A store that is locked away from this user is as good as none.
            is_closed = not os.access(path, os.R_OK) or _is_encrypted(path)
            message = f"was not compared with the store's history: {error.lines()[0]}"
            is_warning = is_closed and not self._requires_history
            return Origin("", (VerifyFinding(where, message, "warning" if is_warning else "fault"),))
        builds = self._builds.get(cluster, _index_current_builds(History()))
        listed = files.checksums if files else {}
        if bundle in builds.bundles or (files and sha256(files.content).hexdigest() in builds.sums):
            return Origin(f"the history in {store}" if self._may_vouch else "")
        if {
            value for name, value in listed.items() if name.endswith(layout.BUNDLE_SUFFIX)
        } in builds.bundles_without_sums:
            message = f"{path} has the checksums of its bundles, but not of its record; verify each bundle by itself"
            return Origin("", (VerifyFinding(where, message, "warning"),))
        if self._requires_history or (builds.bundles and not is_optional):
            message = (
                f"is not part of a current change in {path}, so it was altered, withdrawn, or built from another "
                "store; if a colleague has built it, get their store first"
            )
            return Origin("", (VerifyFinding(where, message),))
        return Origin()


def describe_voucher(voucher: str) -> str:
    """Return why a partial check has passed, worded to follow the name of the file."""
    return f"was checked only in part, but {voucher} vouches for it"


def _is_encrypted(path: Path) -> bool:
    with suppress(OSError), open_regular_file(path) as stream:
        return bool(detect_encryption(stream.read(64)))
    return False


def _index_current_builds(history: History) -> _RecordedBuilds:
    builds = list(_list_current_builds(history))
    bundles = [frozenset(bundle.sha256 for bundle in build.hosts.values()) for build in builds]
    return _RecordedBuilds(
        frozenset(build.checksums_digest for build in builds),
        frozenset().union(*bundles),
        frozenset(checksums for build, checksums in zip(builds, bundles, strict=True) if not build.checksums_digest),
    )


def _list_current_builds(history: History) -> Iterator[HistoryEntry | EarlierBuild]:
    """Yield the builds of the active changes. A build that was repeated with the same bundles still counts."""
    digests = {change.number: list_payload_digests(change) for change in history.changes}
    for build in history.builds:
        if list_payload_digests(build) <= digests.get(build.number, set()):
            yield build
            yield from build.earlier_builds
