"""The edits that turn makeself's stub into a bundle's stub.

Any change to the result requires new checksums in :data:`bundlegen.bundle.stub.KNOWN_STUBS`.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class StubEdit(NamedTuple):
    """One substitution in makeself's stub.

    Attributes:
        purpose: What the edit does. It appears in the error message if the edit cannot be applied.
        pattern: A multiline regular expression that must match exactly once.
        replacement: The replacement, in the syntax of :func:`re.sub`. ``@NAME@`` is filled in for each bundle.
    """

    purpose: str
    pattern: str
    replacement: str


FINAL_EDITS: Final = (
    # A shell reads a script as it goes, and the drive may be gone when the installer returns. The shell would then
    # neither delete the unpacked keys nor exit with the installer's status.
    StubEdit(
        "read the rest of the stub before starting the installer",
        r'^(?:\{\n)?(cd "\$tmpdir"\nres=0;(?:.*\n)+eval \$finish; exit \$res)(?:\n\})?$',
        r"{\n\1\n}",
    ),
    # Hints say to add an option, such as --write-back, to a command that may not have the two dashes.
    StubEdit(
        "pass an unknown option on to the installer",
        r'^(\s*)(?:echo Unrecognized flag : "\$1" >&2\n\s*MS_Help\n\s*exit 1|MS_usage_error "unknown option .*)$',
        r"\1break",
    ),
)
"""The edits that follow ``STUB_EDITS``. They also bring the template of an earlier release up to date."""

STUB_EDITS: Final = (
    # bundlegen computes the checksums itself. Given --sha256, makeself would start Perl to hash an empty payload.
    StubEdit(
        "add --sha256 to the recorded command line",
        r'^(    \\"--quiet\\" \\\\)$',
        r"\1\n    \"--sha256\" \\\\",
    ),
    StubEdit(
        "unpack to a tmpfs when run as root, to keep private keys off the disk",
        r"^TMPROOT=\$\{TMPDIR:=/tmp\}$",
        "TMPROOT=${TMPDIR:=/tmp}; "
        'MS_free() { ( set -- `df -kP "$1" 2>/dev/null | tail -n 1`; echo "${4:-0}" ) ; }; '
        'if test "`id -u`" = 0; then for MS_dir in /dev/shm /run; do '
        'if test -w $MS_dir && test "`stat -f -c %T $MS_dir 2>/dev/null`" = tmpfs '
        '&& test "`MS_free $MS_dir`" -gt @NEED@; then TMPROOT=$MS_dir; fi; done; fi',
    ),
    # The name includes the PID, so that the installer can recognize the directories of dead processes.
    StubEdit(
        "unpack to a private directory with an unpredictable name, and always remove it",
        r'tmpdir="\$TMPROOT/selfgz\$\$\$RANDOM"\n\s*dashp=""',
        'tmpdir=`mktemp -d "$TMPROOT/bundlegen-unpack.$$.XXXXXXXX"` || exit 1; '
        "finish='rm -rf \"$tmpdir\"'\n"
        '\tdashp="-p"',
    ),
    StubEdit(
        "require --target to name a new directory that other users cannot replace",
        r'^if test x"\$targetdir" = x\.; then\n\s*tmpdir="\."\nelse\n'
        r'(\s*if test x"\$keep" = xy; then\n)'
        r'\s*if test x"\$nooverwrite" = xy && test -d "\$targetdir"; then\n.*\n.*\n\s*fi\n',
        r'if :; then\n\1\tMS_require_new_directory "$targetdir"\n',
    ),
    StubEdit(
        "create the --target directory without its parents",
        r'^(\ttmpdir="\$targetdir"\n\tdashp=)"-p"$',
        r'\1""',
    ),
    # Implementations of dd other than GNU's can return short reads from a pipe.
    StubEdit(
        "read the payload with tail and head instead of dd",
        r"^MS_dd\(\)\n\{\n(?:    .*\n)+\}$",
        r'MS_dd()\n{\n    tail -c "+`expr $2 + 1`" "$1" | head -c "$3"\n}',
    ),
    StubEdit(
        "report a checksum mismatch as a damaged bundle",
        r'^(\s*)echo "Error in SHA256 checksums: .*\n\s*exit 2$',
        r'\1MS_damaged "part $i does not match its checksum"',
    ),
    StubEdit(
        "remove makeself's help text, which stub/first.sh replaces",
        r"^MS_Help\(\)\n\{\n(?:.*\n)*?EOH\n\}\n",
        "",
    ),
    # The stub must not add to the installer's output, which may be JSON.
    StubEdit("be quiet by default", r'^quiet="n"$', 'quiet="y"'),
    StubEdit("hide the progress indicator", r"^noprogress=n$", "noprogress=y"),
    StubEdit("make --check report success", r'MS_Check "\$0" y\n', r'quiet=n; MS_Check "$0" y\n'),
    StubEdit(
        "make --list verify the bundle first, and show modes and sizes",
        r"echo Target directory: \$targetdir\n",
        r'MS_Check "$0"; quiet=n; echo Target directory: $targetdir\n',
    ),
    StubEdit("make --confirm show its prompts", r"^(\s*)verbose=y\n", r"\1verbose=y; quiet=n\n"),
    # makeself's status 15 is the installer's status for a lock conflict.
    StubEdit("exit with status 130 after a signal", r"eval \$finish; exit 15$", "eval $finish; exit 130"),
    # The installer streams the container images from the bundle file itself.
    StubEdit(
        "verify and unpack only the first piece when running the installer",
        r'^(location="`pwd`")$',
        r"\1; MS_kb=@ALL@; "
        'case "$0" in /*) BUNDLEGEN_FILE=$0 ;; *) BUNDLEGEN_FILE=$location/$0 ;; esac; '
        'if test x"$script" != x -a x"$keep" = xn; then filesizes=${filesizes%% *}; MS_kb=@KB@; fi',
    ),
    StubEdit(
        "compute the offset of the container images",
        r'^(offset=`head -n "\$skip" "\$0" \| wc -c \| (?:tr -d|sed) "[^"]+"`)$',
        r"\1; BUNDLEGEN_IMAGES_AT=`expr $offset + ${filesizes%% *}`",
    ),
    StubEdit(
        "pass the bundle's path and the offset of the images to the installer",
        r"^res=0$",
        "res=0; export BUNDLEGEN_FILE BUNDLEGEN_IMAGES_AT",
    ),
    StubEdit(
        "make --info show the unpacked size of all pieces",
        r"echo Uncompressed size: \d+ KB",
        "echo Uncompressed size: @ALL@ KB",
    ),
    StubEdit(
        "make --confirm show the size that will be unpacked",
        r"About to extract \d+ KB in",
        "About to extract $MS_kb KB in",
    ),
    StubEdit(
        "compare the free space with the size that will be unpacked",
        r'test "\$leftspace" -lt \d+; then',
        'test "$leftspace" -lt $MS_kb; then',
    ),
    StubEdit(
        "show the size that will be unpacked when space is insufficient",
        r"to decompress \$0 \(\d+ KB\)",
        "to decompress $0 ($MS_kb KB)",
    ),
)
"""The edits, in the order in which they are applied."""
