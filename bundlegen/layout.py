"""The names, paths and modes of files in a bundle, on a host and in the output directory.

Paths on hosts follow kubeadm (``cmd/kubeadm/app/constants/constants.go``) and the Kubernetes guide "Set up a High
Availability etcd Cluster with kubeadm".
"""

from __future__ import annotations

import re
from typing import Final, Literal, TypeAlias

# In a bundle (docs/scripting.md).
BUNDLE_FORMAT: Final = "1"
INSTALLER: Final = "install.sh"
IMAGE_SCRIPT: Final = "image.sh"
BUNDLE_CONF: Final = "bundle.conf"
SPEC_FILE: Final = "cluster.json"
MANIFEST: Final = "MANIFEST"
FILES: Final = "files"
ITEMS: Final = "ITEMS"
IMAGES_DIR: Final = "images"
IMAGE_LIST: Final = f"{IMAGES_DIR}/LIST"
IMAGE_PIECES: Final = f"{IMAGES_DIR}/PIECES"
BINARY_PIECES: Final = "binaries/PIECES"
SEALED_DIR: Final = "sealed"
FIRSTBOOT_SERVICE: Final = "firstboot/bundlegen-firstboot.service"
FIRSTBOOT_CONF: Final = "firstboot/firstboot.conf"
KIND_HOST: Final = "host"
KIND_BASE: Final = "base"

# Host roles.
Role: TypeAlias = Literal["member", "control-plane"]
ROLE_MEMBER: Final = "member"
ROLE_CONTROL_PLANE: Final = "control-plane"
"""This is also the KIND of a control plane's bundle. A member's bundle has the KIND ``host``."""

# On a host.
OWNER: Final = "root:root"
KUBERNETES_DIR: Final = "/etc/kubernetes"
PKI_DIR: Final = "/etc/kubernetes/pki"
KUBEADM_CONFIG: Final = "/etc/kubernetes/kubeadmcfg.yaml"
STATIC_POD_DIR: Final = "/etc/kubernetes/manifests"
STATIC_POD_MANIFEST: Final = f"{STATIC_POD_DIR}/etcd.yaml"
KUBELET_DROPIN_DIR: Final = "/etc/systemd/system/kubelet.service.d"
KUBELET_DROPIN: Final = f"{KUBELET_DROPIN_DIR}/20-etcd-service-manager.conf"
HEALTH_COMMAND: Final = "/usr/local/sbin/bundlegen-health"
JOIN_COMMAND: Final = "/usr/local/sbin/bundlegen-join"
GUARD_COMMAND: Final = "/usr/local/sbin/bundlegen-guard"
HEALTH_SERVICE: Final = "/etc/systemd/system/bundlegen-health.service"
HEALTH_TIMER: Final = "/etc/systemd/system/bundlegen-health.timer"
SNAPSHOT_COMMAND: Final = "/usr/local/sbin/bundlegen-snapshot"
SNAPSHOT_SERVICE: Final = "/etc/systemd/system/bundlegen-snapshot.service"
SNAPSHOT_TIMER: Final = "/etc/systemd/system/bundlegen-snapshot.timer"
ETCDCTL_COMMAND: Final = "/usr/local/sbin/bundlegen-etcdctl"
MAINTAIN_COMMAND: Final = "/usr/local/sbin/bundlegen-maintain"
MAINTAIN_SERVICE: Final = "/etc/systemd/system/bundlegen-maintain.service"
MAINTAIN_TIMER: Final = "/etc/systemd/system/bundlegen-maintain.timer"
SHUTDOWN_SERVICE: Final = "/etc/systemd/system/bundlegen-shutdown.service"
SCOPE_DROPINS: Final = (
    "/etc/systemd/system/cri-containerd-.scope.d/10-bundlegen.conf",
    "/etc/systemd/system/crio-.scope.d/10-bundlegen.conf",
)
APPLY_COMMAND: Final = "/usr/local/sbin/bundlegen-apply"
ALLOWED_SIGNERS: Final = "/etc/bundlegen/allowed_signers"
PROFILE_SYSCTL_FILE: Final = "/etc/sysctl.d/zz-bundlegen-kubelet.conf"
"""Installed only with ``profile: cis``. The installer recognizes the profile by this file."""
ACCOUNT_FILES: Final = ("/etc/passwd", "/etc/shadow", "/etc/group", "/etc/gshadow")
"""The files to which ``profile: cis`` adds the account of etcd on a member."""
PROFILE_KUBELET_CONFIG: Final = "/etc/kubernetes/kubelet-config.yaml"
"""The default of ``kubelet.configFile`` with ``profile: cis``: the first path that kube-bench tries."""
CONTAINERD_DROPIN: Final = "/etc/systemd/system/containerd.service.d/10-bundlegen.conf"
"""Installed only with the ``binaries`` section."""
VERSION_DEPENDENT_FILES: Final = (
    CONTAINERD_DROPIN,
    KUBELET_DROPIN,
    GUARD_COMMAND,
    APPLY_COMMAND,
    JOIN_COMMAND,
    HEALTH_COMMAND,
    HEALTH_SERVICE,
    HEALTH_TIMER,
    SNAPSHOT_COMMAND,
    SNAPSHOT_SERVICE,
    SNAPSHOT_TIMER,
    ETCDCTL_COMMAND,
    MAINTAIN_COMMAND,
    MAINTAIN_SERVICE,
    MAINTAIN_TIMER,
    SHUTDOWN_SERVICE,
    *SCOPE_DROPINS,
)
"""Files whose content depends on the bundlegen version as well as on the specification."""

