"""A bundle made again from what it says of itself: what this bundlegen would write for just that.

Everything but keys, certificates and images follows from the specification that the bundle holds (``cluster.json``)
and from a few facts of bundle.conf. What of it differs was not made by bundlegen.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Final

from bundlegen import layout
from bundlegen.bundle.bundle_plan import BundlePlan, plan_bundle
from bundlegen.bundle.entry import BundleEntry, make_entry
from bundlegen.bundle.member import BootstrapConfig, peer_url
from bundlegen.bundle.metadata import BundleMetadata, CertificateDates, ChangePosition
from bundlegen.bundle.render import Renderer
from bundlegen.images import contents
from bundlegen.images.contents import Image
from bundlegen.pki import catalog
from bundlegen.pki.validation import issue_time
from bundlegen.plan.operations import registry
from bundlegen.spec import canonical
from bundlegen.spec.model import AnyHostSpec, Cluster, HostSpec
from bundlegen.verify import certs
from bundlegen.verify.reader import Bundle

CA_KEY_PATH: Final = layout.pki_path(f"{catalog.CA_SPEC.base_name}.key")
CA_CERTIFICATE_PATH: Final = layout.pki_path(f"{catalog.CA_SPEC.base_name}.crt")
_MEMBER: Final = re.compile(r"[a-z0-9.-]+=https://([0-9.]+|\[[0-9a-f:]+\]):[0-9]{1,5}", re.ASCII)


def reconstruct_bundle_plan(bundle: Bundle) -> BundlePlan:
    """The bundle again, by the function that ``build`` makes it with.

    Of keys, certificates and images it has the bundle's own bytes and sums; where the bundle has none of a file, its
    sum is empty. Its bundle.conf has only values that can be, by the table of keys. Raises ValueError, in words, where
    no bundle can be made from what it says.
    """
    text, host = specification(bundle)
    cluster, known = text.cluster, _known(bundle)
    facts = BundleMetadata(
        _position(bundle, cluster),
        None if host is None else _dates(bundle, cluster, host),
        contents.find_common_architecture(known) if known else bundle.conf["ARCHITECTURE"],
        bundle.conf["IMAGES_FILE"],
        sealed=bundle.conf["SEALED"] == "yes",
    )
    renderer = _renderer(text, "" if bundle.is_control_plane else _token(bundle, cluster))
    if isinstance(host, HostSpec) and not registry.get_operation(facts.position.operation).creates_cluster:
        renderer = renderer.with_bootstrap_configs({host.name: _first_start(bundle, cluster, host)})
    own = (*(() if host is None else _pki(bundle, cluster, host)), *_images(bundle, known))
    return replace(plan_bundle(host, renderer, facts, own), specification=text)


@lru_cache(maxsize=1)
def _renderer(written: canonical.CanonicalSpec, token: str) -> Renderer:
    """Made once for all bundles of one specification."""
    return Renderer(written.cluster, token)


def specification(bundle: Bundle) -> tuple[canonical.CanonicalSpec, AnyHostSpec | None]:
    """The specification that the bundle holds, and its host. Raises ValueError, in words."""
    content = bundle.files.get(layout.SPEC_FILE)
    if content is None:
        raise ValueError(f"{layout.SPEC_FILE} is missing")
    existing = not registry.get_operation(bundle.conf["OPERATION"]).creates_cluster
    try:
        if bundle.is_base:
            return canonical.parse_base_bundle_spec(content, existing=existing), None
        written, host = canonical.parse_host_bundle_spec(content, bundle.conf["HOST"], existing=existing)
    except ValueError as error:
        raise ValueError(f"{layout.SPEC_FILE} {error}") from error
    if bundle.is_control_plane != (host.role == layout.ROLE_CONTROL_PLANE):
        raise ValueError(f"{layout.BUNDLE_CONF} has another KIND than follows for {host.name} from {layout.SPEC_FILE}")
    return written, host


def _position(bundle: Bundle, cluster: Cluster) -> ChangePosition:
    """Where the bundle says that it stands. Raises ValueError where no change can make that so."""
    conf = bundle.conf
    found = ChangePosition(
        change=conf["CHANGE"],
        number=int(conf["CHANGE_NUMBER"]),
        operation=conf["OPERATION"],
        after=conf["AFTER_CHANGE"],
        required=conf.get("REQUIRED_CHANGE", ""),
        members_before=tuple(each.partition("=")[::2] for each in conf.get("MEMBERS_BEFORE", "").split()),
        replaced=conf.get("REPLACED", ""),
        removes=tuple(conf.get("REMOVES", "").split()),
        ca_round=conf["CA_ROUND"],
        snapshot=conf.get("SNAPSHOT_SHA256", ""),
    )
    if wrong := next(_contradictions(found, cluster, bundle.conf["KIND"]), ""):
        raise ValueError(f"{layout.BUNDLE_CONF} names {wrong}")
    return found


def _contradictions(found: ChangePosition, cluster: Cluster, kind: str) -> Iterator[str]:
    """What no change can make so, in words."""
    operation, before = registry.get_operation(found.operation), dict(found.members_before)
    required, after = (layout.parse_change_number(name) or 0 for name in (found.required, found.after))
    if not operation.is_known:
        yield f"an operation that this bundlegen does not know: {found.operation}"
    if found.change != layout.change_name(found.number, found.operation):
        yield f"a change that is not its number and its operation: {found.change}"
    if not required <= after < found.number:
        yield "changes before this one that cannot be before it"
    if found.removes and not (operation.removes_members and {*found.removes} < before.keys()):
        yield f"members to be taken out that cannot be: {' '.join(found.removes)}"
    if kind != layout.KIND_BASE and bool(found.ca_round) != operation.rotates_ca:
        yield f"a round of another CA that cannot be: {found.ca_round or 'none'}"
    if kind != layout.KIND_HOST:
        return
    if bool(found.replaced) != operation.replaces_member or (found.replaced and found.replaced not in before):
        yield f"a host to be replaced that cannot be: {found.replaced or 'none'}"
    if bool(found.snapshot) != operation.restores_cluster:
        yield f"a snapshot that cannot be: {found.snapshot or 'none'}"
    if bool(before) == operation.creates_cluster:
        yield "other members before this change than there can be"
    # members come, leave and move only in the operations that do that
    now = {host.name: host.address for host in cluster.hosts}
    moved = {name for name in before.keys() & now.keys() if before[name] != now[name]} - {found.replaced}
    added, removed = now.keys() - before.keys(), before.keys() - now.keys()
    changed = moved or (added and not operation.adds_members) or (removed and not operation.removes_members)
    if changed and not operation.restores_cluster and not operation.creates_cluster:
        yield f"other members before this change than {layout.SPEC_FILE} lets be"


def _token(bundle: Bundle, cluster: Cluster) -> str:
    token = bundle.conf["INITIAL_CLUSTER_TOKEN"]
    if cluster.etcd.initial_cluster_token not in (None, token):
        raise ValueError(f"{layout.BUNDLE_CONF} has another INITIAL_CLUSTER_TOKEN than {layout.SPEC_FILE}")
    return token


def read_bootstrap_config(conf: Mapping[str, str]) -> BootstrapConfig:
    """With what bundle.conf says that the member is first started."""
    return BootstrapConfig(conf["INITIAL_CLUSTER"], "new" if conf["INITIAL_STATE"] == "new" else "existing")


def _first_start(bundle: Bundle, cluster: Cluster, host: HostSpec) -> BootstrapConfig:
    """What etcd was first started with, as only the history knows; where the cluster begins, it follows."""
    found = read_bootstrap_config(bundle.conf)
    members = found.initial_cluster.split(",")
    if not all(_MEMBER.fullmatch(each) for each in members) or f"{host.name}={peer_url(cluster, host)}" not in members:
        raise ValueError(f"{layout.BUNDLE_CONF} has an INITIAL_CLUSTER that cannot be this host's")
    return found


def _dates(bundle: Bundle, cluster: Cluster, host: AnyHostSpec) -> CertificateDates:
    """Those of its certificates. Raises ValueError, in words, where one cannot be read."""
    found = []
    requests = catalog.host_cert_requests(cluster, host)
    for name in (catalog.CA_SPEC.base_name, *(request.base_name for request in requests)):
        path = layout.pki_path(f"{name}.crt")
        try:
            found.append(certs.parse_certificate(bundle.content(path) or b"").x509)
        except ValueError as error:
            raise ValueError(f"{path} is {error}") from error
    try:
        issued = max(issue_time(request, leaf) for request, leaf in zip(requests, found[1:], strict=True))
    except OverflowError as error:
        raise ValueError("its certificates have dates that none can have") from error
    return CertificateDates(
        issued, max(each.not_valid_before_utc for each in found), min(each.not_valid_after_utc for each in found)
    )


def _pki(bundle: Bundle, cluster: Cluster, host: AnyHostSpec) -> Iterator[BundleEntry]:
    """The PKI files that the host needs, with what the bundle has for them."""
    sealed = bundle.conf["SEALED"] == "yes"
    for file in catalog.host_pki_files(cluster, host):
        path, what = layout.pki_path(file.path), file.description
        yield _own(bundle, path, file.mode, what, private=file.private)
        if sealed and file.private:
            yield _own(bundle, layout.sealed_path(path), layout.MODE_SECRET, f"{what}, encrypted")


def _images(bundle: Bundle, known: Mapping[str, tuple[Image, ...]]) -> Iterator[BundleEntry]:
    if not bundle.images:
        return
    for image in bundle.images:
        if not bundle.conf["IMAGES_FILE"]:
            yield _own(bundle, f"{layout.IMAGES_DIR}/{image.archive}", layout.MODE_PLAIN, "container image")
    what = "which image is in which archive"
    if known:
        yield make_entry(layout.IMAGE_LIST, contents.render_image_list(known), layout.MODE_PLAIN, what)
    else:
        yield _own(bundle, layout.IMAGE_LIST, layout.MODE_PLAIN, what)
    yield _own(bundle, layout.IMAGE_PIECES, layout.MODE_PLAIN, "where the compressed archives are")


def _known(bundle: Bundle) -> dict[str, tuple[Image, ...]]:
    """What is in the archives on board; nothing where not all of them were looked at and are sound."""
    found = {name: each for name, each in bundle.images_by_archive.items() if not isinstance(each, str)}
    return found if len(found) == len(bundle.images) else {}


def _own(bundle: Bundle, destination: str, mode: int, what: str, *, private: bool = False) -> BundleEntry:
    digest = next((line.sha256 for line in bundle.manifest if line.destination == destination), "")
    size = bundle.sizes.get(layout.payload_path(destination), 0)
    return BundleEntry(destination, mode, digest, size, what, private, bundle.content(destination))
