"""Comparison of two bundles for one host: what differs, which files are replaced, and what restarts. No I/O.

The result contains no secrets. A private key appears only as the fingerprint of its public key. The initial cluster
token is shown, because it protects against mixing up clusters and is not a credential.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Final

from bundlegen import layout
from bundlegen.bundle import conf, file_table, restart_effects
from bundlegen.bundle.entry import sha256
from bundlegen.bundle.items import parse_items
from bundlegen.diff.inputs import EXTRA_ARGS_PREFIX, POD_COMMAND_PREFIX, DiffInput, has_only_checksum, read_yaml_values
from bundlegen.errors import VerificationError
from bundlegen.pki import catalog
from bundlegen.reader import certs
from bundlegen.reader.bundle_file import ManifestLine, list_declared_binaries
from bundlegen.record.comparison import ComparedHost, HostDifference, ReplacedFile
from bundlegen.record.difference_subject import PRESENT, CertificateField, DifferenceSubject, SubjectKind, parse_subject
from bundlegen.system.text import format_timestamp

_INDEX_FILES: Final = (layout.ITEMS, layout.IMAGE_LIST, layout.IMAGE_PIECES, layout.BINARY_PIECES)
_PAYLOAD_ONLY_SETTINGS: Final = (conf.DIFF_LABELS["ARCHITECTURE"],)
_DOCUMENT_KINDS: Final = ("InitConfiguration", "ClusterConfiguration", "KubeletConfiguration", "Pod")
_ALWAYS_COMPARED_BY_CHECKSUM: Final = (
    *(str(file.destination) for file in file_table.BINARY_FILES),
    layout.INSTALLER,
    layout.IMAGE_SCRIPT,
    layout.FIRSTBOOT_SERVICE,
    layout.FIRSTBOOT_CONF,
    *(path for path in layout.VERSION_DEPENDENT_FILES if path != layout.KUBELET_DROPIN),
)
# These fields of the kubeadm configuration have no influence on the static Pod manifest. Every other field is assumed
# to have one. That includes kubernetesVersion, which selects the image and the probes.
_FIELDS_WITHOUT_POD_EFFECT: Final = frozenset(
    {
        "InitConfiguration.nodeRegistration.criSocket",
        "ClusterConfiguration.caCertificateValidityPeriod",
        "ClusterConfiguration.certificateValidityPeriod",
        "ClusterConfiguration.encryptionAlgorithm",
    }
)
_LISTS_WITHOUT_POD_EFFECT: Final = frozenset(
    {"ClusterConfiguration.etcd.local.peerCertSANs", "ClusterConfiguration.etcd.local.serverCertSANs"}
)


class _Document(StrEnum):
    """A YAML file that is compared field by field. The value is the prefix of its differences."""

    KUBEADM = "kubeadm"
    KUBELET = "kubelet"
    STATIC_POD = "static Pod"

    def destination(self, bundle: DiffInput) -> str:
        """Return the path where ``bundle`` installs this file."""
        if self is _Document.KUBELET:
            return bundle.conf.get("KUBELET_CONFIG", "")
        return layout.KUBEADM_CONFIG if self is _Document.KUBEADM else layout.STATIC_POD_MANIFEST


def diff_bundles(old: DiffInput, new: DiffInput) -> ComparedHost:
    """Return what changes on a host when ``new`` is installed after ``old``.

    Raises:
        VerificationError: A certificate or YAML file in either bundle cannot be parsed.
    """
    changes = (
        *_diff_conf(old.conf, new.conf),
        *_diff_binary_versions(old, new),
        *_diff_members(old.conf["MEMBERS"], new.conf["MEMBERS"]),
        *_diff_certificates(old, new),
        *(difference for document in _Document for difference in _diff_document(document, old, new)),
        *_diff_kubelet_dropin(old, new),
        *_diff_files(old, new),
    )
    files = list_replaced_files(old, new)
    files += tuple(_list_generated_files(old, new, files))
    restarts = restart_effects.list_restarted_services(list_restart_effects(files))
    return ComparedHost(name=new.owner, changes=changes, restarts=restarts, files=files)


def list_restart_effects(files: Sequence[ReplacedFile]) -> list[restart_effects.RestartEffect]:
    """Return the effects of replacing ``files``. A new kubelet or container runtime also restarts kubelet."""
    effects = [file.effect for file in files]
    if any(file.path in file_table.RUNTIME_FILES and file.effect != restart_effects.NO_RESTART for file in files):
        effects.append("kubelet")
    return effects


def _difference(
    kind: SubjectKind, name: str, old: str, new: str, field: CertificateField | None = None
) -> HostDifference:
    return HostDifference(what=DifferenceSubject(kind, name, field).to_identifier(), old=old, new=new)


def _diff_mappings(old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[tuple[str, str, str]]:
    """Yield the key, old value and new value of each entry that differs, sorted by key. An absent value is empty."""
    for key in sorted(old.keys() | new.keys()):
        if old.get(key) != new.get(key):
            yield key, old.get(key, ""), new.get(key, "")


def _diff_conf(old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[HostDifference]:
    """Compare the keys of bundle.conf that have a diff label."""
    for key, label in conf.DIFF_LABELS.items():
        if old.get(key, "") != new.get(key, ""):
            yield _difference(SubjectKind.SETTING, label, old.get(key, ""), new.get(key, ""))


def _diff_binary_versions(old: DiffInput, new: DiffInput) -> Iterator[HostDifference]:
    """Report the binaries whose version changes. ``_diff_files`` reports their checksums."""
    old_versions, new_versions = (
        {file.name: file.version or "unknown" for file in list_declared_binaries(bundle.destinations, bundle.content)}
        for bundle in (old, new)
    )
    for name, old_version, new_version in _diff_mappings(old_versions, new_versions):
        yield _difference(SubjectKind.SETTING, f"{name} version", old_version, new_version)


def _diff_members(old: str, new: str) -> Iterator[HostDifference]:
    """Compare two values of MEMBERS and report added, removed and moved members, or a new order."""
    old_addresses, new_addresses = dict(conf.parse_members(old)), dict(conf.parse_members(new))
    for name, old_address, new_address in _diff_mappings(old_addresses, new_addresses):
        yield _difference(SubjectKind.MEMBER, name, old_address, new_address)
    if old_addresses == new_addresses and old != new:
        yield _difference(SubjectKind.SETTING, "order of members", " ".join(old_addresses), " ".join(new_addresses))


def _diff_certificates(old: DiffInput, new: DiffInput) -> Iterator[HostDifference]:
    """Report added and removed certificates, and the serial number and changed fields of reissued ones."""
    kind = SubjectKind.CERTIFICATE
    for spec in catalog.CATALOG:
        path = layout.pki_path(f"{spec.base_name}.crt")
        old_cert, new_cert = _read_certificate(old, path), _read_certificate(new, path)
        if old_cert == new_cert:
            continue
        if old_cert is None or new_cert is None:
            yield _difference(kind, spec.name, PRESENT if old_cert else "", PRESENT if new_cert else "")
            continue
        yield _difference(kind, spec.name, f"serial {old_cert.info.serial}", f"serial {new_cert.info.serial}")
        new_fields = _format_certificate_fields(new_cert)
        for field, old_value in _format_certificate_fields(old_cert).items():
            if old_value != new_fields[field]:
                yield _difference(kind, spec.name, old_value, new_fields[field], field)


def _format_certificate_fields(certificate: certs.ParsedCertificate) -> dict[CertificateField, str]:
    """Return the text of each certificate field that is compared."""
    info = certificate.info
    chain = (f"serial {cross.serial_number:x}, by {cross.issuer.rfc4514_string()}" for cross in certificate.chain)
    return {
        CertificateField.SUBJECT: info.subject,
        CertificateField.NAMES: " ".join(info.sans),
        CertificateField.USAGES: " ".join(info.usages),
        CertificateField.KEY_ALGORITHM: info.algorithm,
        CertificateField.ISSUER: info.issuer,
        CertificateField.CROSS_CERTIFICATE: ", ".join(chain),
        CertificateField.VALID_FROM: format_timestamp(info.not_before),
        CertificateField.EXPIRY: format_timestamp(info.not_after),
        CertificateField.KEY: certificate.key_fingerprint,
    }


def _read_certificate(bundle: DiffInput, path: str) -> certs.ParsedCertificate | None:
    """Parse the certificate at ``path``, or return None if it is absent. Raise VerificationError if it is invalid."""
    if path not in bundle.destinations:
        return None
    try:
        return certs.parse_certificate(bundle.content(path) or b"")
    except ValueError as error:
        raise VerificationError(f"{bundle.path}: {path} is {error}") from error


def _diff_document(document: _Document, old: DiffInput, new: DiffInput) -> Iterator[HostDifference]:
    """Compare one YAML file field by field. If its content is unknown, ``_diff_files`` reports it instead."""
    old_path, new_path = document.destination(old), document.destination(new)
    if has_only_checksum(old, old_path) or has_only_checksum(new, new_path):
        return
    old_values, new_values = read_yaml_values(old, old_path), read_yaml_values(new, new_path)
    if document is _Document.STATIC_POD and not (old_values and new_values):
        # The manifest is added or removed as a whole, so its fields are not changes to etcd's flags.
        return
    # If both bundles contain a manifest, it already shows the flags that extraArgs would repeat.
    manifests_show_flags = all(layout.STATIC_POD_MANIFEST in bundle.destinations for bundle in (old, new))
    for field, old_value, new_value in _diff_mappings(old_values, new_values):
        if not (manifests_show_flags and field.startswith(EXTRA_ARGS_PREFIX)):
            yield _difference(SubjectKind.SETTING, _format_field_name(document, field), old_value, new_value)
    if document is _Document.KUBELET and old_path == new_path and old_values == new_values:
        # A change of type, such as "20" to 20, is invisible in the flattened values but still restarts the kubelet.
        old_checksum, new_checksum = sha256(old.content(old_path) or b""), sha256(new.content(new_path) or b"")
        if old_checksum != new_checksum:
            yield _difference(SubjectKind.FILE, old_path, old_checksum, new_checksum)


def list_files_with_detailed_differences(old: DiffInput, new: DiffInput) -> Iterator[str]:
    """Yield the files that :func:`diff_bundles` describes by the fields or the lines that differ."""
    for document in _Document:
        old_path, new_path = document.destination(old), document.destination(new)
        if read_yaml_values(old, old_path) != read_yaml_values(new, new_path):
            yield new_path
    if any(_diff_kubelet_dropin(old, new)):
        yield layout.KUBELET_DROPIN


def _format_field_name(document: _Document, field: str) -> str:
    """Return the name under which a YAML field is reported, such as ``etcd flag --name`` or ``kubelet maxPods``."""
    if field.startswith(EXTRA_ARGS_PREFIX):
        return f"etcd flag --{field.removeprefix(EXTRA_ARGS_PREFIX)}"
    if field.startswith(POD_COMMAND_PREFIX):
        return f"etcd flag {field.removeprefix(POD_COMMAND_PREFIX)}"
    kind, _, path = field.partition(".")
    return f"{document} {path if kind in _DOCUMENT_KINDS and path else field}"


def _diff_kubelet_dropin(old: DiffInput, new: DiffInput) -> Iterator[HostDifference]:
    """Report the lines that are removed from or added to the kubelet's systemd drop-in."""
    if layout.KUBELET_DROPIN in _list_files_compared_by_checksum(old, new):
        return
    old_lines, new_lines = _read_dropin_lines(old), _read_dropin_lines(new)
    for line in old_lines:
        if line not in new_lines:
            yield _difference(SubjectKind.SETTING, "kubelet drop-in", line, "")
    for line in new_lines:
        if line not in old_lines:
            yield _difference(SubjectKind.SETTING, "kubelet drop-in", "", line)


