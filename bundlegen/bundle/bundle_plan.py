"""The contents of one bundle, assembled in memory before anything is written."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import TYPE_CHECKING, Final

from bundlegen import layout
from bundlegen.bundle import allow_list, file_table
from bundlegen.bundle.entry import BundleEntry, make_entry, render_manifest, sha256
from bundlegen.bundle.file_declaration import FileDeclaration, FileDeclarationError, RenderContext
from bundlegen.bundle.install_script import build_control_plane_script, build_image_script, build_install_script
from bundlegen.bundle.items import PayloadItem, render_items
from bundlegen.bundle.metadata import BundleMetadata, ChangePosition
from bundlegen.layout import Role
from bundlegen.pki import catalog, sealed_keys

if TYPE_CHECKING:
    from bundlegen.bundle.render import Renderer
    from bundlegen.pki.authority import Authority
    from bundlegen.pki.issuance import Leaf
    from bundlegen.spec.canonical import CanonicalSpec
    from bundlegen.spec.model import AnyHostSpec, Cluster

# This description appears in the change record, so verify has to use the same one.
SEALED_SUFFIX: Final = ", encrypted"


@dataclass(frozen=True)
class BundlePlan:
    """The contents of one bundle.

    ``plan`` lists it, ``build`` writes it, ``verify`` reconstructs it, and ``diff`` and the change record read it.

    Attributes:
        specification: The specification that the bundle is generated from.
        machine: The host of the bundle, or None for the base bundle.
        position: The position of the bundle in the history.
        entries: Every file except MANIFEST, sorted by destination.
        items: The binaries and image archives that the bundle names, whether or not it embeds them.
    """

    specification: CanonicalSpec
    machine: AnyHostSpec | None
    position: ChangePosition
    entries: tuple[BundleEntry, ...]
    items: tuple[PayloadItem, ...] = ()

    @property
    def host(self) -> str:
        """The name of the host, or ``base`` for the base bundle."""
        return layout.BASE_BUNDLE_NAME if self.machine is None else self.machine.name

    @property
    def kind(self) -> str:
        """The value of KIND in bundle.conf."""
        if self.machine is None:
            return layout.KIND_BASE
        return layout.KIND_HOST if self.machine.role == layout.ROLE_MEMBER else layout.ROLE_CONTROL_PLANE

    @property
    def role(self) -> Role:
        """The role of the host. The base bundle is for members."""
        return layout.ROLE_MEMBER if self.machine is None else self.machine.role

    @property
    def installed_config_checksums(self) -> dict[str, str]:
        """The SHA-256 of each installed file outside the PKI directory, by destination."""
        pki_prefix = f"{layout.PKI_DIR}/"
        return {
            entry.destination: entry.sha256
            for entry in self.entries
            if entry.is_installed and not entry.destination.startswith(pki_prefix)
        }

    @property
    def digest(self) -> str:
        """The payload digest: the SHA-256 of MANIFEST, which lists the checksums of all other files."""
        return sha256(render_manifest(self.entries))


def plan_bundle(
    machine: AnyHostSpec | None,
    renderer: Renderer,
    metadata: BundleMetadata,
    extra_entries: Iterable[BundleEntry] = (),
    *,
    is_preview: bool = False,
) -> BundlePlan:
    """Assemble the contents of one bundle.

    Everything except ``extra_entries`` follows from the specification and ``metadata``, so ``verify`` can call this
    function again and compare the result.

    Args:
        machine: The host, or None for the base bundle, which contains only what all members share.
        renderer: The renderer of the cluster.
        metadata: The facts to record in bundle.conf.
        extra_entries: The keys, certificates and images.
        is_preview: Whether to list the installer without assembling it.

    Raises:
        FileDeclarationError: A file has no restart effect, or is not on the installer's allow-list.
    """
    conf = renderer.render_bundle_conf(machine, metadata).encode()
    conf_description = "settings shared by all hosts" if machine is None else "settings for this host"
    specification = renderer.render_specification(machine)
    entries = [
        make_entry(layout.BUNDLE_CONF, conf, layout.MODE_SECRET, conf_description),
        make_entry(layout.SPEC_FILE, specification, layout.MODE_SECRET, "specification used to generate the files"),
        *extra_entries,
    ]
    if metadata.items:
        description = "checksums of the binaries and images that the host needs"
        entries.append(make_entry(layout.ITEMS, render_items(metadata.items), layout.MODE_PLAIN, description))
    role = layout.ROLE_MEMBER if machine is None else machine.role
    if machine is None:
        entries += _build_script_entries(role, with_image_script=True, is_preview=is_preview)
        entries += _build_shared_entries(renderer, role, layout.BASE_DIR)
    else:
        is_new_member = role == layout.ROLE_MEMBER and machine.name not in dict(metadata.position.members_before)
        entries += _build_script_entries(role, with_image_script=is_new_member, is_preview=is_preview)
        entries += build_configuration_entries(machine, renderer)
    entries.sort(key=lambda entry: entry.destination)
    _require_installable(entries, renderer.cluster, role)
    return BundlePlan(renderer.specification_text, machine, metadata.position, tuple(entries), metadata.items)


def _require_installable(entries: Iterable[BundleEntry], cluster: Cluster, role: Role) -> None:
    """Raise FileDeclarationError unless every installed file has a restart effect and an allowed destination."""
    declared = {file.resolve_destination(cluster) for file in file_table.select_files(cluster, role)}
    destinations = [entry.destination for entry in entries if entry.is_installed]
    for destination in destinations:
        if destination not in declared and destination not in file_table.PKI_RESTARTS:
            raise FileDeclarationError(
                f"{destination} has no restart effect",
                hint="declare the file, with restart=Restart(...), in FILES in bundlegen/bundle/file_table.py",
            )
    allow_list.require_allowed_destinations(destinations, cluster)


@cache
def _build_script_entries(role: Role, *, with_image_script: bool, is_preview: bool) -> tuple[BundleEntry, ...]:
    """Return the installer for ``role`` and, if requested, the script that prepares golden images."""
    scripts = [(layout.INSTALLER, build_install_script, layout.MODE_EXECUTABLE, "installer, identical in every bundle")]
    if role == layout.ROLE_CONTROL_PLANE:
        description = "installer, identical for every control plane"
        scripts = [(layout.INSTALLER, build_control_plane_script, layout.MODE_EXECUTABLE, description)]
    elif with_image_script:
        description = "installer functions for golden images"
        scripts.append((layout.IMAGE_SCRIPT, build_image_script, layout.MODE_PLAIN, description))
    return tuple(make_entry(name, b"" if is_preview else build(), mode, text) for name, build, mode, text in scripts)


def build_configuration_entries(host: AnyHostSpec, renderer: Renderer) -> list[BundleEntry]:
    """Render every file that ``file_table`` declares for ``host``."""
    state_dir = layout.state_dir(renderer.cluster.name)
    context = RenderContext(renderer, host.role, state_dir, host)
    files = file_table.select_files(renderer.cluster, host.role)
    per_host_entries = [_render_entry(file, context) for file in files if file.per_host]
    return [*per_host_entries, *_build_shared_entries(renderer, host.role, state_dir)]


def _build_shared_entries(renderer: Renderer, role: Role, state_dir: str) -> tuple[BundleEntry, ...]:
    """Render the files that are identical on all hosts with ``role``. The result is cached in ``renderer``."""
    cache_key = f"{role}:{state_dir}"
    if cache_key not in renderer.shared_entries:
        context = RenderContext(renderer, role, state_dir)
        files = file_table.select_files(renderer.cluster, role)
        if state_dir == layout.BASE_DIR and renderer.cluster.trust is None:
            # An image knows no store's key, so only a signer gives its first boot something to verify.
            files = [file for file in files if file.destination != layout.APPLY_COMMAND]
        renderer.shared_entries[cache_key] = tuple(_render_entry(file, context) for file in files if not file.per_host)
    return renderer.shared_entries[cache_key]


def _render_entry(file: FileDeclaration, context: RenderContext) -> BundleEntry:
    """Render a declared file. The entry of a binary has only its size and checksum."""
    destination = file.resolve_destination(context.renderer.cluster)
    if file.render is not None:
        mode = file.resolve_mode(context.renderer.cluster, context.role)
        return make_entry(destination, file.render(context).encode(), mode, file.description)
    executables = context.renderer.cluster.list_executables(context.role)
    binary = next(binary for binary in executables if layout.binary_path(binary.name) == destination)
    description = f"{file.description} {binary.version}".rstrip()
    return BundleEntry(destination, file.mode, binary.sha256, binary.size, description)


def build_pki_entries(
    cluster: Cluster, host: AnyHostSpec, leaves: Mapping[str, Leaf], cas: Sequence[Authority]
) -> list[BundleEntry]:
    """Return the entries for the certificates and keys that ``host`` needs.

    Args:
        cluster: The specification.
        host: The host that receives the files.
        leaves: The key pairs of the host, by catalog name.
        cas: The active CAs. Members trust only the first; control planes trust all of them.
    """
    trusted_cas = cas[:1] if host.role == layout.ROLE_MEMBER else cas
    entries = []
    for file in catalog.host_pki_files(cluster, host):
        pairs = trusted_cas if file.certificate == catalog.ETCD_CA else [leaves[file.certificate]]
        content = pairs[0].key_pem if file.private else b"".join(pair.certificate_pem for pair in pairs)
        path = layout.pki_path(file.path)
        entries.append(make_entry(path, content, file.mode, file.description, private=file.private))
    return entries


def list_sealed_placeholders(entries: Sequence[BundleEntry]) -> list[BundleEntry]:
    """Return the entries that :func:`seal_private_entries` would add, without their content."""
    return [
        BundleEntry(layout.sealed_path(entry.destination), layout.MODE_SECRET, "", 0, entry.description + SEALED_SUFFIX)
        for entry in entries
        if entry.private
    ]


def seal_private_entries(entries: Sequence[BundleEntry], unlock_code: str) -> list[BundleEntry]:
    """Move the content of each private key into a separate entry that is encrypted with ``unlock_code``.

    If ``unlock_code`` is empty, the entries are returned unchanged.
    """
    if not unlock_code:
        return list(entries)
    result = []
    for entry in entries:
        if entry.private and entry.content is not None:
            result.append(replace(entry, content=None))
            sealed = sealed_keys.seal(entry.content, unlock_code, entry.destination)
            path = layout.sealed_path(entry.destination)
            result.append(make_entry(path, sealed, layout.MODE_SECRET, entry.description + SEALED_SUFFIX))
        else:
            result.append(entry)
    return result
