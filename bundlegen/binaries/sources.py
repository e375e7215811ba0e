"""Reading and checking of the release files that the ``binaries`` section names."""

from __future__ import annotations

import gzip
import tarfile
import zlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path, PurePosixPath
from typing import IO, Final

from bundlegen import layout
from bundlegen.addresses import InvalidValueError, escape_for_message, quote_for_message
from bundlegen.binaries import elf
from bundlegen.errors import Problem, SpecError
from bundlegen.images.archive import BoundedTarInfo
from bundlegen.images.contents import ImageError
from bundlegen.spec.load import LoadedSpec
from bundlegen.spec.model import Cluster
from bundlegen.spec.sections import Binaries
from bundlegen.spec.types import Executable
from bundlegen.system.files import open_regular_file
from bundlegen.system.invocation import SPEC, Command

_BLOCK_SIZE: Final = 1 << 20
_MAX_ARCHIVE_ENTRIES: Final = 1000
_MAX_UNPACKED_BYTES: Final = 4 << 30
_GZIP_MAGIC: Final = b"\x1f\x8b"


def identify_binaries(loaded: LoadedSpec, binaries: Binaries) -> LoadedSpec:
    """Check the release files of a specification, and return it with ``binaries.executables`` filled in.

    Raises:
        SpecError: A file is invalid, or does not match the cluster or the other files. All problems are listed.
    """
    paths = binaries.select_paths(loaded.cluster.binary_names)
    with ThreadPoolExecutor() as pool:
        results = dict(zip(paths, pool.map(identify_release_file, paths, paths.values()), strict=True))
    errors = {field: result for field, result in results.items() if isinstance(result, InvalidValueError)}
    executables = sorted(file for result in results.values() if isinstance(result, list) for file in result)
    _require_valid_files(loaded, paths, executables, errors)
    return with_executables(loaded, binaries, tuple(executables))


def with_executables(loaded: LoadedSpec, binaries: Binaries, executables: tuple[Executable, ...]) -> LoadedSpec:
    """Return the specification with ``binaries.executables`` filled in."""
    identified = binaries.model_copy(update={"executables": executables})
    return replace(loaded, cluster=loaded.cluster.model_copy(update={"binaries": identified}))


def require_matching_binaries(loaded: LoadedSpec) -> None:
    """Raise SpecError if binaries that were identified earlier do not suit the current specification."""
    if (binaries := loaded.cluster.binaries) is not None:
        _require_valid_files(loaded, binaries.select_paths(loaded.cluster.binary_names), [*binaries.executables], {})


def _require_valid_files(
    loaded: LoadedSpec, paths: dict[str, str], executables: list[Executable], errors: dict[str, InvalidValueError]
) -> None:
    """Raise SpecError for the ``errors`` by field, and for executables that do not match the cluster or each other."""
    for name, error in _find_mismatches(loaded.cluster, executables):
        errors.setdefault(layout.BINARY_FIELDS[name], error)
    if errors:
        raise SpecError(
            Problem(
                loaded.locate_field(("binaries", field)),
                f"binaries.{field}",
                f"{escape_for_message(paths[field], 200)} {errors[field].message}",
                errors[field].hint,
            )
            for field in paths
            if field in errors
        )


def identify_release_file(field: str, path: str) -> list[Executable] | InvalidValueError:
    """Return the executables in the release file of one field, or the reason why the file is invalid."""
    executables = []
    try:
        for name, blocks in read_release_file(field, Path(path)):
            try:
                executables.append(elf.identify_executable(name, blocks))
            except InvalidValueError as error:
                if field != "containerd":
                    raise
                raise InvalidValueError(f"contains a bin/{name} that {error.message}", error.hint) from error
    except InvalidValueError as error:
        return error
    except (EOFError, zlib.error, gzip.BadGzipFile, tarfile.TarError, ImageError, ValueError, RecursionError):
        # tarfile raises ValueError for malformed numbers and RecursionError for endless chains of headers.
        return InvalidValueError("is truncated or damaged", elf.format_download_hint())
    except OSError as error:
        return InvalidValueError(f"cannot be read: {error.strerror}", "check the disk")
    return executables


def _find_mismatches(cluster: Cluster, executables: list[Executable]) -> Iterator[tuple[str, InvalidValueError]]:
    """Yield each executable that has the wrong version or architecture, or that is a copy of another one."""
    architectures = [file.architecture for file in executables]
    reference = max(executables, key=lambda file: architectures.count(file.architecture), default=None)
    names_by_checksum: dict[str, str] = {}
    for file in executables:
        hint = f"download matching files with the script that this command prints: {Command('downloads', SPEC)}"
        twin = names_by_checksum.setdefault(file.sha256, file.name)
        if reference is not None and file.architecture != reference.architecture:
            message = f"is for {file.architecture}, but {reference.name} is for {reference.architecture}"
        elif twin != file.name:
            message, hint = f"is the same file as {twin}", "correct the path"
        elif file.name in layout.KUBERNETES_BINARIES and file.version not in ("", cluster.kubernetes_version):
            message = f"is {file.name} {file.version}, but kubernetesVersion is {cluster.kubernetes_version}"
        elif file.name == "containerd" and (reason := _explain_unusable_containerd(file.version, cluster)):
            message = f"contains containerd {file.version}, but {reason}"
        else:
            continue
        yield file.name, InvalidValueError(message, hint)