# On a host, only with the `binaries` section.
BINARIES_DIR: Final = "/opt/bundlegen/bin"
WRAPPERS_DIR: Final = "/usr/local/bin"
CONTAINERD_CONFIG: Final = "/etc/bundlegen/containerd.toml"
CONTAINERD_SERVICE: Final = "/etc/systemd/system/containerd.service"
KUBELET_SERVICE: Final = "/etc/systemd/system/kubelet.service"
KUBEADM_DROPIN: Final = f"{KUBELET_DROPIN_DIR}/10-kubeadm.conf"
KUBERNETES_BINARIES: Final = ("kubelet", "kubeadm", "kubectl")
BINARY_FIELDS: Final = {
    **{name: name for name in KUBERNETES_BINARIES},
    **dict.fromkeys(("containerd", "containerd-shim-runc-v2", "ctr"), "containerd"),
    "runc": "runc",
}
"""For each binary, the field of the ``binaries`` section that names its release file."""

STATE_ROOT: Final = "/var/lib/bundlegen"
BASE_DIR: Final = "/usr/local/lib/bundlegen"

# Modes, as kubeadm sets them (client-go util/cert/io.go, keyutil/key.go; staticpod/utils.go).
MODE_CERTIFICATE: Final = 0o644
MODE_KEY: Final = 0o600
MODE_SECRET: Final = 0o600
MODE_PLAIN: Final = 0o644
MODE_EXECUTABLE: Final = 0o755
MODE_BUNDLE: Final = 0o700
MODE_PRIVATE_DIR: Final = 0o700

# In out/<cluster>/<change>/.
BUNDLE_SUFFIX: Final = ".run"
CONTROL_PLANE_DIR: Final = "control-plane"
"""The subdirectory of a CA rotation that holds files for API servers without their own bundle."""
SHARED_IMAGES_FILE: Final = "images.tar.gz"
"""The image archives of some changes of 0.10 and earlier. It is only read."""
PAYLOAD_FILE: Final = "payload.tar.gz"
Compressor: TypeAlias = Literal["zlib", "libdeflate"]
"""The library that has compressed the binaries and image archives."""
DEFAULT_COMPRESSOR: Final[Compressor] = "libdeflate"
CHECKSUMS_FILE: Final = "SHA256SUMS"
SIGNATURE_FILE: Final = f"{CHECKSUMS_FILE}.sig"
"""The signature of a person, which ``trust`` requires."""
STORE_SIGNATURE_FILE: Final = f"{CHECKSUMS_FILE}.store.sig"
CHECKSUM_FILES: Final = (CHECKSUMS_FILE, SIGNATURE_FILE, STORE_SIGNATURE_FILE)
"""SHA256SUMS and its signatures, which it cannot list."""
STORE_PUBLIC_KEY: Final = "store.pub"
RECORD_JSON: Final = "change.json"
RECORD_MARKDOWN: Final = "CHANGE.md"
RECORD_ANNEX: Final = "CHANGE-annex.md"
RECORD_HTML: Final = "change.html"
RECORD_TEXT: Final = "change.txt"
RECORD_PLANS: Final = "change-plans.txt"
RECORD_CALENDAR: Final = "renewal.ics"
RESTORE_TEST_SUFFIX: Final = "-restore-test"
TESTED_SNAPSHOT_FILE: Final = "snapshot.db"
"""The copy of the snapshot in the directory of a restore test that is not sealed."""
SEALED_SNAPSHOT_FILE: Final = "snapshot.sealed"
OPTIONAL_FILES: Final = (PAYLOAD_FILE, SEALED_SNAPSHOT_FILE)
"""The large files that a change directory may lack. The change record has their checksums, and SHA256SUMS does not."""
RECORD_FILES: Final = (RECORD_JSON, RECORD_MARKDOWN, RECORD_HTML, RECORD_TEXT, RECORD_PLANS, RECORD_CALENDAR)
"""The record files that every change has. Large changes also have an annex."""
FIRST_CHANGE: Final = "create"
BASE_BUNDLE_NAME: Final = "base"
"""The name that stands in for a host name for the base bundle, as in ``base.run``."""

