"""Random alterations of a change directory or its ZIP file, and what the real unpackers make of the result."""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import random
import shutil
import struct
import subprocess
import zipfile
import zlib
from collections.abc import Callable, Collection, Iterator
from functools import partial
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey

from bundlegen.layout import STORE_SIGNATURE_FILE
from bundlegen.pki.signatures import sign_checksums

Files = dict[str, bytes]

_KEY = ec.derive_private_key(177, ec.SECP256R1())
PLANTED_KEYS = [
    _KEY.private_bytes(encoding, form, serialization.NoEncryption())
    for encoding in (serialization.Encoding.PEM, serialization.Encoding.DER)
    for form in (serialization.PrivateFormat.PKCS8, serialization.PrivateFormat.TraditionalOpenSSL)
]
APPLE_DOUBLE = b"\0\5\x16\7\0\2\0\0Mac OS X        \0\0"
METHODS = (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED)
UNPACKERS = (("unzip", "-qo"), ("7zz", "x", "-y"), ("bsdtar", "-xf"))
_NEW_NAMES = (
    *("run.sh", "db9.run", "INFRA0.RUN", "infra0.run.001", "notes/readme.txt", "receipts/x.json", "receipts/run.sh"),
    *("._infra0.run", ".DS_Store", "desktop.ini", "__MACOSX/run.sh", "payload.tar.gz", "snapshot.sealed"),
    *("snapshot.db", "BUNDLES-NOT-ATTACHED", "CHANGE-annex.md", "control-plane/ca.crt", "enroll.run", "pki/x"),
)


def read_files(directory: Path) -> Files:
    """Return the files below a directory. A link stands for itself."""
    # rglob fails on a link whose target is too long for a path.
    entries = sorted(Path(parent, name) for parent, dirs, files in os.walk(directory) for name in (*dirs, *files))
    paths = (path for path in entries if path.is_symlink() or not path.is_dir())
    return {str(path.relative_to(directory)): b"link" if path.is_symlink() else path.read_bytes() for path in paths}


def write_files(directory: Path, files: Files) -> Path:
    shutil.rmtree(directory, ignore_errors=True)
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
    return directory


def pack(
    files: Files, edit: Callable[[zipfile.ZipInfo], object] = id, comment: bytes = b"", method: int = zipfile.ZIP_STORED
) -> bytes:
    """Return a ZIP file. ``edit`` can alter the header of each file."""
    with zipfile.ZipFile(output := io.BytesIO(), "w") as archive:
        archive.comment = comment
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.compress_type = method
            edit(entry)
            archive.writestr(entry, content)
    return output.getvalue()


