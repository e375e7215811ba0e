"""Is a change folder what it should be? Whole files first, then each bundle, then all of them together."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from bundlegen import layout
from bundlegen.errors import VerificationError
from bundlegen.spec import canonical
from bundlegen.spec.canonical import CanonicalSpec
from bundlegen.verify import check_bundle, check_record, key_audit, shared_images
from bundlegen.verify.change_files import FILES_WITHOUT_CHECKSUM, ChangeFiles, VerifyFinding
from bundlegen.verify.check_bundle import BundleCheckResult
from bundlegen.verify.reader import Bundle, UnsupportedFormatError, read_bundle
from bundlegen.verify.reconstruct import CA_CERTIFICATE_PATH

_FILES_MAX: Final = 100_000


def check_change_directory(files: ChangeFiles, at: datetime) -> Iterator[VerifyFinding]:
    """What is wrong with a change folder at the moment ``at``, its signature apart."""
    yield from _covered(files)
    found: list[BundleCheckResult] = []
    alike: dict[str, tuple[Any, str]] = {}
    specifications: dict[object, CanonicalSpec] = {}
    unproven: tuple[str, ...] = ()
    for name, expected in files.checksums.items():
        if not os.path.lexists(files.directory / name):
            yield VerifyFinding(name, f"is missing, though {layout.CHECKSUMS_FILE} lists it")
        elif not files.has_valid_checksum(name):
            yield VerifyFinding(name, f"was altered: it does not have the SHA-256 in {layout.CHECKSUMS_FILE}")
        elif name.endswith(layout.BUNDLE_SUFFIX):
            hashed = expected if files.just_written else ""
            try:
                bundle = read_bundle(files.directory / name, hashed=hashed, look_into_images=not files.just_written)
            except UnsupportedFormatError as error:
                unproven = (error.message,)
                continue
            except VerificationError as error:
                yield VerifyFinding(name, error.message)
                continue
            examined = check_bundle.check_bundle_contents(bundle)
            unproven = unproven or examined.unproven
            yield from collect_bundle_findings(examined, at)
            yield from _differences_from_others(examined, alike)
            found.append(_without_contents(examined, specifications))
    if not any(name.endswith(layout.BUNDLE_SUFFIX) for name in files.checksums):
        yield VerifyFinding(str(files.directory), "holds no bundle")
    bundles = [each.bundle for each in found]
    yield from _together(bundles)
    yield from _images(files, bundles, whole=not files.just_written and not unproven)
    if unproven:
        yield from (VerifyFinding(str(files.directory), sentence, fatal=False) for sentence in unproven)
        yield from _unsigned(files)
    else:
        yield from check_record.check_change_record(files, found, documented=files.just_written)


def _without_contents(found: BundleCheckResult, specifications: dict[object, CanonicalSpec]) -> BundleCheckResult:
    """The same for a folder of many bundles, of whose files only keys, certificates and lists of images are read again.

    Of specifications, which name all hosts each, one of a kind is enough: that they are alike has been looked at.
    """
    kept = (".crt", ".key", layout.IMAGE_LIST)
    files = {name: content for name, content in found.bundle.files.items() if name.endswith(kept)}
    plan = None if found.faults else found.plan
    if plan is not None:
        text = specifications.setdefault(
            (plan.kind, check_record.is_host_removed(found.bundle.conf)), plan.specification
        )
        entries = tuple(replace(each, content=None) for each in plan.entries)
        plan = replace(plan, specification=text, entries=entries)
    return found._replace(bundle=replace(found.bundle, files=files), plan=plan)


def _unsigned(files: ChangeFiles) -> Iterator[VerifyFinding]:
    """Whether the signature is gone that the record tells of, which another version of bundlegen may have written."""
    with suppress(VerificationError, ValueError, RecursionError):
        given = json.loads(files.read(layout.RECORD_JSON))
        if isinstance(given, dict) and given.get("signed") is True:
            yield from check_record.check_signature_present(files)


def collect_bundle_findings(examined: BundleCheckResult, at: datetime) -> Iterator[VerifyFinding]:
    """What is wrong with a bundle by itself."""
    bundle, plan = examined.bundle, examined.plan
    for sentence in (*examined.faults, *check_bundle.check_certificate_dates(bundle, at)):
        yield VerifyFinding(bundle.path.name, sentence)
    if plan is not None and plan.specification.rule_violations:
        yield VerifyFinding(
            bundle.path.name, f"its {layout.SPEC_FILE} {plan.specification.rule_violations}", fatal=False
        )
    if bundle.path.name != layout.bundle_name(bundle.owner):
        whose = "for images" if bundle.is_base else f"of {bundle.owner}"
        yield VerifyFinding(bundle.path.name, f"is the bundle {whose} under another name", fatal=False)
    if bundle.mode & 0o077 and bundle.conf["SEALED"] != "yes" and not bundle.is_base:
        mode = f"{bundle.mode:04o}"
        yield VerifyFinding(
            bundle.path.name, f"holds private keys and can be read by others here (mode {mode})", fatal=False
        )


def _covered(files: ChangeFiles) -> Iterator[VerifyFinding]:
    with os.scandir(files.directory) as found:
        for count, each in enumerate(found):
            if count > _FILES_MAX:
                yield VerifyFinding(str(files.directory), "holds more files than any change")
                return
            if each.is_dir(follow_symlinks=False) and any(name.startswith(f"{each.name}/") for name in files.checksums):
                inside = {f"{each.name}/{path.name}" for path in Path(each.path).iterdir()}
                yield from (
                    VerifyFinding(name, f"is not in {layout.CHECKSUMS_FILE}")
                    for name in inside - files.checksums.keys()
                )
            elif each.name not in files.checksums and each.name not in FILES_WITHOUT_CHECKSUM:
                yield VerifyFinding(each.name, f"is not in {layout.CHECKSUMS_FILE}")
            elif each.is_symlink():
                yield VerifyFinding(each.name, "is a symbolic link")


def _together(bundles: list[Bundle]) -> Iterator[VerifyFinding]:
    """One bundle a host, and no key in two of them."""
    owners = [bundle.owner for bundle in bundles]
    for owner in sorted({owner for owner in owners if owners.count(owner) > 1}):
        yield VerifyFinding(owner, "has more than one bundle in this change")
    for sentence in key_audit.find_shared_keys(
        key_audit.index_private_keys([bundle for bundle in bundles if not bundle.is_base])
    ):
        yield VerifyFinding("private keys", sentence)


def _differences_from_others(found: BundleCheckResult, alike: dict[str, tuple[Any, str]]) -> Iterator[VerifyFinding]:
    """In what a bundle is of another change or specification than those before it.

    ``alike``: what these say, and which of them first.
    """
    own = found.bundle.path.name
    for name, value in _shared_values(found):
        expected, where = alike.setdefault(name, (value, own))
        if value != expected:
            yield VerifyFinding(own, f"has another {name} than {where}")


def _shared_values(found: BundleCheckResult) -> Iterator[tuple[str, Any]]:
    """What all bundles of a change say alike: those for images, those of control planes, and those of members."""
    bundle, conf = found.bundle, found.bundle.conf
    yield from ((name, conf[name]) for name in ("BUNDLEGEN_VERSION", "CLUSTER", "CHANGE", "KUBERNETES_VERSION"))
    specification = {} if found.plan is None or found.faults else found.plan.specification.full_spec
    if specification:
        # images may demand a signature that hosts do not (--require-signer)
        shared = canonical.filter_for_base(specification)
        yield "specification", {field: value for field, value in shared.items() if field != "trust"}
    if bundle.is_base:
        return
    # the bundle of a host that leaves knows the members as of before
    gone = conf.get("REMOVES", "").split()
    yield "MEMBERS", [each for each in conf["MEMBERS"].split() if each.partition("=")[0] not in gone]
    # API servers are given the next CA beside it
    yield "CA", (bundle.content(CA_CERTIFICATE_PATH) or b"").partition(b"-----END")[0]
    names = () if bundle.is_control_plane else ("INITIAL_CLUSTER_TOKEN", "MEMBERS_BEFORE", "SNAPSHOT_SHA256")
    yield from ((name, conf.get(name)) for name in ("SEALED", "CA_ROUND", *names))
    if not specification:
        return
    yield "trust", specification.get("trust")
    yield "pki", {field: value for field, value in specification["pki"].items() if field != "caKeyHost"}
    if not check_record.is_host_removed(conf):
        yield "pki.caKeyHost", specification["pki"]["caKeyHost"]
        yield "etcd.initialClusterToken", specification["etcd"].get("initialClusterToken")
    if bundle.is_control_plane:
        section = specification["controlPlane"]
        yield "controlPlane", section | {"hosts": [(each["name"], each["address"]) for each in section["hosts"]]}


def _images(files: ChangeFiles, bundles: list[Bundle], *, whole: bool) -> Iterator[VerifyFinding]:
    """The file with the images of all bundles is there if they need it, and is theirs."""
    name, needed = layout.SHARED_IMAGES_FILE, shared_images.select_bundles_with_shared_images(bundles)
    if needed and name not in files.checksums:
        yield VerifyFinding(
            name, f"is not in {layout.CHECKSUMS_FILE}, and {needed[0].path.name} has no images of its own"
        )
    elif needed and os.path.lexists(files.directory / name):
        yield from shared_images.check_shared_images(files.directory / name, needed, whole=whole)
    elif name in files.checksums and not needed:
        yield VerifyFinding(name, "is needed by no bundle")
