"""The origin of a bundle or a change: a trusted signature, or the history in a store.

Anyone can make a bundle name another version of bundlegen, which this one cannot regenerate. A check that was only
partial therefore passes only if one of these vouches for the bytes.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from bundlegen import layout
from bundlegen.errors import StoreError, VerificationError
from bundlegen.reader.change_files import ChangeFiles, load_change_files
from bundlegen.store import history_file
from bundlegen.store.entries import EarlierBuild, HistoryEntry
from bundlegen.system.files import file_sha256
from bundlegen.verify import signature
from bundlegen.verify.check_bundle import BundleCheckResult

UNVOUCHED: Final = (
    "was checked only in part, and neither a trusted signature nor the store's history vouches for it; "
    "add --allowed-signers FILE --signer ID, or --pki DIR"
)
_BuildKey: TypeAlias = tuple[str, str] | frozenset[str]
"""What identifies a build: the kind and the checksum of one of its files, or the checksums of all its bundles."""


class Origin(NamedTuple):
    """What is known about where some bytes come from.

    Attributes:
        voucher: What vouches for them, such as "the signature of ops", or an empty string.
        faults: The evidence that the user has demanded and that is lacking, worded to follow the name of the file.
    """

    voucher: str = ""
    faults: tuple[str, ...] = ()


class OriginCheck:
    """The signers and the stores that the user trusts."""

    def __init__(self, pki: Path, *, requires_history: bool, allowed: Path | None = None, signer: str = "") -> None:
        """Raise UsageError if the allowed signers file does not exist."""
        signature.require_allowed_signers_file(allowed)
        self._pki, self._requires_history, self._allowed, self._signer = pki, requires_history, allowed, signer

    def find_origin(self, path: Path, checksum: str = "", *, is_partial: bool) -> Origin:
        """Return the origin of a bundle, or of the SHA256SUMS file in a change directory.

        Args:
            path: The bundle or the directory. The caller must compare the files in a directory with their checksums.
            checksum: The checksum of the bundle, if the caller has read it.
            is_partial: Whether its content was checked only in part. Otherwise, only what is demanded is looked up.
        """
        if not (is_partial or self._requires_history or self._allowed):
            return Origin()
        directory = path if path.is_dir() else path.absolute().parent
        checksum = "" if path.is_dir() else checksum or file_sha256(path) or "unreadable"
        files = None
        with suppress(VerificationError):
            files = load_change_files(directory)
        if files is not None and checksum and checksum not in files.checksums.values():
            files = None
        is_signed = self._is_signed(files)
        # A store next to the files may have arrived with them.
        may_use_history = self._requires_history or not self._pki.resolve().is_relative_to(directory.resolve())
        store = self._find_store(files, checksum) if may_use_history else None
        faults = []
        if self._allowed is not None and not is_signed:
            faults.append(f"is not signed by {self._signer}")
        if self._requires_history and store is None:
            faults.append(f"is not part of a current change in any history in {self._pki}")
        if is_signed:
            return Origin(f"the signature of {self._signer}", tuple(faults))
        return Origin("" if store is None else f"the history in {store}", tuple(faults))

    def _is_signed(self, files: ChangeFiles | None) -> bool:
        if files is None or self._allowed is None:
            return False
        try:
            files.read(layout.SIGNATURE_FILE)
        except VerificationError:
            return False
        signature_file = files.directory / layout.SIGNATURE_FILE
        return not signature.check_signature(files.content, signature_file, self._allowed, self._signer)

    def _find_store(self, files: ChangeFiles | None, checksum: str) -> Path | None:
        """Return a store with a build that has written ``files``, or the bundle with this checksum."""
        keys: list[_BuildKey] = [("bundle", checksum)]
        if files is not None:
            keys.append(("sums", sha256(files.content).hexdigest()))
        if files is not None and not checksum:
            names = (name for name in files.checksums if name.endswith(layout.BUNDLE_SUFFIX))
            keys.append(frozenset(files.checksums[name] for name in names))
        return next((self._stores[key] for key in keys if key in self._stores), None)

    @cached_property
    def _stores(self) -> dict[_BuildKey, Path]:
        stores: dict[_BuildKey, Path] = {}
        for store, build in _load_builds(self._pki):
            bundles = frozenset(bundle.sha256 for bundle in build.hosts.values())
            for checksum in bundles:
                stores.setdefault(("bundle", checksum), store)
            # The first releases recorded only the hosts' bundles.
            stores.setdefault(("sums", build.sums) if build.sums else bundles, store)
        return stores


def judge_bundle(result: BundleCheckResult, origins: OriginCheck) -> BundleCheckResult:
    """Return the check of a bundle with what vouches for it. If it was partial and nothing does, that is a fault."""
    bundle, is_partial = result.bundle, bool(result.unproven)
    voucher, faults = origins.find_origin(bundle.path, bundle.sha256, is_partial=is_partial)
    if is_partial and not voucher and not result.faults:
        faults += (f"declares bundlegen {result.made_by[:40]}, so it {UNVOUCHED}",)
    return result._replace(
        faults=(*result.faults, *(f"it {fault}" for fault in faults)), voucher=voucher if is_partial else ""
    )


def describe_voucher(voucher: str) -> str:
    """Return why a partial check has passed, worded to follow the name of the file."""
    return f"was checked only in part, but {voucher} vouches for it"


def _load_builds(pki: Path) -> Iterator[tuple[Path, HistoryEntry | EarlierBuild]]:
    """Yield each store with the builds of its active changes. A store that cannot be read vouches for nothing."""
    with suppress(OSError):
        for path in sorted(pki.glob(f"*/{history_file.HISTORY_FILE}")):
            with suppress(OSError, StoreError):
                for change in history_file.load_history(path.parent).changes:
                    yield path.parent, change
                    yield from ((path.parent, build) for build in change.earlier_builds)