def _read_dropin_lines(bundle: DiffInput) -> list[str]:
    """Return the lines of the kubelet drop-in, without comments and empty lines."""
    text = (bundle.content(layout.KUBELET_DROPIN) or b"").decode("utf-8", "replace")
    return [line for line in text.split("\n") if line and not line.startswith("#")]


def _diff_files(old: DiffInput, new: DiffInput) -> Iterator[HostDifference]:
    """Report added and removed files, new modes and owners, and new checksums of files that have no detailed diff."""
    old_lines, new_lines = _list_manifest_lines(old), _list_manifest_lines(new)
    compared_by_checksum = _list_files_compared_by_checksum(old, new)
    paths = old_lines.keys() | new_lines.keys()
    kubelet_configs = {_Document.KUBELET.destination(bundle) for bundle in (old, new)}
    if len(kubelet_configs) > 1:
        # The move of the kubelet configuration is already reported as a setting.
        paths -= kubelet_configs
    if old.conf.get("HOST_KEYS") or new.conf.get("HOST_KEYS"):
        # The host has these files even though the bundle does not. A new key shows as a field of its certificate.
        paths = {path for path in paths if not catalog.is_leaf_key(path)}
    for path in sorted(paths):
        if path.startswith(f"{layout.SEALED_DIR}/") or path in _INDEX_FILES:
            continue
        before, after = old_lines.get(path), new_lines.get(path)
        if before is None or after is None:
            yield _difference(SubjectKind.FILE, path, PRESENT if before else "", PRESENT if after else "")
        elif (before.mode, before.owner) != (after.mode, after.owner):
            old_access, new_access = (f"{line.mode:04o} {line.owner}" for line in (before, after))
            yield _difference(SubjectKind.FILE, path, old_access, new_access)
        elif before.sha256 != after.sha256 and (
            path in compared_by_checksum or path.startswith(f"{layout.IMAGES_DIR}/")
        ):
            yield _difference(SubjectKind.FILE, path, before.sha256, after.sha256)


