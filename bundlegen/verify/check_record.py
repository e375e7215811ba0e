"""Is the record of a change what follows from its bundles? It is made again from them, as ``build`` makes it, and with
it the documents that people read. What only the generator knows (what was asked for before, which receipts it has) is
taken from the record as it is."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from pydantic import ValidationError

from bundlegen import __version__, layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.member import BootstrapConfig
from bundlegen.diff import compare
from bundlegen.errors import UsageError, VerificationError
from bundlegen.plan.operations import registry
from bundlegen.record import builder, render, schema
from bundlegen.record import files as reading
from bundlegen.record.comparison import RecordComparison
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.system.files import file_sha256
from bundlegen.system.text import truncate_list
from bundlegen.verify import ca_rotation, certs, known_scripts
from bundlegen.verify.change_files import ChangeFiles, VerifyFinding, is_split_part
from bundlegen.verify.check_bundle import BundleCheckResult
from bundlegen.verify.reader import Bundle
from bundlegen.verify.reconstruct import read_bootstrap_config

_SHOWN: Final = 6
_VERSIONS: Final = ("bundlegen", "makeself", "python", "zlib")
_VERSION: Final = re.compile(r"[0-9A-Za-z.+~-]{1,40}", re.ASCII)


def check_change_record(
    files: ChangeFiles, found: Sequence[BundleCheckResult], *, documented: bool = False
) -> Iterator[VerifyFinding]:
    """What is wrong with the record and the documents of a change, and what else is listed there.

    ``documented``: the caller has made the documents of the record that is there: if that one follows, so do they.
    """
    bundles = [each.bundle for each in found]
    yield from _strays(files, bundles)
    if layout.RECORD_JSON not in files.checksums:
        yield VerifyFinding(layout.RECORD_JSON, f"is not in {layout.CHECKSUMS_FILE}")
        return
    try:
        content = files.read(layout.RECORD_JSON)
        given = ChangeRecord.model_validate_json(content)
    except VerificationError as error:
        yield VerifyFinding(layout.RECORD_JSON, error.message.removeprefix(f"{layout.RECORD_JSON} "))
        return
    except ValidationError as error:
        first = error.errors()[0]
        where = ".".join(map(str, first["loc"]))
        yield VerifyFinding(layout.RECORD_JSON, f"cannot be understood: {where or 'the file'}: {first['msg']}")
        return
    if not files.just_written and given.signed:
        yield from check_signature_present(files)
    listed = [*(host.bundle for host in given.hosts), *([given.base.bundle] if given.base else [])]
    there = [bundle.path.name for bundle in bundles]
    for name in sorted(set(listed) - files.checksums.keys()):
        yield VerifyFinding(name, f"is missing, though {layout.RECORD_JSON} lists it")
    for name in sorted(set(there) - set(listed)):
        yield VerifyFinding(name, f"is not in {layout.RECORD_JSON}")
    if renamed := [bundle for bundle in bundles if bundle.path.name != layout.bundle_name(bundle.owner)]:
        for bundle in renamed:
            yield VerifyFinding(
                bundle.path.name, f"is not as {layout.RECORD_JSON} says: it is the bundle of {bundle.owner}"
            )
        return
    made = [(each.bundle, each.plan) for each in found if each.plan is not None]
    if sorted(listed) != sorted(bundle.path.name for bundle, _ in made):
        return
    try:
        again = _again(files, made, given)
    except ValueError as error:
        yield VerifyFinding(layout.RECORD_JSON, str(error))
        return
    same = builder.serialize_record(again) == content
    wrong = [] if same else list(_differing(given, again))
    yield from wrong
    yield from ca_rotation.check_api_server_files(files, bundles, given)
    if not (documented and same):
        yield from _documents(files, again, None if wrong else content)
    tells_of_before = given.compared_with or given.differences
    if tells_of_before and not files.just_written and again.compared_with is given.compared_with:
        sentence = "what it says of the change before is not proven: that one is not beside it"
        yield VerifyFinding(layout.RECORD_JSON, sentence, fatal=False)


def _differing(given: ChangeRecord, again: ChangeRecord) -> Iterator[VerifyFinding]:
    """In what the record is another: of a bundle under the bundle's name, of the change under its own."""
    says, follows = given.to_json_data(), again.to_json_data()
    for told, real in zip(says.pop("hosts"), follows.pop("hosts"), strict=True):
        if wrong := [path for path, _, _ in _paths(told, real)]:
            yield VerifyFinding(real["bundle"], f"is not as {layout.RECORD_JSON} says: {_listed(wrong)}")
    wrong = [f"{path} is {_text(new)}, not {_text(old)}" for path, old, new in _paths(says, follows)]
    if wrong:
        yield VerifyFinding(layout.RECORD_JSON, f"says otherwise than the bundles: {_listed(wrong)}")


