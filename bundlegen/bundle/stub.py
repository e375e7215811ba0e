"""The makeself stub: the shell script at the start of every bundle.

Running makeself for each host would compress the same installer repeatedly, write private keys to disk, and depend on
the installed tar and gzip. Instead, makeself runs only once, on a directory that contains one empty file. Its stub
is adapted into a template, and :meth:`MakeselfStub.render_header` fills in each bundle's sizes and checksums.

:mod:`bundlegen.bundle.pieces` writes the payload in makeself's format, so ``--check``, ``--list`` and ``--noexec
--target`` work as makeself documents them. To run the installer, the stub unpacks only the first piece and passes the
offset of the container images in the bundle file.
"""

from __future__ import annotations

import hashlib
import os
import re
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from bundlegen.bundle.pieces import PayloadPiece
from bundlegen.bundle.stub_edits import FINAL_EDITS, STUB_EDITS
from bundlegen.errors import ToolError
from bundlegen.system import process, resources
from bundlegen.system.prose import mark_command

_FORMER_STUBS: Final = {
    "bb5dd02d2e9782986c9d7dc35894f3675b5198ce56ac7a89e134f17dbd4905e1": "2.4.5",
    "fe501526702bf8cde90272ef8de417d9c7863a965142b487968bee993341c255": "2.5.0",
    "2bd8c03adddcbc023b1c02dad570cbe08c4df5b776d7d772c335a62836c3e8a8": "2.4.5",
    "b652ea75b23f06206378a509898e1e8954523b038f6fc53a5d01a4c9f09a2c03": "2.5.0",
    "5fe7c368eb35a150dcfc31bbab5e8212ef3e1ee65daeaec23650d08c7c7bceaa": "2.5.0",  # 2.6.0 reports itself as 2.5.0.
    "b1df2537424a7198c83360963922a5fa4d2a0098c7ebdc14219a3ea129912b9d": "2.7.0",
    "081b2605ed9b98fb915baade62b349a6bc112ee9b1d98555e4ba9b46bc7a8526": "2.7.1",
    "c54cffcc251e3c67bb0ff8e13a0b41f90d43316ce91e6624e1e6a37e75ce643a": "2.4.5",
    "533b361e11ce3b9ec10a8401db47c6f5a27975206cc2a1e91dc8eafdf6ba3b1e": "2.5.0",
    "002bac0469a4cfe5633a43700f41f6b96afd1113a5b32fa9a4955dd28353d994": "2.5.0",  # 2.6.0 reports itself as 2.5.0.
    "bb183ead61f20fd601d32b22370e55954dcd007d6a8e75b4973e215d7a60cbb0": "2.7.0",
    "c8f79909b902dea5c91b3a63936ef2591bc0426d35998de1388e5f996df6b391": "2.7.1",
    "3dfd1d23b2594545f5b0edad2c78f3ad847289da9835cd40925c499e6d486f9f": "2.4.5",
    "486f10524548a6a5d7cd612591d795a11799bfb6e61e269b0cb64030c9d81802": "2.5.0",
    "1983ab57c7bba68f166ad2b2503ecaf164c03fb360fa192c1825550d9bc57944": "2.5.0",  # 2.6.0 reports itself as 2.5.0.
    "d1f232fc87667dfe1d106bbe2c4bbf17f80c8294da7fc05ef6c6f485d32c7f4c": "2.7.0",
    "40a083e851cd2c6fa1dac5f249d37970a89c8ca8a1d66c0181959880cc2137b3": "2.7.1",
}
"""The templates of earlier releases. Their bundles still verify, but the current installer needs a current stub."""

_CURRENT_STUBS: Final = {
    "26316491e0920bbccf7a3336abdb7d39806af7438a9c2a160229943a48a6dff1": "2.4.5",
    "73d15af04f5b932406f5255aa08157ed8b85cf0056533605f467eb1fab38bb94": "2.5.0",
    "9bb43528303c202c2190edd63b1a4ad0ac1650d15fa02acf1c43661fb2024eb7": "2.5.0",  # 2.6.0 reports itself as 2.5.0.
    "989ea74d9026bc6713cb5c9830fdba9615a5372f8f4f15737855427f5b3c7896": "2.7.0",
    "45f262fd2af8945d45427d7f04426d21b97f8ff834f136e034186f99666689f9": "2.7.1",
}
"""The makeself version for the SHA-256 of each template that :func:`adapt_makeself_stub` produces.

After a change to the stub, move these to ``_FORMER_STUBS`` and add a checksum for every supported makeself version.
"""