def _list_manifest_lines(bundle: DiffInput) -> dict[str, ManifestLine]:
    """Return the lines of MANIFEST by destination, with the archives that the bundle only names."""
    # A bundle from before 0.5 has no ITEMS, and knows only the compressed form of an archive that it does not embed.
    checksums = {f"{layout.IMAGES_DIR}/{image.archive}": image.sha256 for image in bundle.images}
    checksums |= {item.path: item.sha256 for item in parse_items(bundle.content(layout.ITEMS) or b"")}
    named = (ManifestLine(layout.MODE_PLAIN, layout.OWNER, checksum, path) for path, checksum in checksums.items())
    return {line.destination: line for line in (*named, *bundle.manifest)}


def _list_files_compared_by_checksum(old: DiffInput, new: DiffInput) -> frozenset[str]:
    """Return the files whose changes are reported as a pair of checksums instead of in detail."""
    paths = set(_ALWAYS_COMPARED_BY_CHECKSUM)
    config_files = {document.destination(bundle) for document in _Document for bundle in (old, new)}
    for path in (*config_files, layout.KUBELET_DROPIN):
        if has_only_checksum(old, path) or has_only_checksum(new, path):
            paths.add(path)
    if old.conf.get("BUNDLEGEN_VERSION") != new.conf.get("BUNDLEGEN_VERSION"):
        paths.update(layout.VERSION_DEPENDENT_FILES)
    return frozenset(paths)