def _paths(old: Any, new: Any, at: str = "") -> Iterator[tuple[str, Any, Any]]:
    """Every value that differs, with its path."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key in dict.fromkeys((*old, *new)):
            yield from _paths(old.get(key), new.get(key), f"{at}.{key}" if at else key)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for number, (one, other) in enumerate(zip(old, new, strict=True)):
            yield from _paths(one, other, f"{at}[{number}]")
    elif old != new:
        yield at, old, new


def _text(value: Any) -> str:
    return repr(value)[:80] if isinstance(value, str | int | None) else "another list"


def _listed(paths: list[str]) -> str:
    return ", ".join(truncate_list(paths, _SHOWN))


def check_signature_present(files: ChangeFiles) -> Iterator[VerifyFinding]:
    """Whether a change that was signed has lost its signature."""
    if not os.path.lexists(files.directory / layout.SIGNATURE_FILE):
        yield VerifyFinding(
            layout.SIGNATURE_FILE, f"is missing, though {layout.RECORD_JSON} says that the change is signed"
        )


def is_host_removed(conf: Mapping[str, str]) -> bool:
    """Whether the host of this bundle.conf is no member any more when its bundle has run."""
    return conf["HOST"] in conf.get("REMOVES", "").split()


def _strays(files: ChangeFiles, bundles: Sequence[Bundle]) -> Iterator[VerifyFinding]:
    """What is in no change: each file is a bundle, a part of one, the images of all, or one of the documents."""
    wholes = [layout.SHARED_IMAGES_FILE, *(name for name in files.checksums if name.endswith(layout.BUNDLE_SUFFIX))]
    known_names = (*layout.RECORD_FILES, layout.RECORD_ANNEX, *ca_rotation.list_api_server_files(bundles))
    for name in sorted(files.checksums):
        if name not in known_names and not any(is_split_part(name, whole) for whole in wholes):
            yield VerifyFinding(name, "is no file of a change")


def _documents(files: ChangeFiles, again: ChangeRecord, record: bytes | None) -> Iterator[VerifyFinding]:
    """They are those of the record that follows, byte for byte; ``record``: None if it is another anyway."""
    wanted = render.render_record_files(again, registry.get_operation(again.operation).render_narrative(again))
    if layout.RECORD_ANNEX in files.checksums.keys() - wanted.keys():
        yield VerifyFinding(layout.RECORD_ANNEX, f"is there, though {layout.RECORD_MARKDOWN} needs none")
    for name, content in wanted.items():
        if name not in files.checksums:
            yield VerifyFinding(name, f"is not in {layout.CHECKSUMS_FILE}")
            continue
        try:
            found = record if name == layout.RECORD_JSON else files.read(name)
        except VerificationError as error:
            yield VerifyFinding(name, error.message.removeprefix(f"{name} "))
            continue
        if found is not None and found != content:
            yield VerifyFinding(name, "is not what bundlegen writes for these bundles")


def _again(files: ChangeFiles, made: Sequence[tuple[Bundle, BundlePlan]], given: ChangeRecord) -> ChangeRecord:
    """The record that follows. Raises ValueError, in words that continue its name, where none does."""
    hosts = {plan.host: (bundle, plan) for bundle, plan in made if plan.machine is not None}
    ordered = [hosts[host.name] for host in given.hosts if host.name in hosts]
    if not ordered or len(ordered) != len(given.hosts):
        raise ValueError("names other hosts than its bundles do")
    first, plan = next(each for each in ordered if not is_host_removed(each[0].conf))
    creates = registry.get_operation(plan.position.operation).creates_cluster
    # members know nothing of control planes
    cluster = next((each for bundle, each in ordered if bundle.is_control_plane), plan).specification.cluster
    if creates and [host.name for host in given.hosts] != [host.name for host in cluster.all_hosts]:
        raise ValueError("has other hosts than the specification, or has them in another order")
    if creates:
        given = given.model_copy(update={"after": None, "differences": ()})
    told = " ".join(f"{each.name}={each.address}" for each in given.members_before)
    if told != first.conf.get("MEMBERS_BEFORE", told):
        raise ValueError("names other members before the change than its bundles do")
    base = next((_bundle(files, *each, given=None) for each in made if each[1].machine is None), None)
    follows = builder.derive_record_fields(
        cluster,
        plan.position,
        [_host(files, *each, given=host, creates=creates) for each, host in zip(ordered, given.hosts, strict=True)],
        ca_rotation.list_active_cas(first, given),
        installer_sha256=known_scripts.current_installer_sha256(),
        issued_at=max(datetime.fromtimestamp(int(bundle.conf["ISSUED_AT"]), UTC) for bundle, _ in ordered),
        sealed=first.conf["SEALED"] == "yes",
        base=base,
        images=_shared_images(files, first),
    )
    first_starts = {each.name: BootstrapConfig(each.initial_cluster, each.state) for each in given.members}
    first_starts |= {
        plan.host: read_bootstrap_config(bundle.conf) for bundle, plan in ordered if not bundle.is_control_plane
    }
    follows |= {
        "control_planes": follows["control_planes"] or given.control_planes,
        "members": builder.build_member_records(cluster, {} if creates else first_starts),
        "compared_with": given.compared_with if files.just_written else _compared(files, given),
        "versions": _versions(first, given),
    }
    return given.model_copy(update=follows)


def _versions(first: Bundle, given: ChangeRecord) -> dict[str, str]:
    """What had a part in the bytes: makeself as the stub shows, the others as they are told."""
    if tuple(given.versions) != _VERSIONS or not all(_VERSION.fullmatch(each) for each in given.versions.values()):
        raise ValueError(f"has other versions than those of {', '.join(_VERSIONS)}")
    own = {"bundlegen": __version__, "makeself": known_scripts.detect_stub_version(first) or given.versions["makeself"]}
    return {**given.versions, **own}


def _compared(files: ChangeFiles, given: ChangeRecord) -> RecordComparison | None:
    """Made again where the change before is beside this one; as it is told otherwise.

    A host that had no bundle in that change is compared with an earlier one, which is not looked for.
    """
    told, beside = given.compared_with, files.directory.absolute().parent
    if told is None:
        return None
    try:
        folder = next(each for each in beside.iterdir() if file_sha256(each / layout.CHECKSUMS_FILE) == told.sha256)
        before = reading.load_change_record(folder)
        found = {host.name: host for host in compare.compare_paths(folder, files.directory).hosts}
    except (StopIteration, OSError, UsageError, VerificationError):
        return told
    hosts = tuple(found.get(host.name, host) for host in told.hosts)
    name = None if told.change is None else before.change
    return compare.build_record_comparison(given, hosts, before=name, sha256=told.sha256)


def _host(files: ChangeFiles, bundle: Bundle, plan: BundlePlan, *, given: RecordHost, creates: bool) -> RecordHost:
    paths = (each.destination for each in plan.entries if each.destination.endswith(".crt"))
    certificates = {path: certs.parse_certificate(bundle.content(path) or b"").info for path in paths}
    packed = _bundle(files, bundle, plan, given=given)
    return builder.build_host_record(plan, packed, certificates, after_ran=given.after_ran and not creates)


def _bundle(files: ChangeFiles, bundle: Bundle, plan: BundlePlan, *, given: RecordHost | None) -> schema.RecordBundle:
    told = {} if given is None else {file.path: file.size for file in given.files}
    entries = tuple(
        # How long a sealed key is, is known to within a block of the cipher.
        replace(each, size=_sealed_size(bundle, each.destination, told)) if each.destination in bundle.sealed else each
        for each in plan.entries
    )
    parts = files.verify_split_parts(bundle.path.name, bundle.sha256)
    return builder.build_bundle_record(replace(plan, entries=entries), bundle.size, bundle.sha256, parts)


def _sealed_size(bundle: Bundle, destination: str, told: Mapping[str, int]) -> int:
    longest = len(bundle.files[layout.sealed_path(destination)]) - 17
    return told.get(destination, 0) if longest - 15 <= told.get(destination, 0) <= longest else longest


def _shared_images(files: ChangeFiles, first: Bundle) -> schema.SharedImages | None:
    name = first.conf["IMAGES_FILE"]
    if not name or name not in files.checksums:
        return None
    size, digest = sum(image.size for image in first.images), files.checksums[name]
    return schema.SharedImages(file=name, size=size, sha256=digest, parts=files.verify_split_parts(name, digest))
