"""The signing key that ``init`` creates next to a specification, and that later commands use by default.

Its path is one that no earlier release suggested, so that a command signs only if the user has asked for this key.
"""

from __future__ import annotations

import os
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Final

from bundlegen.errors import BundlegenError, ConflictError
from bundlegen.plan.recorded_spec import parse_recorded_spec
from bundlegen.spec.load import load_spec
from bundlegen.spec.sections import Trust
from bundlegen.spec.starter import SIGNER, SIGNERS_FILE
from bundlegen.store.history_file import load_history
from bundlegen.store.store import load_recorded_specs
from bundlegen.system.files import MAX_KEY_FILE_BYTES, read_small_file, translate_write_errors, write_new_file
from bundlegen.verify import signature

KEY_PATH: Final = Path("bundlegen-signing/key")
"""The path of the key, relative to the directory of the specification."""
_IGNORE_RULES: Final = "# Never commit the signing key.\n*\n"


def create_signing_key(spec: Path) -> Path:
    """Create the key and the allowed signers file for ``spec``, unless they exist, and return the key's path.

    Raises:
        ConflictError: An allowed signers file exists, and does not list the key, or the key is damaged.
        OutputError: A file cannot be written.
        ToolError: ssh-keygen is missing or has failed.
    """
    key, signers_file = spec.parent / KEY_PATH, spec.parent / SIGNERS_FILE
    if os.path.lexists(signers_file):
        # Other clusters may use the file, so a line is never added to it.
        if not _is_listed(key, signers_file):
            raise ConflictError(
                f"{signers_file} already exists and was not changed",
                hint="to sign with a key that it lists, remove --create-signing-key; otherwise use another directory",
            )
        return key
    with translate_write_errors(key.parent, "with --file"):
        key.parent.mkdir(mode=0o700, exist_ok=True)
        (key.parent / ".gitignore").write_text(_IGNORE_RULES, encoding="utf-8")
        if not os.path.lexists(key):
            signature.generate_key(key)
        if not (public_key := signature.derive_public_key(key)):
            raise ConflictError(f"{key} is not an OpenSSH private key, and was not changed", hint="move it away")
        key.with_suffix(".pub").write_text(f"{public_key}\n", encoding="utf-8")
    write_new_file(signers_file, f"{SIGNER} {public_key}\n")
    return key


def find_accepted_key(spec: Path, trust: Trust | None) -> Path | None:
    """Return the key that ``init`` created for ``spec``, if ``trust`` requires a signature and accepts that key."""
    key = spec.parent / KEY_PATH
    return key if trust and os.access(key, os.R_OK) and not signature.check_signing_key(key, trust) else None


def find_signing_key(spec: Path, pki: Path, rebuilt: str | None) -> Path | None:
    """Return the key that ``init`` created, if the hosts accept it for the change ``rebuilt``, or else from now on."""
    if not os.access(spec.parent / KEY_PATH, os.R_OK):
        return None
    try:
        return find_accepted_key(spec, _load_host_trust(spec, pki, rebuilt))
    except (BundlegenError, OSError):
        return None  # The command reports the problem itself.


def _load_host_trust(spec: Path, pki: Path, rebuilt: str | None) -> Trust | None:
    """Return the signers that the hosts have before a change or, if they have none, those that it gives them."""
    recorded = partial(load_recorded_specs, pki)
    cluster = load_spec(spec, with_images=False, recorded=recorded, may_be_running=True, needs_ca=False).cluster
    history = load_history(pki / cluster.name)
    earlier = list(takewhile(lambda change: change.name != rebuilt, history.changes))
    if earlier and (trust := parse_recorded_spec(earlier[-1]).trust):
        return trust
    change = history.find_by_name(rebuilt or "")
    return cluster.trust if change is None else parse_recorded_spec(change).trust


def _is_listed(key: Path, signers_file: Path) -> bool:
    public_key = signature.derive_public_key(key)
    return bool(public_key) and public_key.encode() in read_small_file(signers_file, MAX_KEY_FILE_BYTES)
