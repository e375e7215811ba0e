"""What bundlegen itself writes into every bundle, known by its SHA-256: the stub, install.sh and image.sh."""

from __future__ import annotations

import hashlib
from functools import lru_cache
from typing import Final

from bundlegen import __version__, layout
from bundlegen.bundle import install_script, stub
from bundlegen.bundle.stub import detect_makeself_version
from bundlegen.verify.reader import Bundle

RELEASED_INSTALLERS: Final = {
    "4d2091cd63a28314a035e7dcba0a444c3eefda9b73cfb2b3e5025cd4c64cd470": "0.1.0",
    "42e8c1f829bb1239168cf73fda733d7d68b7c214535be3673346da9539f0bdac": "0.2.0",
    "c6e09c11d84a3bb78a0e644de56f1d973b2e42637cc92d23e8e9aa156be514a9": "0.3.0",
    "35310de852f1c7ac1f1bf0dd865f8f58e078bb4dbd47526f37e3edf28fcc0591": "0.3.0",  # for control planes
}
"""The version of each earlier release, by the SHA-256 of its install.sh."""


def check_stub(bundle: Bundle) -> str:
    """Why the stub is not what bundlegen writes for this very bundle, in words; empty if it is."""
    template = stub.recover_stub_template(bundle.stub)
    version = detect_makeself_version(template)
    if not version:
        return "its stub, the part that runs first, is not one that bundlegen writes"
    conf = bundle.conf
    try:
        label = stub.format_bundle_label(conf["CLUSTER"], conf["CHANGE"], conf["HOST"])
    except ValueError as error:
        return f"its stub, the part that runs first, belongs to no bundle: {error}"
    if stub.MakeselfStub(version, template).render_header(label, bundle.pieces) != bundle.stub:
        return "its stub, the part that runs first, was altered: it is not the one for what follows it"
    return ""


def detect_stub_version(bundle: Bundle) -> str:
    """The version of the makeself that the stub is of; empty if it is of none that is known."""
    return detect_makeself_version(stub.recover_stub_template(bundle.stub))


@lru_cache(maxsize=2)
def current_installer_sha256(kind: str = layout.KIND_HOST) -> str:
    """The SHA-256 of the install.sh that this bundlegen writes into bundles of this KIND."""
    script = (
        install_script.build_control_plane_script
        if kind == layout.ROLE_CONTROL_PLANE
        else install_script.build_install_script
    )
    return hashlib.sha256(script()).hexdigest()


@lru_cache(maxsize=1)
def current_image_script_sha256() -> str:
    """The SHA-256 of the image.sh that this bundlegen writes; the first release had none."""
    return hashlib.sha256(install_script.build_image_script()).hexdigest()


def get_manifest_checksum(bundle: Bundle, destination: str) -> str:
    """The SHA-256 that MANIFEST has for a file; empty if it does not list it."""
    return next((line.sha256 for line in bundle.manifest if line.destination == destination), "")


def detect_installer_version(bundle: Bundle) -> str:
    """Whose install.sh the bundle has: a version of bundlegen; empty if it is nobody's.

    A version that changes nothing on hosts has the same as the one before.
    """
    found, says = get_manifest_checksum(bundle, layout.INSTALLER), bundle.conf["BUNDLEGEN_VERSION"]
    own = found == current_installer_sha256(bundle.conf["KIND"])
    return __version__ if own and says == __version__ else RELEASED_INSTALLERS.get(found, __version__ if own else "")