def _explain_unusable_containerd(version: str, cluster: Cluster) -> str:
    """Return why this version of containerd does not suit bundlegen or the kubelet, or "" if it does.

    An unknown version is accepted. containerd and the kubelet must share a version of the CRI (containerd's
    RELEASES.md, "Kubernetes Support").
    """
    numbers = tuple(map(int, version.removeprefix("v").split("."))) if version else ()
    if numbers and numbers < (1, 6):
        return "bundlegen needs containerd 1.6 or later"
    if numbers >= (2,) and cluster.minor < 23:
        return "Kubernetes 1.22 needs CRI v1alpha2, which containerd 2 no longer provides"
    return ""


def read_release_file(field: str, path: Path) -> Iterator[tuple[str, Iterator[bytes]]]:
    """Yield the name and the content of each binary in the release file of a field of ``binaries``.

    The content of one binary must be read before the next binary is requested.

    Raises:
        InvalidValueError: The file is not a release archive of containerd. The message follows the file name.
        OSError: The file cannot be read. A damaged archive also raises the exceptions of gzip and tarfile.
    """
    with open_regular_file(path) as stream:
        elf.require_binary_size(path.stat().st_size)
        if field != "containerd":
            yield field, _read_blocks(stream)
            return
        head = stream.read(tarfile.BLOCKSIZE)
        if not head.startswith(_GZIP_MAGIC):
            raise InvalidValueError(
                f"is {elf.describe_content(head)}, not containerd's .tar.gz release archive", elf.format_download_hint()
            )
        stream.seek(0)
        with gzip.GzipFile(fileobj=stream) as unpacked:
            yield from _read_containerd_archive(unpacked)
            # gzip verifies its checksum only at the end of the stream.
            while unpacked.read(_BLOCK_SIZE):
                _require_bounded_size(unpacked.tell())


def _read_containerd_archive(stream: gzip.GzipFile) -> Iterator[tuple[str, Iterator[bytes]]]:
    """Yield the binaries that hosts need from a tar stream that has them in ``bin/``, and skip its other files."""
    missing = {f"bin/{name}": name for name, field in layout.BINARY_FIELDS.items() if field == "containerd"}
    wanted = frozenset(missing)
    with tarfile.open(fileobj=stream, mode="r:", tarinfo=BoundedTarInfo) as archive:
        for count, member in enumerate(archive, start=1):
            path = PurePosixPath(member.name)
            if path.is_absolute() or ".." in path.parts:
                raise InvalidValueError(
                    f"contains a path that escapes the archive: {quote_for_message(member.name)}",
                    elf.format_download_hint(),
                )
            if count > _MAX_ARCHIVE_ENTRIES:
                raise InvalidValueError(f"contains more than {_MAX_ARCHIVE_ENTRIES} files", elf.format_download_hint())
            _require_bounded_size(member.offset_data + member.size)
            if str(path) not in wanted:
                continue
            if str(path) not in missing:
                raise InvalidValueError(f"contains {path} twice", elf.format_download_hint())
            content = archive.extractfile(member) if member.isfile() else None
            if content is None:
                raise InvalidValueError(f"contains a {path} that is not a regular file", elf.format_download_hint())
            yield missing.pop(str(path)), _read_blocks(content)
    if missing:
        raise InvalidValueError(
            f"is not a release archive of containerd for Linux: it has no {', '.join(missing)}",
            elf.format_download_hint(),
        )


def _require_bounded_size(size: int) -> None:
    if size > _MAX_UNPACKED_BYTES:
        raise InvalidValueError(f"unpacks to more than {_MAX_UNPACKED_BYTES >> 30} GiB", elf.format_download_hint())


def _read_blocks(stream: IO[bytes]) -> Iterator[bytes]:
    return iter(partial(stream.read, _BLOCK_SIZE), b"")


def require_same_architecture(loaded: LoadedSpec, image_architecture: str) -> None:
    """Raise SpecError if the images, which may suit any architecture, are for another one than the binaries."""
    architecture = loaded.cluster.binary_architecture
    if image_architecture not in ("", architecture):
        message = f"the images are for {image_architecture}, but the binaries are for {architecture}"
        hint = f"download both with the script that this command prints: {Command('downloads', SPEC, '--arch', 'ARCH')}"
        raise SpecError([Problem(loaded.locate_field(("images",)), "images", message, hint)])