KNOWN_STUBS: Final = _FORMER_STUBS | _CURRENT_STUBS

# With -p, bash ignores BASH_ENV and functions in the environment. The script is an argument, so it does not have to be
# executable and can run from a noexec file system.
_STARTUP_COMMAND: Final = ("/bin/bash", "-p", "./install.sh")

_MAKESELF: Final = "makeself"
_UPSTREAM_MAKESELF: Final = "makeself.sh"
_MAKESELF_HEADER: Final = "makeself-header.sh"
_INSTALL_HINT: Final = (
    f"on Debian or Ubuntu, run: {mark_command('sudo apt-get install makeself')}; "
    f"on RHEL, enable EPEL and run: {mark_command('sudo dnf install makeself')}"
)

# makeself records its command line in the stub, so these values are fixed and the paths are relative.
_INPUT_DIR: Final = "bundle"
_OUTPUT_FILE: Final = "bundle.run"
_PLACEHOLDER_LABEL: Final = "bundlegen bundle"
_PACKAGING_DATE: Final = "not recorded, so that builds are reproducible"

_PROLOGUE_TEMPLATE: Final = "stub/first.sh"
_PROLOGUE_START: Final = "# bundlegen's prologue"
_SHELLCHECK_DIRECTIVE: Final = "# shellcheck shell=sh\n"
_FIRST_MAKESELF_COMMAND: Final = "\nORIG_UMASK=`umask`\n"
_MAX_STUB_LINES: Final = 2000

# The placeholders of a template, with the patterns that match their values in a stub.
_FILE_SIZE_PLACEHOLDER: Final = ("WHOLE", r'(?<=^  MS_whole=")\d+(?="$)')
_ASSIGNMENT_PLACEHOLDERS: Final = (
    ("LABEL", r'^label="[^"\n]*"$'),
    ("CRC", r'^CRCsum="[0 ]+"$'),
    ("MD5", r'^MD5="[0 ]+"$'),
    ("SHA", r'^SHA="[0-9a-f ]+"$'),
    ("FILESIZES", r'^filesizes="[0-9 ]+"$'),
    ("TOTALSIZE", r'^totalsize="\d+"$'),
)
_SPACE_PLACEHOLDERS: Final = (
    ("ALL", r"(?<=^\techo Uncompressed size: )\d+(?= KB$)"),
    ("ALL", r"(?<=; MS_kb=)\d+(?=; case )"),
    ("KB", r"(?<=; MS_kb=)\d+(?=; fi$)"),
    ("NEED", r'(?<=`" -gt )\d+(?=; then)'),
)
_SHELL_SAFE_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,253}", re.ASCII)


class MakeselfStub(NamedTuple):
    """A template for the stub of every bundle in a build.

    Attributes:
        version: The version of makeself that generated the stub.
        template: The stub, with ``@NAME@`` placeholders for the values that differ between bundles.
        original: The stub as makeself wrote it, if it is available.
    """

    version: str
    template: str
    original: str = ""

    def render_header(self, label: str, pieces: Sequence[PayloadPiece]) -> bytes:
        """Return the stub for one bundle, with its label, sizes and checksums filled in.

        Args:
            label: The name that ``--info`` shows, from :func:`format_bundle_label`.
            pieces: The pieces that follow the stub: first the installer and its files, then the container images.
        """
        payload_size = sum(piece.size for piece in pieces)
        installer_kib = _estimate_unpacked_kib(pieces[:1])
        values = {
            "LABEL": f'label="{label}"',
            "CRC": f'CRCsum="{" ".join("0" * 10 for _ in pieces)}"',
            "MD5": f'MD5="{" ".join("0" * 32 for _ in pieces)}"',
            "SHA": f'SHA="{" ".join(piece.sha256 for piece in pieces)}"',
            "FILESIZES": f'filesizes="{" ".join(str(piece.size) for piece in pieces)}"',
            "TOTALSIZE": f'totalsize="{payload_size}"',
            "ALL": str(_estimate_unpacked_kib(pieces)),
            "KB": str(installer_kib),
            "NEED": str(installer_kib + 4096),
        }
        text = re.sub("@((?!WHOLE)[A-Z0-9]+)@", lambda match: values[match[1]], self.template)
        return _fill_in_file_size(text, payload_size).encode("ascii")


def _estimate_unpacked_kib(pieces: Sequence[PayloadPiece]) -> int:
    """Return the space that the unpacked pieces need, in KiB, including a small margin."""
    unpacked_size = sum(piece.unpacked_size for piece in pieces)
    return (unpacked_size + 1023) // 1024 + 64


