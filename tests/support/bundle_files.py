"""Small bundles with a fake installer, for tests of the makeself stub."""

from __future__ import annotations

import hashlib
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

from bundlegen import layout
from bundlegen.bundle.conf import MEMBER_KEYS
from bundlegen.bundle.entry import BundleEntry, make_entry
from bundlegen.bundle.pieces import build_configuration_piece, render_image_index, write_image_piece
from bundlegen.bundle.stub import MakeselfStub, format_bundle_label

SHELLS = {"dash": ["dash"], "bash": ["bash"], "busybox": ["busybox", "sh"]}

# A fake installer that records its arguments and surroundings in $PROBE_DIR and exits with status $CODE.
PROBE_INSTALLER = b"""#!/bin/bash
umask 077
printf '%s\\n' "$PWD" > "$PROBE_DIR/where"
stat -c %a . > "$PROBE_DIR/mode"
stat -f -c %T . > "$PROBE_DIR/disk"
printf '<%s>' "$@" > "$PROBE_DIR/arguments"
printf '%s\\n' "$BUNDLEGEN_FILE" > "$PROBE_DIR/file"
tail -c "+$((BUNDLEGEN_IMAGES_AT + 1))" "$BUNDLEGEN_FILE" > "$PROBE_DIR/pieces"
ls > "$PROBE_DIR/unpacked"
cat images/*.tar 2> /dev/null > "$PROBE_DIR/images"
exit "${CODE:-0}"
"""
LABEL = format_bundle_label("prod", "create", "infra0")


def make_probe_bundle(directory: Path, stub: MakeselfStub, images: int = 0) -> Path:
    conf = "".join(f"{key.name}='{layout.BUNDLE_FORMAT if key.name == 'FORMAT' else ''}'\n" for key in MEMBER_KEYS)
    entries = [
        make_entry(layout.INSTALLER, PROBE_INSTALLER, 0o755, "installer"),
        make_entry(layout.BUNDLE_CONF, conf.encode(), 0o600, "conf"),
        make_entry("/etc/kubernetes/pki/etcd/ca.crt", b"certificate", 0o644, "a certificate"),
    ]
    image_pieces = []
    for number in range(images):
        content = f"image {number}".encode() * 70_000
        source = directory / f"{number}.tar"
        source.write_bytes(content)
        digest = hashlib.sha256(content).hexdigest()
        entries.append(BundleEntry(f"images/{number}.tar", 0o644, digest, len(content), "image", source=source))
        image_pieces.append((f"{number}.tar", write_image_piece(entries[-1], [content], directory / f"{digest}.gz")))
    if image_pieces:
        entries.append(make_entry(layout.IMAGE_LIST, b"", 0o644, "list"))
        entries.append(make_entry(layout.IMAGE_PIECES, render_image_index(image_pieces), 0o644, "pieces"))
    files = sorted(entries, key=lambda entry: entry.destination)
    pieces = [build_configuration_piece(files), *(piece for _, piece in image_pieces)]
    path = directory / "infra0.run"
    with path.open("wb") as stream:
        stream.write(stub.render_header(LABEL, pieces))
        for piece in pieces:
            stream.writelines(piece.blocks())
    return path


def run_bundle_file(
    shell: list[str],
    path: Path,
    *args: str,
    stdin: str = "",
    cwd: Path | None = None,
    extra_env: Mapping[str, str] | None = None,
    **env: str,
) -> subprocess.CompletedProcess[str]:
    directory = cwd or path.parent
    (directory / "probe").mkdir(exist_ok=True)
    return subprocess.run(
        [*shell, str(path), *args],
        cwd=directory,
        input=stdin,
        capture_output=True,
        text=True,
        timeout=60,
        env={
            "PATH": os.environ["PATH"],
            "PROBE_DIR": str(directory / "probe"),
            "TMPDIR": str(directory),
            **env,
            **(extra_env or {}),
        },
        check=False,
    )


def read_probe_output(path: Path, name: str) -> str:
    return (path.parent / "probe" / name).read_text().rstrip("\n")