BUNDLES_NOT_ATTACHED: Final = "BUNDLES-NOT-ATTACHED"
"""The empty file that takes the place of bundles with readable keys in the archive for a ticket."""
RECEIPTS_DIR: Final = "receipts"
"""The directory that a host adds to its copy of a change, with ``--write-back``."""

# In out/, after <cluster>-<change>.
TICKET_ARCHIVE_SUFFIX: Final = ".zip"
CLOSING_PAGE_SUFFIX: Final = ".closing.txt"

# In out/<cluster>/, beside the changes.
ENROLL_DIR: Final = "enroll"
ENROLL_SCRIPT: Final = "enroll.run"
ENROLL_LABEL: Final = "key enrollment for etcd"
"""The start of the makeself label of enroll.run, which distinguishes it from the bundle of a host called enroll."""
ENROLLMENT_SUFFIX: Final = ".enroll.json"
REPORT_DIR: Final = "report"
REPORT_SCRIPT: Final = "report.run"
REPORT_LABEL: Final = "report script for etcd"
REPORT_SUFFIX: Final = ".report.txt"
PACKER_DIR: Final = "packer"
PACKER_EXAMPLE: Final = "example.pkrvars.hcl"

_CHANGE_NAME_PATTERN: Final = re.compile(rf"{FIRST_CHANGE}|([1-9][0-9]{{0,6}})-[a-z][a-z-]{{0,63}}", re.ASCII)
_DESTINATION_PATTERN: Final = re.compile(r"/?[A-Za-z0-9._+@-]+(?:/[A-Za-z0-9._+@-]+)*", re.ASCII)


def bundle_name(host: str) -> str:
    """Return the file name of a host's bundle in the change directory."""
    return f"{host}{BUNDLE_SUFFIX}"


def name_restore_test(cluster: str) -> str:
    """Return the name of the temporary cluster that tests a snapshot of ``cluster``. It fits into a DNS label."""
    return f"{cluster[:50]}{RESTORE_TEST_SUFFIX}"


def change_name(number: int, operation: str) -> str:
    """Return the name of a change: ``create`` for the first, otherwise a name such as ``2-configure``."""
    return FIRST_CHANGE if (number, operation) == (1, FIRST_CHANGE) else f"{number}-{operation}"


def qualify_name(cluster: str, name: str) -> str:
    """Return a name for one of a cluster's output directories that no other cluster can have.

    With a hyphen, ``2-create`` of ``prod`` would be ``create`` of ``prod-2``. No other change is ambiguous.
    """
    return f"{cluster}{'_' if name.endswith(f'-{FIRST_CHANGE}') else '-'}{name}"


def parse_change_number(name: str) -> int | None:
    """Return the number in a change name, or None if the name is not a valid change name."""
    match = _CHANGE_NAME_PATTERN.fullmatch(name)
    return (int(match[1]) if match[1] else 1) if match else None


def state_dir(cluster: str) -> str:
    """Return the installer's state directory on a host."""
    return f"{STATE_ROOT}/{cluster}"


def installed_script_path(cluster: str) -> str:
    """Return the path of the installer copy that stays on a host for use without the bundle."""
    return f"{state_dir(cluster)}/bundle/{INSTALLER}"


def snapshots_dir(cluster: str) -> str:
    """Return the default directory for snapshots on a host."""
    return f"{state_dir(cluster)}/snapshots"


def pki_path(relative: str) -> str:
    """Return the absolute path on a host of a PKI file such as ``etcd/server.key``."""
    return f"{PKI_DIR}/{relative}"


def binary_path(name: str) -> str:
    """Return the absolute path on a host of a binary that bundles carry, such as ``kubelet``."""
    return f"{BINARIES_DIR}/{name}"


def parse_binary_name(path: str) -> str:
    """Return the name of the binary at a path in the payload, or "" if the path is not that of a binary."""
    directory, _, name = path.rpartition("/")
    return name if name in BINARY_FIELDS and directory == payload_path(BINARIES_DIR) else ""


def payload_path(destination: str) -> str:
    """Return a file's path in the payload. Files that are installed on the host are below ``files/``."""
    return f"{FILES}{destination}" if destination.startswith("/") else destination


def sealed_path(destination: str) -> str:
    """Return the path in the payload of a file's encrypted form."""
    return f"{SEALED_DIR}{destination}"


def is_image_archive(destination: str) -> bool:
    """Return whether a MANIFEST path is an image archive, which is stored outside the main payload."""
    return destination.startswith(f"{IMAGES_DIR}/") and destination not in (IMAGE_LIST, IMAGE_PIECES)


def is_safe_path(text: str) -> bool:
    """Return whether a path is allowed in MANIFEST: safe characters and no empty, ``.`` or ``..`` component."""
    return _DESTINATION_PATTERN.fullmatch(text) is not None and not {".", ".."} & set(text.split("/"))