def _fill_in_file_size(text: str, payload_size: int) -> str:
    """Replace ``@WHOLE@`` with the size of the complete bundle file, which includes the digits of that size."""
    size_without_digits = len(text) - len("@WHOLE@") + payload_size
    size = size_without_digits
    while size != size_without_digits + len(str(size)):
        size = size_without_digits + len(str(size))
    return text.replace("@WHOLE@", str(size))


def format_bundle_label(cluster: str, change: str, host: str) -> str:
    """Return the name of a bundle as ``--info`` and makeself's messages show it.

    Golden images recognize bundles by this format, so it must not change.

    Args:
        cluster: The cluster name.
        change: The change name.
        host: The host name, or an empty string for the base bundle.

    Raises:
        ValueError: A name is not safe to embed in a shell script.
    """
    for name in (cluster, change, host or "-"):
        if not _SHELL_SAFE_NAME.fullmatch(name):
            raise ValueError(f"a bundle's label cannot contain {name!r}")
    return f"etcd {cluster}, {change}: {host or 'every host'}"


def make_stub() -> MakeselfStub:
    """Run makeself and return its stub as a template for bundles.

    Raises:
        ToolError: makeself is missing, fails, or is an unsupported version.
    """
    with tempfile.TemporaryDirectory(prefix="bundlegen-stub.") as temp_dir:
        work_dir = Path(temp_dir)
        (work_dir / _INPUT_DIR).mkdir()
        (work_dir / _INPUT_DIR / "install.sh").touch()
        *preferred_commands, last_command = _prepare_makeself_commands(work_dir)
        for command in preferred_commands:
            with suppress(ToolError):
                return _run_makeself(command, work_dir)
        return _run_makeself(last_command, work_dir)


def _run_makeself(command: tuple[str, ...], work_dir: Path) -> MakeselfStub:
    process.run((*command, *_makeself_arguments()), cwd=work_dir, hint=_INSTALL_HINT)
    try:
        archive = (work_dir / _OUTPUT_FILE).read_bytes()
    except FileNotFoundError as error:
        raise _unsupported_makeself("it wrote no archive") from error
    stub = adapt_makeself_stub(archive)
    if not detect_makeself_version(stub.template):
        raise _unsupported_makeself(f"it reports version {stub.version}")
    return stub


def reuse_stub(content: bytes) -> MakeselfStub | None:
    """Return the stub at the start of untrusted ``content``, or None unless a supported makeself would produce it now.

    Args:
        content: A stub as makeself wrote it, a template, or the start of a bundle.
    """
    try:
        stub = MakeselfStub("", recover_stub_template(_extract_stub(content).encode()))
        if _checksum_template(stub.template) in _FORMER_STUBS:
            stub = stub._replace(template=_complete_template(stub.template))
        elif _checksum_template(stub.template) not in _CURRENT_STUBS:
            stub = adapt_makeself_stub(content)
    except ToolError:
        return None
    version = _CURRENT_STUBS.get(_checksum_template(stub.template))
    return stub._replace(version=version) if version else None


def _checksum_template(template: str) -> str:
    return hashlib.sha256(template.encode()).hexdigest()


def detect_makeself_version(template: str) -> str:
    """Return the makeself version of a known stub template, or an empty string if the template is unknown."""
    return KNOWN_STUBS.get(_checksum_template(template), "")


def _makeself_arguments() -> tuple[str, ...]:
    return (
        *("--quiet", "--nomd5", "--nocrc", "--nox11", "--nowait", "--gzip", "--tar-quietly"),
        *("--complevel", "9n", "--packaging-date", _PACKAGING_DATE),
        *(_INPUT_DIR, _OUTPUT_FILE, _PLACEHOLDER_LABEL, *_STARTUP_COMMAND),
    )


def _prepare_makeself_commands(work_dir: Path) -> list[tuple[str, ...]]:
    """Return the commands that start a makeself in ``work_dir``, in the order in which to try them.

    The single-file executable includes its own makeself, which is copied to ``work_dir``. Otherwise the installed ones
    are used.

    Raises:
        ToolError: No makeself is installed.
    """
    bundled_dir = resources.find_bundled_tool_dir(_MAKESELF)
    if bundled_dir is None:
        commands: list[tuple[str, ...]] = []
        for name in (_MAKESELF, _UPSTREAM_MAKESELF):
            with suppress(ToolError):
                # Upstream's script looks for its header next to itself, so it cannot be started through a link.
                commands.append((os.path.realpath(process.find_executable(name, hint=_INSTALL_HINT)),))
        if not commands:
            raise ToolError(f"the required tool {_MAKESELF} is missing", hint=_INSTALL_HINT)
        return commands
    # The script contains the absolute path at which the distribution's package installs the header.
    script = (bundled_dir / _MAKESELF).read_text()
    script, count = re.subn(r"^HEADER=.*$", f"HEADER=./{_MAKESELF_HEADER}", script, flags=re.MULTILINE)
    if count != 1:
        raise _unsupported_makeself(f"it sets HEADER {count} times")
    (work_dir / _MAKESELF).write_text(script)
    (work_dir / _MAKESELF_HEADER).write_bytes((bundled_dir / _MAKESELF_HEADER).read_bytes())
    return [("/bin/sh", f"./{_MAKESELF}")]