def pack_with_trailer(files: Files, name: str, trailer: bytes) -> bytes:
    """Return a compressed ZIP file in which the data of ``name`` goes on after the end of its deflate stream."""
    with zipfile.ZipFile(output := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        for other, content in files.items():
            archive.writestr(other, content)
            if other == name:
                entry = archive.getinfo(name)
                entry.compress_size += output.write(trailer)
                archive.start_dir = output.tell()
                output.seek(entry.header_offset)
                output.write(entry.FileHeader())
    return output.getvalue()


def unpack_with_each_tool(archive: Path, directory: Path) -> Iterator[Files]:
    for command in UNPACKERS:
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir()
        subprocess.run([*command, archive], cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        subprocess.run(["chmod", "-R", "u+rwX", directory], check=True)
        yield read_files(directory)


def _flip(rng: random.Random, content: bytes, offset: int) -> bytes:
    return content[:offset] + bytes([content[offset] ^ 1 << rng.randrange(8)]) + content[offset + 1 :]


def alter_files(
    rng: random.Random, original: Files, store_keys: Collection[EllipticCurvePrivateKey] = ()
) -> tuple[str, Files]:
    """Alter, add, remove or rename a file, and correct the checksums or not. Return a description and the result."""
    files, key = dict(original), rng.choice(PLANTED_KEYS)
    name, other = rng.sample(sorted(files), 2)
    new_name, offset = rng.choice(_NEW_NAMES), rng.randrange(len(files[name]))
    kind = rng.choice(("flip", "cut", "insert key", "append key", "add", "add key", "remove", "rename", "swap"))
    match kind:
        case "flip":
            files[name] = _flip(rng, files[name], offset)
        case "cut":
            files[name] = files[name][: rng.choice((0, offset))]
        case "insert key" | "append key":
            offset = offset if kind == "insert key" else len(files[name])
            files[name] = files[name][:offset] + key + files[name][offset:]
        case "add":
            files[new_name] = rng.choice((b"", b"#!/bin/sh\nid\n", b"{}", files[name]))
        case "add key":
            start = rng.choice((b"", APPLE_DOUBLE, b"\0\0\0\1Bud1", b"[a]\n"))
            files[new_name] = start + rng.choice((key, gzip.compress(key)))
        case "remove":
            del files[name]
        case "rename":
            files[new_name] = files.pop(name)
        case _:
            files[name], files[other] = files[other], files[name]
    if corrects := rng.random() < 0.5 and files.get("SHA256SUMS") == original["SHA256SUMS"]:
        listed = sorted(files.keys() - {"SHA256SUMS", "SHA256SUMS.sig", STORE_SIGNATURE_FILE})
        files["SHA256SUMS"] = "".join(
            f"{hashlib.sha256(files[name]).hexdigest()}  {name}\n" for name in listed
        ).encode()
        if store_keys and files.get(STORE_SIGNATURE_FILE) == original[STORE_SIGNATURE_FILE]:
            files[STORE_SIGNATURE_FILE] = sign_checksums(files["SHA256SUMS"], store_keys)
    return f"{kind} in {name} at {offset}, or {new_name}; corrected: {corrects}", files


def make_second_name(name: str, second_name: str) -> bytes:
    """Return Info-ZIP's Unicode Path field."""
    field = b"\1" + struct.pack("<I", zlib.crc32(name.encode())) + second_name.encode()
    return struct.pack("<HH", 0x7075, len(field)) + field


def list_header_offsets(archive: bytes) -> list[int]:
    """Return the position of every byte that is not in the content of a file."""
    with zipfile.ZipFile(io.BytesIO(archive)) as source:
        starts = [(entry.header_offset, 30 + len(entry.filename)) for entry in source.infolist()]
        return [
            *(start + index for start, size in starts for index in range(size)),
            *range(source.start_dir, len(archive)),
        ]


def alter_archive(rng: random.Random, files: Files) -> tuple[str, bytes]:
    """Return a ZIP file whose structure was altered, with a description."""
    pack_files = partial(pack, method=rng.choice(METHODS))
    archive, key, name = pack_files(files), rng.choice(PLANTED_KEYS), rng.choice(sorted(files))
    offset, other = rng.choice(list_header_offsets(archive)), rng.choice(sorted(files.keys() - {name}))

    def set_header(field: str, value: object) -> bytes:
        return pack_files(files, lambda entry: entry.filename == name and setattr(entry, field, value))

    alterations: dict[str, Callable[[], bytes]] = {
        "flip": lambda: _flip(rng, archive, offset),
        "insert key": lambda: archive[:offset] + key + archive[offset:],
        "prepend key": lambda: key + archive,
        "append key": lambda: archive + key,
        "key after compressed data": lambda: pack_with_trailer(files, name, key),
        "key in the comment": lambda: pack_files(files, comment=key),
        "key in a file's comment": lambda: set_header("comment", key),
        "key in an extra field": lambda: set_header(
            "extra", struct.pack("<HH", rng.choice((1, 10, 0x5455, 99)), len(key)) + key
        ),
        "key in a directory": lambda: pack_files(files | {rng.choice(("ca.key/", "ca.key\\")): key}),
        "key beside the directory": lambda: pack_files({f"a/{name}": files[name] for name in files} | {"ca.key": key}),
        "second name": lambda: set_header("extra", make_second_name(name, other)),
        "second name in the header": lambda: archive.replace(name.encode(), name.upper().encode(), 1),
        "second archive": lambda: b"".join(rng.sample((archive, pack_files({name: b"other"})), 2)),
        "second file": lambda: pack_files(files | {rng.choice(("./", "x/../", "/", ".\\")) + name: b"other"}),
        "special file": lambda: set_header("external_attr", rng.choice((0o120777 << 16, 0o40755 << 16, 0x10, 0x8))),
    }
    kind = rng.choice((*alterations, "flip", "flip"))
    return f"{kind} in {name} at {offset}", alterations[kind]()
