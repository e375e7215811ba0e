"""The origin of a bundle or a change: a trusted signature, or the history in a store.

Anyone can build a change that is consistent in itself, or make a bundle name a version that this one cannot regenerate.
So a change is compared with the store whenever that knows its cluster, and a partial check passes only if something
vouches for the bytes. A voucher covers SHA256SUMS, and through it only the files that match their checksums.

Where a store has no readable history, as in a Git clone, its ``store.pub`` decides instead.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.errors import StoreError, UsageError
from bundlegen.pki.signatures import list_signers
from bundlegen.reader.change_files import ChangeFiles, UnreadableFileError, VerifyFinding
from bundlegen.store import history_file, signing_keys
from bundlegen.store.history import History
from bundlegen.store.lineage import list_current_builds, list_regenerations
from bundlegen.store.public_file import PublicFile, derive_public_file, load_public_file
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
        signer: The trusted person or store that has signed them, or an empty string.
    """

    voucher: str = ""
    findings: tuple[VerifyFinding, ...] = ()
    signer: str = ""


class _RecordedBuilds(NamedTuple):
    """The checksums of the SHA256SUMS files and of the bundles in some builds."""

    sums: frozenset[str]
    bundles: frozenset[str]
    bundles_without_sums: frozenset[frozenset[str]]


class _LocalStore(NamedTuple):
    """What the directory of the stores has about one cluster.

    Attributes:
        path: The directory of its store, which need not exist.
        builds: The builds in its history.
        public_file: The public file that follows from its history, or else the one in the directory.
        errors: Why a file that should decide cannot be read, by its path.
    """

    path: Path
    builds: _RecordedBuilds
    public_file: PublicFile | None
    errors: dict[Path, str]


class OriginCheck:
    """The signers and the stores that the user trusts.

    Args:
        pki: The directory of the stores, or None to compare with no store.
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
        pki: Path | None,
        source: Path,
        *,
        requires_history: bool = False,
        allowed: Path | None = None,
        signer: str = "",
        store_key: Path | None = None,
    ) -> None:
        self.store_key, self._named_file = store_key, store_key and load_public_file(store_key)
        signature.require_allowed_signers_file(allowed)
        self._pki, self._requires_history, self.allowed, self._signer = pki, requires_history, allowed, signer
        directory = source.parent if source.suffix == layout.BUNDLE_SUFFIX else source
        self._may_vouch = requires_history or not (pki and pki.resolve().is_relative_to(directory.resolve()))
        self._stores: dict[str, _LocalStore] = {}

    def check_store_signature(self, files: ChangeFiles, cluster: str, *, is_optional: bool = False) -> Origin:
        """Verify the store's signature of SHA256SUMS with the public file that the user has named, or that in ``pki``.

        Args:
            files: The change, or the SHA256SUMS file that lists a bundle or a script.
            cluster: The cluster that it names.
            is_optional: Whether it can be honest without that signature, like the base bundle of ``packer``.
        """
        try:
            keys = _list_store_signers(files)
        except UnreadableFileError as error:
            return Origin("", (VerifyFinding(layout.STORE_SIGNATURE_FILE, error.problem),))
        store = self._load_store(cluster)
        local_file, local_path = store.public_file, store.path / layout.STORE_PUBLIC_KEY
        local = _judge_signature(files, keys, local_file, local_path) if local_file else Origin()
        if self.store_key and (named_file := self._named_file):
            if local_file and named_file.key in local_file.retired_keys and not local.voucher:
                return local
            # The files of 0.12 list no changes. Only the private key proves that a history is that of the named store.
            if local_file and named_file.key not in keys and named_file.key in signing_keys.load_keys(store.path):
                named_file = named_file._replace(earlier_changes=local_file.earlier_changes)
            return _judge_signature(files, keys, named_file, self.store_key)
        if local.voucher:
            return local if self._may_vouch else Origin()
        # A history is more exact than a key, so it alone refuses a change.
        return Origin() if store.builds.bundles or (is_optional and not self._requires_history) else local

    def check_signer(self, files: ChangeFiles) -> Origin:
        """Verify a person's signature of SHA256SUMS. Raise ToolError if there is one, and ssh-keygen is missing."""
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
        return Origin(f"the signature of {self._signer}", signer=self._signer)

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
        store = self._load_store(cluster)
        path, builds = store.path / history_file.HISTORY_FILE, store.builds
        if store.errors:
            return Origin("", tuple(self._report_unreadable_file(where, *item) for item in store.errors.items()))
        listed = files.checksums if files else {}
        if bundle in builds.bundles or (files and sha256(files.content).hexdigest() in builds.sums):
            return Origin(f"the history in {store.path}" if self._may_vouch else "")
        if {
            value for name, value in listed.items() if name.endswith(layout.BUNDLE_SUFFIX)
        } in builds.bundles_without_sums:
            message = f"{path} has the checksums of its bundles, but not of its record; verify each bundle by itself"
            return Origin("", (VerifyFinding(where, message, "warning"),))
        if store.public_file and not builds.bundles:
            return Origin()
        if self._requires_history or (builds.bundles and not is_optional):
            message = (
                f"is not part of a current change in {path}, so it was altered, withdrawn, or built from another "
                "store; if a colleague has built it, get their store first"
            )
            return Origin("", (VerifyFinding(where, message),))
        return Origin()

    def _report_unreadable_file(self, where: str, path: Path, problem: str) -> VerifyFinding:
        # A store that is locked away from this user is as good as none.
        is_warning = (not os.access(path, os.R_OK) or _is_encrypted(path)) and not self._requires_history
        subject = "history" if path.name == history_file.HISTORY_FILE else "key"
        message = f"was not compared with the store's {subject}: {problem}"
        return VerifyFinding(where, message, "warning" if is_warning else "fault")

    def _load_store(self, cluster: str) -> _LocalStore:
        if self._pki is None:
            return _LocalStore(Path(), _index_current_builds(History()), None, {})
        if cluster not in self._stores:
            name = cluster if layout.is_safe_path(cluster) and "/" not in cluster else "-"
            self._stores[cluster] = _load_local_store(self._pki / name)
        return self._stores[cluster]


