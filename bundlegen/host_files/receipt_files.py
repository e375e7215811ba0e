"""The search for receipts in files, in directories and on drives that also hold the changes themselves."""

from __future__ import annotations

import os
from collections.abc import Iterable
from functools import cache, cached_property
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen import layout
from bundlegen.host_files.reader import UnusedFile, read_host_files
from bundlegen.record.receipts import ReceiptFile, RejectedReceipt, parse_receipt
from bundlegen.system.files import file_sha256

WRITE_BACK_HINT: Final = "to get a host's receipts onto the drive, run or repeat its printed command there"
_RECEIPTS_DIR: Final = "receipts"
_OWN_FILES: Final = frozenset({*layout.RECORD_FILES, layout.RECORD_ANNEX, *layout.CHECKSUM_FILES})
_OWN_ARCHIVES: Final = (layout.BUNDLE_SUFFIX, *layout.OPTIONAL_FILES, layout.SHARED_IMAGES_FILE)


class FoundReceipts(NamedTuple):
    """The part of a search that concerns one cluster.

    Attributes:
        receipts: The receipts, including the damaged ones.
        unused: The other files, which the user may have meant to be read.
        expected: The names of the files that are normal on a drive: bundlegen's own, and further copies of receipts.
        test_receipts: The receipts of the cluster's restore tests, which are among the expected files.
        checksums: The checksum of the SHA256SUMS file of each change directory that was found.
    """

    receipts: list[ReceiptFile | RejectedReceipt]
    unused: list[UnusedFile]
    expected: list[str]
    test_receipts: list[ReceiptFile]
    checksums: frozenset[str]


class ReceiptSearch:
    """The receipts in files, archives and directories, which are read once however many clusters ask for them."""

    def __init__(self, paths: Iterable[Path]) -> None:
        self._paths = tuple(paths)

    def select_receipts(self, cluster: str, *, is_one_of_several: bool = False) -> FoundReceipts:
        """Return what was found for a cluster.

        With ``is_one_of_several``, the command is for other clusters too, so their receipts are expected anywhere.

        Raises:
            UsageError: A path cannot be read, or a directory contains no receipt.
        """
        common, intact = self._files
        result = common._replace(receipts=[*common.receipts], expected=[*common.expected], test_receipts=[])
        test_name = layout.name_restore_test(cluster)
        for file, is_written_back in intact:
            if file.receipt.cluster == cluster:
                result.receipts.append(file)
            elif file.receipt.cluster == test_name:
                result.test_receipts.append(file)
                result.expected.append(file.name)
            elif is_one_of_several or is_written_back:
                result.expected.append(file.name)
            else:
                result.receipts.append(file)
        return result

    @cached_property
    def _files(self) -> tuple[FoundReceipts, list[tuple[ReceiptFile, bool]]]:
        """What is the same for all clusters, and each intact receipt with whether it lies next to a bundle."""
        hint = f"specify receipt files or a directory that contains them; {WRITE_BACK_HINT}"
        files = read_host_files(self._paths, "receipt", hint)
        paths = (Path(file.name) for file in files.unused)
        checksums = frozenset(file_sha256(path) for path in paths if path.name == layout.CHECKSUMS_FILE) - {""}
        common, damaged = FoundReceipts([], [], [], [], checksums), set(files.damaged)
        for file in (*files.damaged, *files.unused, *files.unexpected):
            if _is_own_file(file):
                common.expected.append(file.name)
            elif file in damaged:
                common.receipts.append(RejectedReceipt(receipt=file.name, fault="unreadable", why=file.reason))
            else:
                common.unused.append(file)
        intact: dict[str, tuple[ReceiptFile, bool]] = {}
        # A host writes all its receipts next to each bundle that it runs, so every archive has copies. One drive can
        # also serve several clusters.
        is_written_back = cache(_is_written_back)
        for document in sorted(files.documents, key=lambda document: is_written_back(document.path.parent)):
            if document.text in intact:
                common.expected.append(document.name)
            elif isinstance(receipt := parse_receipt(document.name, document.text), RejectedReceipt):
                common.receipts.append(receipt)
            else:
                intact[document.text] = receipt, is_written_back(document.path.parent)
        return common, [*intact.values()]


def _is_written_back(directory: Path) -> bool:
    """Return whether a directory is the one next to a bundle, into which hosts write their receipts."""
    directory = directory.absolute()
    if directory.name != _RECEIPTS_DIR:
        return False
    return any(directory.parent.glob(layout.CHECKSUMS_FILE)) or any(directory.parent.glob(f"*{layout.BUNDLE_SUFFIX}"))


def _is_own_file(file: UnusedFile) -> bool:
    """Return whether a file belongs to a directory that bundlegen has written."""
    path = Path(file.name)
    if path.name.endswith(layout.CLOSING_PAGE_SUFFIX):
        return True
    is_archive = any(part.endswith(_OWN_ARCHIVES) for part in path.parts) or layout.BUNDLE_SUFFIX in path.suffixes
    is_known = path.name in _OWN_FILES or is_archive or file.kind or path.parent.name == layout.CONTROL_PLANE_DIR
    return bool(is_known) and any(os.path.lexists(parent / layout.CHECKSUMS_FILE) for parent in path.parents)