def is_payload_only(difference: HostDifference) -> bool:
    """Return whether a difference affects only what the bundle carries (images, scripts, first-boot files)."""
    subject = parse_subject(difference)
    if subject.kind is SubjectKind.SETTING:
        return subject.name in _PAYLOAD_ONLY_SETTINGS
    # Only files with an absolute destination are installed on the host.
    return subject.kind is SubjectKind.FILE and not subject.name.startswith("/")


def list_replaced_files(old: DiffInput, new: DiffInput) -> tuple[ReplacedFile, ...]:
    """Return the files that installing ``new`` after ``old`` writes on the host, each with its restart effect.

    The effects are those that the installer uses, with two refinements. A change to the kubeadm configuration restarts
    nothing if kubeadm generates the same static Pod manifest from it. A change of container runtime re-creates the
    Pod, because the kubelet no longer sees the etcd container in the old runtime and the installer stops it.

    Raises:
        VerificationError: The kubeadm configuration in either bundle cannot be parsed.
    """
    if new.is_base:
        return ()
    files = list(_find_replaced_files(old, new))
    needs_restart = any(file.effect != restart_effects.NO_RESTART for file in files)
    replaces_manifest = any(file.path == layout.STATIC_POD_MANIFEST for file in files)
    if needs_restart and not replaces_manifest and _runtime_endpoint(old) != _runtime_endpoint(new):
        reason = "the Pod moves to a different container runtime"
        files.append(ReplacedFile(path=layout.STATIC_POD_MANIFEST, effect="pod", why=reason))
    return tuple(files)


