"""The reader for the files that hosts wrote, as they come back on a USB drive or as attachments.

Every file ends up in the result: as a document, as damaged, or as unused with the reason.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.errors import UsageError
from bundlegen.host_files.documents import HostDocument, Kind, describe_json_error, find_documents
from bundlegen.system.archives import ArchiveMember, unpack
from bundlegen.system.file_types import decode_text, diagnose_non_text
from bundlegen.system.files import FileTooLargeError, read_small_file
from bundlegen.system.text import sanitize_line, truncate_list

MAX_FILE_BYTES: Final = 16 << 20
_HIDDEN: Final = "is a hidden file, which is read only if you specify it"

# Any program writes JSON files, so only the directory or the time in the name marks a receipt. The record of a change
# counts too, so that a drive on which no host has left a receipt yet is reported as incomplete, not as a wrong path.
_RECEIPT_PATH: Final = rf".*/(({layout.RECEIPTS_DIR}/|\d{{8}}T\d{{6}}Z-)[^/]*\.json|{re.escape(layout.RECORD_JSON)})"


class _KindInfo(NamedTuple):
    singular: str
    plural: str
    path_pattern: str


_KINDS: Final[dict[Kind, _KindInfo]] = {
    "report": _KindInfo("a report", "reports", rf".*{re.escape(layout.REPORT_SUFFIX)}"),
    "receipt": _KindInfo("a receipt", "receipts", _RECEIPT_PATH),
    "enrollment": _KindInfo("an enrollment file", "enrollment files", rf".*{re.escape(layout.ENROLLMENT_SUFFIX)}"),
}


class HostFile(NamedTuple):
    """A document that a host wrote.

    Attributes:
        name: Its name for messages. That includes its path in an archive, and its line if the file has several.
        path: The file on disk that contains it.
        text: Its JSON. A receipt has the white space that its host wrote.
        is_one_of_several: Whether the file contains other documents of this kind.
    """

    name: str
    path: Path
    text: str
    is_one_of_several: bool = False


class UnusedFile(NamedTuple):
    """A file that was not used.

    Attributes:
        name: Its name, which is safe to print.
        reason: Why, worded to follow the name, as in ``is empty``.
        kind: What it contains instead, if that is another kind of document.
    """

    name: str
    reason: str
    kind: Kind | None = None

    def __str__(self) -> str:
        return f"{self.name} {self.reason}"


@dataclass
class HostFiles:
    """The result of reading files and directories.

    Attributes:
        documents: The documents of the requested kind.
        damaged: The files that contain a damaged document of that kind, or are named like one and may have been one.
        unexpected: The files that were specified, or are named like such a document, but are something else.
        unused: All other files.
    """

    documents: list[HostFile] = field(default_factory=list)
    damaged: list[UnusedFile] = field(default_factory=list)
    unexpected: list[UnusedFile] = field(default_factory=list)
    unused: list[UnusedFile] = field(default_factory=list)


def read_host_files(paths: Iterable[Path], kind: Kind, hint: str) -> HostFiles:
    """Find the documents of one kind in files, archives and directories, whatever their names.

    Raises:
        UsageError: A path cannot be read, or a directory or an archive contains no such document. It has ``hint``.
    """
    reader = _Reader(kind)
    for path in paths:
        candidate_count, unused_count = reader.count_candidates(), len(reader.result.unused)
        try:
            reader.read_path(path)
        except OSError as error:
            raise UsageError(f"cannot read {error.filename or path}: {error.strerror}", hint=hint) from error
        if reader.count_candidates() == candidate_count:
            skipped = truncate_list([str(file) for file in reader.result.unused[unused_count:]], 8)
            reasons = "".join(f"\n{line}" for line in skipped)
            raise UsageError(f"no {_KINDS[kind].plural} found in {path} or its subdirectories{reasons}", hint=hint)
    return reader.finish()


class _Reader:
    """The state of one search."""

    def __init__(self, kind: Kind) -> None:
        self.kind = kind
        self.result = HostFiles()
        self._possible_copies: list[HostFile] = []

    def count_candidates(self) -> int:
        """Return the number of files so far that are, or were expected to be, documents of the requested kind."""
        result = self.result
        return len(result.documents) + len(self._possible_copies) + len(result.damaged) + len(result.unexpected)

    def read_path(self, path: Path) -> None:
        """Read a file, or the files below a directory in sorted order."""
        if not path.is_dir():
            self._read_file(path, is_specified=True)
            return
        for parent, subdirectories, names in os.walk(path, onerror=self._handle_unreadable_directory):
            subdirectories.sort()
            for link in filter(Path.is_symlink, (Path(parent, name) for name in subdirectories)):
                self._skip(str(link), "is a symbolic link to a directory, which is read only if you specify it")
            for file in (Path(parent, name) for name in sorted(names)):
                # macOS and editors create hidden files that are named after the real ones.
                if file.name.startswith("."):
                    self._skip(str(file), _HIDDEN)
                else:
                    self._read_file(file, is_specified=False)

    def finish(self) -> HostFiles:
        """Return the result. A document under another name, or in an archive, counts only if it is not a copy."""
        names = {document.text: document.name for document in self.result.documents}
        for document in self._possible_copies:
            if document.text in names:
                self._skip(document.name, f"is a copy of {names[document.text]}")
            else:
                names[document.text] = document.name
                self.result.documents.append(document)
        return self.result

    def _skip(self, name: str, reason: str) -> None:
        self.result.unused.append(_make_unused_file(name, reason))

    def _handle_unreadable_directory(self, error: OSError) -> None:
        # The root of a drive has directories of the operating system that only root can read.
        if not re.fullmatch(r"lost\+found|\..+|System Volume Information|\$RECYCLE\.BIN", Path(error.filename).name):
            raise error
        self._skip(error.filename, f"cannot be read: {error.strerror}")

    def _read_file(self, path: Path, *, is_specified: bool) -> None:
        is_expected = is_specified or bool(
            re.fullmatch(_KINDS[self.kind].path_pattern, str(path.absolute()), re.DOTALL)
        )
        try:
            content = read_small_file(path, MAX_FILE_BYTES)
        except FileTooLargeError as error:
            self._read_member(path, ArchiveMember(str(path), problem=f"is {error.strerror}"), is_expected=is_expected)
            return
        except OSError as error:
            if is_expected:
                error.filename = str(path)
                raise
            self._skip(str(path), f"cannot be read: {error.strerror}")
            return
        candidate_count, unused_count = self.count_candidates(), len(self.result.unused)
        for member in unpack(str(path), content, MAX_FILE_BYTES):
            if member.name == str(path):
                self._read_member(path, member, is_expected=is_expected)
            elif PurePosixPath(member.name).name.startswith("."):
                self._skip(member.name, "is a hidden file")
            else:
                self._read_member(path, member, is_expected=False)
        if is_expected and self.count_candidates() == candidate_count:
            self.result.unexpected += self.result.unused[unused_count:]
            del self.result.unused[unused_count:]

    def _read_member(self, path: Path, member: ArchiveMember, *, is_expected: bool) -> None:
        # Bundles are large, and contain the code that writes these documents.
        text = "#!" if member.content.startswith(b"#!") else decode_text(member.content)
        is_text = not member.problem and not text.startswith(("#!", "{\\rtf", "%PDF"))
        documents = find_documents(text) if is_text else []
        wanted = [document for document in documents if document.kind == self.kind]
        if not wanted:
            self._classify_other_file(member, text, documents, is_expected=is_expected)
        has_several = sum(not document.is_ambiguous for document in wanted) > 1
        for document in wanted:
            name = f"{member.name} (line {document.line})" if has_several or document.is_ambiguous else member.name
            if document.problem:
                files = self.result.unused if document.is_ambiguous else self.result.damaged
                files.append(_make_unused_file(name, document.problem))
            else:
                is_original = is_expected and not has_several
                found = self.result.documents if is_original else self._possible_copies
                found.append(HostFile(sanitize_line(name), path, document.text, has_several))

    def _classify_other_file(
        self, member: ArchiveMember, text: str, documents: list[HostDocument], *, is_expected: bool
    ) -> None:
        singular = _KINDS[self.kind].singular
        other_kind = documents[0].kind if documents else None
        damage = "" if documents else member.problem or _find_damage(text)
        if other_kind:
            reason = f"is {_KINDS[other_kind].singular}, not {singular}"
        else:
            reason = damage or next(_describe_other_content(member.content, text, singular))
        files = self.result.unused
        if is_expected:
            files = self.result.damaged if damage else self.result.unexpected
        files.append(_make_unused_file(member.name, reason)._replace(kind=other_kind))


def _make_unused_file(name: str, reason: str) -> UnusedFile:
    return UnusedFile(sanitize_line(name), sanitize_line(reason))


def _find_damage(text: str) -> str:
    """Return what is wrong with a file that is too damaged to be identified, or an empty string."""
    if not text.strip("\0\ufffd").strip():
        return "is empty"
    if re.match(r"\s*\{(?!\\rtf)", text):
        try:
            json.loads(text)
        except (ValueError, RecursionError) as error:
            return describe_json_error(error)
    return ""


def _describe_other_content(content: bytes, text: str, singular: str) -> Iterator[str]:
    """Yield what a file without a document is, the most specific description first."""
    if text.startswith("#!"):
        yield f"is a script, not {singular}"
    if text.startswith(("{\\rtf", "%PDF")) and (diagnosis := diagnose_non_text(content)):
        yield "; ".join(diagnosis)
    if "\0" in text[:4096]:
        yield f"is a binary file, not {singular}"
    if re.fullmatch(r"[A-Za-z0-9+/\n]{200,}={0,2}\s*", text):
        yield "is Base64 text; decode it first with base64 -d"
    yield f"is not {singular}"