def adapt_makeself_stub(archive: bytes) -> MakeselfStub:
    """Extract the stub from a makeself archive and turn it into a template for bundles.

    Raises:
        ToolError: The stub does not have the expected structure.
    """
    original = text = _extract_stub(archive)
    version = re.search(r"generated using Makeself (\S+)", text)
    if version is None:
        raise _unsupported_makeself("its stub has no version number")
    # The recorded command line starts with makeself's own path, which differs between machines.
    text = re.sub(r'^(\s*echo Build command was: )".*(?= \\\\$)', r'\1"makeself', text, flags=re.MULTILINE)
    if "@" in re.sub(r'\$@|"\$@"', "", text):
        raise _unsupported_makeself("its stub contains an @, which bundlegen reserves for placeholders")
    for edit in STUB_EDITS:
        text = _substitute_once(text, edit.pattern, edit.replacement, edit.purpose)
    for name, pattern in _ASSIGNMENT_PLACEHOLDERS:
        text = _substitute_once(text, pattern, f"@{name}@", f"insert the {name} placeholder")
    return MakeselfStub(version[1], _complete_template(text), original)


def _complete_template(text: str) -> str:
    """Add the current prologue and ending to an edited stub, or to the template of an earlier release."""
    if text.count(_FIRST_MAKESELF_COMMAND) != 1:
        raise _unsupported_makeself("its stub does not start with the expected command")
    for edit in FINAL_EDITS:
        text = _substitute_once(text, edit.pattern, edit.replacement, edit.purpose)
    prologue = resources.read_template(_PROLOGUE_TEMPLATE).removeprefix(_SHELLCHECK_DIRECTIVE)
    header, first_command, body = text.partition(_FIRST_MAKESELF_COMMAND)
    text = header.partition(_PROLOGUE_START)[0] + prologue + first_command + body
    # The stub finds the payload by skipping its own lines.
    line_count = text.count("\n")
    return _substitute_once(text, r'^skip="\d+"$', f'skip="{line_count}"', "update the line count")


def _extract_stub(archive: bytes) -> str:
    """Return the shell script at the start of a makeself archive."""
    lines = archive.split(b"\n", _MAX_STUB_LINES)
    line_count = re.search(rb'\nskip="(\d{1,5})"\n', archive)
    if line_count is None or int(line_count[1]) >= len(lines):
        raise _unsupported_makeself("its stub has no valid line count")
    return b"\n".join(lines[: int(line_count[1])]).decode("ascii", "replace") + "\n"


def recover_stub_template(stub: bytes) -> str:
    """Return the template of a bundle's stub by replacing the bundle's own values with placeholders.

    This does not authenticate the stub. The caller must check that the template is known, and that rendering it
    reproduces ``stub``.
    """
    text = stub.decode("ascii", "replace")
    for name, pattern in (_FILE_SIZE_PLACEHOLDER, *_ASSIGNMENT_PLACEHOLDERS, *_SPACE_PLACEHOLDERS):
        text = re.sub(pattern, f"@{name}@", text, count=1, flags=re.MULTILINE)
    return text


def _substitute_once(text: str, pattern: str, replacement: str, purpose: str) -> str:
    """Replace the only match of ``pattern``, or raise ToolError if there is not exactly one."""
    result, count = re.subn(pattern, replacement, text, flags=re.MULTILINE)
    if count != 1:
        raise _unsupported_makeself(f"cannot {purpose}: the text to replace was found {count} times")
    return result


def _unsupported_makeself(reason: str) -> ToolError:
    """Return the error for a makeself whose stub bundlegen cannot use."""
    supported_versions = ", ".join(sorted({*_CURRENT_STUBS.values()}))
    return ToolError(
        f"this version of makeself is not supported ({reason})",
        hint=f"install one of these versions of makeself, or add the directory of its {_UPSTREAM_MAKESELF} to PATH: "
        f"{supported_versions}",
    )