def _load_local_store(store: Path) -> _LocalStore:
    history_path, public_path = store / history_file.HISTORY_FILE, store / layout.STORE_PUBLIC_KEY
    history, public_file, errors = History(), None, {}
    try:
        if os.path.lexists(history_path):
            history = history_file.load_history(store)
    except StoreError as error:
        errors[history_path] = error.lines()[0]
    if history.latest is not None and history.latest.signing_key:
        # After a merge or a killed build, the file may still have a retired key.
        public_file = derive_public_file(history, history.latest.signing_key)
    elif os.path.lexists(public_path):
        try:
            public_file = load_public_file(public_path)
        except UsageError as error:
            if not (history.changes or errors):
                errors[public_path] = error.message
    return _LocalStore(store, _index_current_builds(history), public_file, errors)


def _list_store_signers(files: ChangeFiles) -> tuple[str, ...]:
    """Return the keys in the store's signature, or none if the files are honestly unsigned.

    Raises:
        UnreadableFileError: The signature is invalid, or is missing although the record names keys.
    """
    name, recorded = layout.STORE_SIGNATURE_FILE, files.record.get("signingKeys") or []
    if not files.content or not (recorded or os.path.lexists(files.directory / name)):
        return ()
    content = files.read(name)
    files.actual_checksums[name] = sha256(content).hexdigest()
    keys = list_signers(files.content, content)
    if not keys or (files.record and [*keys] != recorded):
        raise UnreadableFileError(files.directory / name, "is not a valid signature of SHA256SUMS")
    return keys


def _judge_signature(files: ChangeFiles, keys: tuple[str, ...], public_file: PublicFile, path: Path) -> Origin:
    """Return whether the public file at ``path`` vouches for the files that ``keys`` have signed, or else a fault."""
    name, store = layout.STORE_SIGNATURE_FILE, f"the store with {path}"
    if sha256(files.content).hexdigest() in public_file.earlier_changes:
        return Origin(store, signer=store if keys else "")
    if public_file.key in keys:
        # The last key of a change is the one that its hosts keep. The keys of a script have no order.
        is_outdated = bool(files.record) and keys[-1] != public_file.key
        message = (
            f"shows that the store has replaced the key in {path}; get the current {layout.STORE_PUBLIC_KEY} from the "
            "store's owner, because your copy also accepts the changes of anyone who has stolen the earlier key"
        )
        warnings = (VerifyFinding(name, message, "warning"),) if is_outdated else ()
        return Origin(f"the signature of {store}", warnings, store)
    if not keys:
        problem = f"is missing, so nothing shows that these files are from {store}; ask for the complete change"
    elif set(keys) & set(public_file.retired_keys):
        problem = (
            f"has no signature with the key in {path}, but one with a retired key, and the store does not list these "
            "files as an earlier change; they were withdrawn, are an outdated script, or were forged with a stolen key"
        )
    else:
        problem = (
            f"has no signature with the key in {path}, so it is from another store, or that copy does not cover it; "
            f"get the current {layout.STORE_PUBLIC_KEY} from the store's owner"
        )
    return Origin("", (VerifyFinding(name, problem),))


def describe_voucher(voucher: str) -> str:
    """Return why a partial check has passed, worded to follow the name of the file."""
    return f"was checked only in part, but {voucher} vouches for it"


def _is_encrypted(path: Path) -> bool:
    with suppress(OSError), open_regular_file(path) as stream:
        return bool(detect_encryption(stream.read(64)))
    return False


def _index_current_builds(history: History) -> _RecordedBuilds:
    builds = [build for entry in list_current_builds(history) for build in list_regenerations(entry)]
    bundles = [frozenset(bundle.sha256 for bundle in build.hosts.values()) for build in builds]
    return _RecordedBuilds(
        frozenset(build.checksums_digest for build in builds),
        frozenset().union(*bundles),
        frozenset(checksums for build, checksums in zip(builds, bundles, strict=True) if not build.checksums_digest),
    )
