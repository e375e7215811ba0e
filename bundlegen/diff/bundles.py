"""``bundlegen diff``: what changes on a host, in words, from one bundle to another. Pure; shows no secret.

Keys appear only as "new key"; the initial cluster token, which guards data rather than keeps a secret, by its name.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from bundlegen import layout
from bundlegen.bundle import conf, restart_effects
from bundlegen.bundle.entry import sha256
from bundlegen.diff.inputs import EXTRA_ARGS_PREFIX, POD_COMMAND_PREFIX, DiffInput, has_only_checksum, read_yaml_values
from bundlegen.errors import VerificationError
from bundlegen.pki import catalog
from bundlegen.record.comparison import ComparedHost, HostDifference, ReplacedFile
from bundlegen.system.text import format_timestamp
from bundlegen.verify import certs

_CARRIED: Final = (conf.DIFF_LABELS["IMAGES_FILE"], conf.DIFF_LABELS["ARCHITECTURE"])
_KINDS: Final = ("InitConfiguration", "ClusterConfiguration", "KubeletConfiguration", "Pod")


def diff_bundles(old: DiffInput, new: DiffInput) -> ComparedHost:
    """What changes where ``new`` is installed after ``old``. Raises VerificationError for what cannot be read."""
    changes = (
        *_facts(old.conf, new.conf),
        *_members(old.conf, new.conf),
        *_certificates(old, new),
        *_texts(old, new),
        *_files(old, new),
        *_shared_images(old, new),
    )
    files = list_replaced_files(old, new)
    restarts = restart_effects.list_restarted_services(each.effect for each in files)
    return ComparedHost(name=new.owner, changes=changes, restarts=restarts, files=files)


def _difference(what: str, old: str, new: str) -> HostDifference:
    return HostDifference(what=what, old=old, new=new)


def _facts(old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[HostDifference]:
    for key, what in conf.DIFF_LABELS.items():
        if old.get(key, "") != new.get(key, ""):
            yield _difference(what, old.get(key, ""), new.get(key, ""))


def _members(old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[HostDifference]:
    before, after = (dict(each.partition("=")[::2] for each in conf["MEMBERS"].split()) for conf in (old, new))
    for name in sorted(before.keys() | after.keys()):
        if before.get(name) != after.get(name):
            yield _difference(f"member {name}", before.get(name, ""), after.get(name, ""))
    if before == after and old["MEMBERS"] != new["MEMBERS"]:
        yield _difference("order of members", " ".join(before), " ".join(after))


def _certificates(old: DiffInput, new: DiffInput) -> Iterator[HostDifference]:
    for spec in catalog.CATALOG:
        path = layout.pki_path(f"{spec.base_name}.crt")
        before, after = _certificate(old, path), _certificate(new, path)
        if before == after:
            continue
        name = f"certificate {spec.name}"
        if before is None or after is None:
            yield _difference(name, "there" if before else "", "there" if after else "")
            continue
        pairs = {
            "subject": (before.info.subject, after.info.subject),
            "names": (" ".join(before.info.sans), " ".join(after.info.sans)),
            "usages": (" ".join(before.info.usages), " ".join(after.info.usages)),
            "key algorithm": (before.info.algorithm, after.info.algorithm),
            "issuer": (before.info.issuer, after.info.issuer),
            "cross certificate": (_followed(before), _followed(after)),
            "valid from": (format_timestamp(before.info.not_before), format_timestamp(after.info.not_before)),
            "expiry": (format_timestamp(before.info.not_after), format_timestamp(after.info.not_after)),
        }
        yield _difference(name, f"serial {before.info.serial}", f"serial {after.info.serial}")
        for what, (was, is_) in pairs.items():
            if was != is_:
                yield _difference(f"{name}, {what}", was, is_)
        if before.key_fingerprint != after.key_fingerprint:
            yield _difference(f"{name}, key", before.key_fingerprint, after.key_fingerprint)


def _followed(each: certs.ParsedCertificate) -> str:
    return ", ".join(f"serial {cross.serial_number:x}, by {cross.issuer.rfc4514_string()}" for cross in each.chain)


def _certificate(bundle: DiffInput, path: str) -> certs.ParsedCertificate | None:
    if path not in bundle.destinations:
        return None
    try:
        return certs.parse_certificate(bundle.content(path) or b"")
    except ValueError as error:
        raise VerificationError(f"{bundle.path}: {path} is {error}") from error


def _texts(old: DiffInput, new: DiffInput) -> Iterator[HostDifference]:
    """kubeadm's configuration, kubelet's, the static Pod: value by value; the drop-in: line by line.

    Those of which only the sum is known are told as a whole, like what another version of bundlegen made.
    """
    documents = (
        ("kubeadm", layout.KUBEADM_CONFIG, layout.KUBEADM_CONFIG),
        ("kubelet", old.conf.get("KUBELET_CONFIG", ""), new.conf.get("KUBELET_CONFIG", "")),
        ("static Pod", layout.STATIC_POD_MANIFEST, layout.STATIC_POD_MANIFEST),
    )
    both_have_pod = all(layout.STATIC_POD_MANIFEST in side.destinations for side in (old, new))
    for what, before, after in documents:
        if has_only_checksum(old, before) or has_only_checksum(new, after):
            continue
        was, is_ = read_yaml_values(old, before), read_yaml_values(new, after)
        if what == "static Pod" and not (was and is_):
            # It comes or goes as a whole, and is not what made etcd's flags before.
            continue
        for name in sorted(was.keys() | is_.keys()):
            told = both_have_pod and name.startswith(EXTRA_ARGS_PREFIX)
            if was.get(name) != is_.get(name) and not told:
                yield _difference(_named(what, name), was.get(name, ""), is_.get(name, ""))
        if what == "kubelet" and before == after and was == is_:
            # a text may have become the number that it reads like, and kubelet restarts for it
            one, other = (sha256(side.content(before) or b"") for side in (old, new))
            if one != other:
                yield _difference(f"file {before}", one, other)
    if layout.KUBELET_DROPIN in _whole(old, new):
        return
    was_lines, is_lines = (_lines(bundle, layout.KUBELET_DROPIN) for bundle in (old, new))
    yield from (_difference("kubelet drop-in", line, "") for line in was_lines if line not in is_lines)
    yield from (_difference("kubelet drop-in", "", line) for line in is_lines if line not in was_lines)


def _named(what: str, name: str) -> str:
    if name.startswith(EXTRA_ARGS_PREFIX):
        return f"etcd flag --{name.removeprefix(EXTRA_ARGS_PREFIX)}"
    if name.startswith(POD_COMMAND_PREFIX):
        return f"etcd flag {name.removeprefix(POD_COMMAND_PREFIX)}"
    kind, _, rest = name.partition(".")
    return f"{what} {rest if kind in _KINDS and rest else name}"


def _lines(bundle: DiffInput, destination: str) -> list[str]:
    text = (bundle.content(destination) or b"").decode("utf-8", "replace")
    return [line for line in text.split("\n") if line and not line.startswith("#")]


def _files(old: DiffInput, new: DiffInput) -> Iterator[HostDifference]:
    """Files that come, go, or change their mode or owner; images, the installer and the health command as well."""
    before, after = ({line.destination: line for line in bundle.manifest} for bundle in (old, new))
    whole = _whole(old, new)
    configurations = {bundle.conf.get("KUBELET_CONFIG") for bundle in (old, new)}
    for name in sorted((before.keys() | after.keys()) - (configurations if len(configurations) > 1 else set())):
        was, is_ = before.get(name), after.get(name)
        if name.startswith(f"{layout.SEALED_DIR}/") or name == layout.IMAGE_PIECES:
            continue
        if was is None or is_ is None:
            yield _difference(f"file {name}", "there" if was else "", "there" if is_ else "")
        elif (was.mode, was.owner) != (is_.mode, is_.owner):
            yield _difference(f"file {name}", f"{was.mode:04o} {was.owner}", f"{is_.mode:04o} {is_.owner}")
        elif was.sha256 != is_.sha256 and (name in whole or name.startswith(f"{layout.IMAGES_DIR}/")):
            yield _difference(f"file {name}", was.sha256, is_.sha256)


def _shared_images(old: DiffInput, new: DiffInput) -> Iterator[HostDifference]:
    """Of images beside the bundle only their compressed bytes are known."""
    before, after = (
        {image.archive: image.sha256 for image in bundle.images if bundle.conf["IMAGES_FILE"]} for bundle in (old, new)
    )
    for name in sorted(before.keys() | after.keys()):
        if before.get(name) != after.get(name):
            yield _difference(f"image {name}, compressed", before.get(name, ""), after.get(name, ""))


_WHOLE: Final = (
    layout.INSTALLER,
    layout.IMAGE_SCRIPT,
    layout.FIRSTBOOT_SERVICE,
    layout.FIRSTBOOT_CONF,
    *(name for name in layout.VERSION_DEPENDENT_FILES if name != layout.KUBELET_DROPIN),
)


def _whole(old: DiffInput, new: DiffInput) -> frozenset[str]:
    """The files of which only the sums are compared."""
    same = old.conf.get("BUNDLEGEN_VERSION") == new.conf.get("BUNDLEGEN_VERSION")
    texts = (
        layout.KUBEADM_CONFIG,
        layout.STATIC_POD_MANIFEST,
        layout.KUBELET_DROPIN,
        *(side.conf.get("KUBELET_CONFIG", "") for side in (old, new)),
    )
    unknown = (name for name in texts if has_only_checksum(old, name) or has_only_checksum(new, name))
    return frozenset((*_WHOLE, *unknown, *(() if same else layout.VERSION_DEPENDENT_FILES)))


def is_payload_only(difference: HostDifference) -> bool:
    """Whether it is about what a bundle only carries: images, scripts, what a first boot needs."""
    what = difference.what
    return what in _CARRIED or (what.startswith(("image ", "file ")) and not what.startswith("file /"))


def list_replaced_files(old: DiffInput, new: DiffInput) -> tuple[ReplacedFile, ...]:
    """Every file that is placed where ``new`` is installed after ``old``. Raises VerificationError.

    The effects are those of the table that the installer has, but for two things. kubeadm's configuration also holds
    what its static Pod manifest does not follow from, and the same manifest is the same Pod. And a kubelet that gets
    another container runtime knows nothing of the etcd in the one before, which the installer therefore ends.
    """
    found = () if new.is_base else tuple(_replaced(old, new))
    restarts = any(file.effect != restart_effects.NO_RESTART for file in found)
    if restarts and _runtime(old) != _runtime(new) and all(file.path != layout.STATIC_POD_MANIFEST for file in found):
        found += (
            ReplacedFile(path=layout.STATIC_POD_MANIFEST, effect="pod", why="another container runtime starts it"),
        )
    return found


def _replaced(old: DiffInput, new: DiffInput) -> Iterator[ReplacedFile]:
    before = {line.destination: line.sha256 for line in old.manifest}
    for line in new.manifest:
        path = line.destination
        if not path.startswith("/") or before.get(path) == line.sha256:
            continue
        row = restart_effects.find_effect_rule(path, new.conf)
        if new.conf.get("KIND") == layout.ROLE_CONTROL_PLANE:
            yield ReplacedFile(path=path, effect=restart_effects.NO_RESTART, why="its bundle restarts nothing")
        elif path == layout.KUBEADM_CONFIG and row.effect != restart_effects.NO_RESTART and _same_pod(old, new):
            yield ReplacedFile(
                path=path, effect=restart_effects.NO_RESTART, why="kubeadm makes the same static Pod manifest from it"
            )
        else:
            yield ReplacedFile(path=path, effect=row.effect, why=row.why)
    if old.conf.get("MANIFEST_MODE") != new.conf.get("MANIFEST_MODE") == "kubeadm":
        row = restart_effects.find_effect_rule(layout.STATIC_POD_MANIFEST, new.conf)
        yield ReplacedFile(path=layout.STATIC_POD_MANIFEST, effect=row.effect, why=row.why)


def _runtime(side: DiffInput) -> str:
    return side.conf.get("RUNTIME_ENDPOINT", "").replace("/var/run/", "/run/")


def _same_pod(old: DiffInput, new: DiffInput) -> bool:
    if any(has_only_checksum(side, layout.KUBEADM_CONFIG) for side in (old, new)):
        return False
    return old.conf.get("MANIFEST_MODE") == new.conf.get("MANIFEST_MODE") and _flagged(old) == _flagged(new)


def _flagged(side: DiffInput) -> dict[str, str]:
    """What etcd's Pod follows from in kubeadm's configuration: not the parts that are about certificates.

    kubernetesVersion is one of them: it decides about the image and the probes.
    """
    return {
        name: value
        for name, value in read_yaml_values(side, layout.KUBEADM_CONFIG).items()
        if "CertSANs." not in name and "alidityPeriod" not in name and not name.endswith(("Algorithm", ".criSocket"))
    }
