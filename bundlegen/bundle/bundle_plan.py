"""The frozen list of what one bundle will hold: decided here, written elsewhere. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import TYPE_CHECKING, Final

from bundlegen import layout
from bundlegen.bundle.entry import BundleEntry, ImageFile, ImageSet, make_entry, render_manifest, sha256
from bundlegen.bundle.install_script import build_control_plane_script, build_image_script, build_install_script
from bundlegen.bundle.metadata import BundleMetadata, ChangePosition
from bundlegen.layout import Role
from bundlegen.pki import catalog, sealing

if TYPE_CHECKING:
    from bundlegen.bundle.render import Renderer
    from bundlegen.pki.issuance import CertKeyPair
    from bundlegen.spec.canonical import CanonicalSpec
    from bundlegen.spec.model import AnyHostSpec, Cluster


@dataclass(frozen=True)
class BundlePlan:
    """One bundle: ``plan`` lists it, ``build`` writes it, ``verify`` makes it again, ``diff`` and the record read it.

    ``specification``: what it is made from. ``machine``: whose it is; None for the one for images. ``position``: where
    it stands in the history. ``entries``: all that it holds, sorted by destination, MANIFEST not included.
    """

    specification: CanonicalSpec
    machine: AnyHostSpec | None
    position: ChangePosition
    entries: tuple[BundleEntry, ...]

    @property
    def host(self) -> str:
        """Its host by name; ``layout.BASE`` for the one for images."""
        return layout.BASE_BUNDLE_NAME if self.machine is None else self.machine.name

    @property
    def kind(self) -> str:
        """KIND in its bundle.conf."""
        if self.machine is None:
            return layout.KIND_BASE
        return layout.KIND_HOST if self.machine.role == layout.ROLE_MEMBER else layout.ROLE_CONTROL_PLANE

    @property
    def installed_config_checksums(self) -> dict[str, str]:
        """The SHA-256 of each file that is placed, by destination, but for those of the PKI, which the store keeps."""
        inside = f"{layout.PKI_DIR}/"
        return {
            each.destination: each.sha256
            for each in self.entries
            if each.is_installed and not each.destination.startswith(inside)
        }

    @property
    def digest(self) -> str:
        """The payload digest: SHA-256 of MANIFEST, which covers every other byte."""
        return sha256(render_manifest(self.entries))


def plan_bundle(
    machine: AnyHostSpec | None, renderer: Renderer, facts: BundleMetadata, more: Iterable[BundleEntry] = ()
) -> BundlePlan:
    """The bundle of ``machine``; None: the one for images, with what all hosts share, and nothing that tells one apart.

    Whoever asks for a bundle has it from here, and only ``more`` has different sources: its keys, certificates and
    images. All else follows from the specification and ``facts``, so that ``verify`` can make it again and compare.
    """
    what = "what all hosts share" if machine is None else "what is specific to this host"
    entries = [
        _secret_entry(layout.BUNDLE_CONF, renderer.render_bundle_conf(machine, facts).encode(), what),
        _secret_entry(
            layout.SPEC_FILE, renderer.render_specification(machine), "specification that the files are made from"
        ),
        *more,
    ]
    if machine is None:
        entries += [*_scripts(layout.ROLE_MEMBER, for_images=True), *_shared_entries(renderer, layout.BASE_DIR)]
    else:
        is_new_member = machine.role == layout.ROLE_MEMBER and machine.name not in dict(facts.position.members_before)
        entries += [*_scripts(machine.role, for_images=is_new_member), *build_configuration_entries(machine, renderer)]
    ordered = sorted(entries, key=lambda each: each.destination)
    return BundlePlan(renderer.specification_text, machine, facts.position, tuple(ordered))


def _secret_entry(destination: str, content: bytes, description: str) -> BundleEntry:
    return make_entry(destination, content, layout.MODE_SECRET, description)


@cache
def _scripts(role: Role, *, for_images: bool) -> tuple[BundleEntry, ...]:
    """What runs on a host, made once for all hosts. ``for_images``: with what is needed to make an image with the
    bundle."""
    if role == layout.ROLE_CONTROL_PLANE:
        what = "installer, the same for every control plane"
        return (make_entry(layout.INSTALLER, build_control_plane_script(), layout.MODE_EXECUTABLE, what),)
    what = "installer, the same in every bundle"
    result = [make_entry(layout.INSTALLER, build_install_script(), layout.MODE_EXECUTABLE, what)]
    if for_images:
        what = "what the installer needs for images, the same in every bundle that has it"
        result.append(make_entry(layout.IMAGE_SCRIPT, build_image_script(), layout.MODE_PLAIN, what))
    return tuple(result)


def build_image_entries(images: ImageSet) -> list[BundleEntry]:
    """The image archives as they are carried, what is in them, and where they are."""
    if not images.files:
        return []
    return [
        *(build_image_entry(image) for image in images.files if not images.file),
        make_entry(layout.IMAGE_LIST, images.index, layout.MODE_PLAIN, "which image is in which archive"),
        make_entry(layout.IMAGE_PIECES, images.pieces, layout.MODE_PLAIN, "where the compressed archives are"),
    ]


def build_image_entry(image: ImageFile) -> BundleEntry:
    """The entry of an image archive, whose bytes stay where they are."""
    name = f"{layout.IMAGES_DIR}/{image.name}"
    return BundleEntry(name, layout.MODE_PLAIN, image.sha256, image.size, "container image", source=image.path)


def build_configuration_entries(host: AnyHostSpec, renderer: Renderer) -> list[BundleEntry]:
    """The configuration files of one host."""
    files = [
        _secret_entry(layout.KUBEADM_CONFIG, renderer.render_kubeadm_config(host).encode(), "kubeadm's configuration")
    ]
    if host.role == layout.ROLE_MEMBER:
        if renderer.cluster.manifest == "rendered":
            pod = renderer.render_static_pod(host).encode()
            files.append(_secret_entry(layout.STATIC_POD_MANIFEST, pod, "static Pod manifest of etcd"))
        return [*files, *_shared_entries(renderer, layout.state_dir(renderer.cluster.name))]
    templates = (_JOIN_COMMAND, *_HEALTH_FILES)
    return [
        *files,
        *(_from_template(renderer, *each, subject="the API server") for each in templates),
        *_trust(renderer),
    ]


def _shared_entries(renderer: Renderer, state_dir: str) -> tuple[BundleEntry, ...]:
    """The files that are the same on every host, made once. ``state_dir``: where the copy for the first boot is."""
    if state_dir not in renderer.shared_entries:
        cluster = renderer.cluster
        backup = _BACKUP_FILES if cluster.backup is not None else ()
        kubelet = (cluster.kubelet.config_file, "kubelet/kubelet.conf.j2", "kubelet's configuration")
        renderer.shared_entries[state_dir] = (
            *(_from_template(renderer, *file) for file in (kubelet, *_MEMBER_FILES, *_HEALTH_FILES, *backup)),
            *_trust(renderer),
            _from_template(renderer, *_FIRSTBOOT_SERVICE, state_dir=state_dir),
        )
    return renderer.shared_entries[state_dir]


_FIRSTBOOT_SERVICE: Final = (layout.FIRSTBOOT_SERVICE, "firstboot/bundlegen-firstboot.service.j2", "first boot's unit")
_MEMBER_FILES: Final = (
    (layout.KUBELET_DROPIN, "kubelet/20-etcd-service-manager.conf.j2", "drop-in for kubelet.service"),
    (layout.GUARD_COMMAND, "guard.sh.j2", "keeps etcd from starting without its data"),
    (layout.FIRSTBOOT_CONF, "firstboot/firstboot.conf.j2", "settings of that unit"),
)
_HEALTH_FILES: Final = (
    (layout.HEALTH_COMMAND, "health-command.sh.j2", "health check command"),
    (layout.HEALTH_SERVICE, "bundlegen-health.service.j2", "health check service"),
    (layout.HEALTH_TIMER, "bundlegen-health.timer.j2", "health check timer, off"),
)
_JOIN_COMMAND: Final = (layout.JOIN_COMMAND, "control-plane/join-command.sh.j2", "how control planes join")
_BACKUP_FILES: Final = (
    (layout.SNAPSHOT_COMMAND, "snapshot-command.sh.j2", "snapshot command"),
    (layout.SNAPSHOT_SERVICE, "bundlegen-snapshot.service.j2", "snapshot service"),
    (layout.SNAPSHOT_TIMER, "bundlegen-snapshot.timer.j2", "snapshot timer"),
)
"""Where each file is placed, the template that it is made from, and what it is."""


def _from_template(renderer: Renderer, destination: str, template: str, what: str, **values: str) -> BundleEntry:
    """A file that is the same on every host; ``values`` as :meth:`Renderer.text` takes them."""
    mode = layout.MODE_EXECUTABLE if template.endswith(".sh.j2") else layout.MODE_PLAIN
    return make_entry(destination, renderer.render_template(template, **values).encode(), mode, what)


def _trust(renderer: Renderer) -> Iterator[BundleEntry]:
    """What runs bundles only if they are signed, if the specification wants that."""
    if renderer.cluster.trust is not None:
        lines = "".join(f"{line}\n" for line in renderer.cluster.trust.signers).encode()
        yield make_entry(layout.ALLOWED_SIGNERS, lines, layout.MODE_PLAIN, "whose signatures this machine demands")
        yield _from_template(renderer, layout.APPLY_COMMAND, "apply.sh.j2", "runs bundles that are signed")


def build_pki_entries(
    cluster: Cluster, host: AnyHostSpec, leaves: Mapping[str, CertKeyPair], cas: Sequence[CertKeyPair]
) -> list[BundleEntry]:
    """Exactly the PKI files that ``host`` needs. Control planes trust every CA in force."""
    trusted = cas[:1] if host.role == layout.ROLE_MEMBER else cas
    entries = []
    for file in catalog.host_pki_files(cluster, host):
        is_ca = file.certificate == catalog.ETCD_CA
        pairs = trusted if is_ca else [leaves[file.certificate]]
        content = pairs[0].key_pem if file.private else b"".join(each.certificate_pem for each in pairs)
        path = layout.pki_path(file.path)
        entries.append(make_entry(path, content, file.mode, file.description, private=file.private))
    return entries


def seal_private_entries(entries: Sequence[BundleEntry], unlock_code: str) -> list[BundleEntry]:
    """The entries with each private one's bytes encrypted and carried beside it; unchanged without a code."""
    if not unlock_code:
        return list(entries)
    result = []
    for each in entries:
        if each.private and each.content is not None:
            result.append(replace(each, content=None))
            box = sealing.seal(each.content, unlock_code, each.destination)
            what = f"{each.description}, encrypted"
            result.append(make_entry(layout.sealed_path(each.destination), box, layout.MODE_SECRET, what))
        else:
            result.append(each)
    return result