def _list_generated_files(old: DiffInput, new: DiffInput, replaced: Sequence[ReplacedFile]) -> Iterator[ReplacedFile]:
    """Yield the files that the host itself replaces because of the ``replaced`` ones, and that no bundle contains."""
    paths = {file.path for file in replaced}
    for file in replaced:
        key_path = f"{file.path.removesuffix('.crt')}.key"
        if catalog.is_leaf_key(key_path) and key_path not in new.destinations:
            before, after = (_read_certificate(bundle, file.path) for bundle in (old, new))
            if before is None or after is None or before.key_fingerprint != after.key_fingerprint:
                yield file.model_copy(update={"path": key_path, "why": "the host installs a key that it has generated"})
    is_member = new.conf.get("KIND") == layout.KIND_HOST
    if is_member and layout.PROFILE_SYSCTL_FILE in new.destinations - old.destinations:
        why = "the host adds the account etcd, unless that exists"
        yield from (
            ReplacedFile(path=path, effect=restart_effects.NO_RESTART, why=why) for path in layout.ACCOUNT_FILES
        )
    has_new_input = any(file.effect == "pod" and file.path.startswith(f"{layout.KUBERNETES_DIR}/") for file in replaced)
    if has_new_input and new.conf.get("MANIFEST_MODE") == "kubeadm" and layout.STATIC_POD_MANIFEST not in paths:
        yield ReplacedFile(path=layout.STATIC_POD_MANIFEST, effect="pod", why="kubeadm generates it again on the host")


def _find_replaced_files(old: DiffInput, new: DiffInput) -> Iterator[ReplacedFile]:
    """Yield the installed files whose checksum changes, and the manifest if kubeadm generates it for another reason.

    That happens when kubeadm takes over from a rendered manifest, and when one of its inputs is removed.
    """
    old_checksums = {line.destination: line.sha256 for line in old.manifest}
    for line in new.manifest:
        path = line.destination
        if not path.startswith("/") or old_checksums.get(path) == line.sha256:
            continue
        rule = restart_effects.find_effect_rule(path, new.conf)
        if new.conf.get("KIND") == layout.ROLE_CONTROL_PLANE:
            yield ReplacedFile(
                path=path, effect=restart_effects.NO_RESTART, why="control plane bundles never restart a service"
            )
        elif (
            path == layout.KUBEADM_CONFIG
            and rule.effect != restart_effects.NO_RESTART
            and _generates_same_pod(old, new)
        ):
            yield ReplacedFile(
                path=path, effect=restart_effects.NO_RESTART, why="kubeadm generates the same static Pod manifest"
            )
        else:
            yield ReplacedFile(path=path, effect=rule.effect, why=rule.why)
    removed_paths = old_checksums.keys() - {line.destination for line in new.manifest}
    if new.conf.get("MANIFEST_MODE") == "kubeadm" and any(
        restart_effects.find_effect_rule(path, new.conf).effect == "pod" for path in removed_paths
    ):
        rule = restart_effects.find_effect_rule(layout.STATIC_POD_MANIFEST, new.conf)
        yield ReplacedFile(path=layout.STATIC_POD_MANIFEST, effect=rule.effect, why=rule.why)


def _runtime_endpoint(bundle: DiffInput) -> str:
    """Return the container runtime endpoint, normalized because /var/run is a symbolic link to /run."""
    return bundle.conf.get("RUNTIME_ENDPOINT", "").replace("/var/run/", "/run/")


def _generates_same_pod(old: DiffInput, new: DiffInput) -> bool:
    """Return whether both kubeadm configurations are known to produce the same static Pod manifest."""
    if any(has_only_checksum(bundle, layout.KUBEADM_CONFIG) for bundle in (old, new)):
        return False
    if old.conf.get("MANIFEST_MODE") != new.conf.get("MANIFEST_MODE"):
        return False
    return _read_pod_inputs(old) == _read_pod_inputs(new)


def _read_pod_inputs(bundle: DiffInput) -> dict[str, str]:
    """Return the fields of the kubeadm configuration that can influence the static Pod manifest."""
    return {
        field: value
        for field, value in read_yaml_values(bundle, layout.KUBEADM_CONFIG).items()
        if field not in _FIELDS_WITHOUT_POD_EFFECT and field.rpartition(".")[0] not in _LISTS_WITHOUT_POD_EFFECT
    }
