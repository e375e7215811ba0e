"""Loading of a specification file.

All problems are reported together, each with its file, line and field. The files that the specification refers to are
checked too. Nothing is written.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, TypeAlias

from bundlegen.errors import BundlegenError, Problem, SpecError
from bundlegen.spec import canonical, kubeadm_files, referenced_files
from bundlegen.spec.etcd_version import with_etcd_tag
from bundlegen.spec.finding import FieldPath, SpecFinding
from bundlegen.spec.flag_fields import EXTRA_ARGS
from bundlegen.spec.model import Cluster
from bundlegen.spec.pause_image import may_take_pause_from_mirror, with_mirrored_pause
from bundlegen.spec.spec_file import INIT_HINT, make_file_error, read_spec_text
from bundlegen.spec.validate import validate_spec
from bundlegen.spec.yaml_tree import YamlParseError, YamlTree, parse_yaml
from bundlegen.system.invocation import Command


@dataclass(frozen=True)
class LoadedSpec:
    """A valid specification and its source file.

    Attributes:
        cluster: The specification. The paths in ``cluster.pki.ca`` are absolute.
        warnings: The warnings, in file order.
        path: The specification file.
        images: The image archives that the ``images`` patterns match.
        tree: The parsed YAML, with the position of each field.
        download_problems: The missing and unreadable binaries and image archives, if the caller reports them.
    """

    cluster: Cluster
    warnings: tuple[Problem, ...]
    path: Path
    images: tuple[Path, ...] = ()
    tree: YamlTree = field(default_factory=YamlTree, repr=False, compare=False)
    download_problems: tuple[Problem, ...] = ()

    def locate_field(self, path: FieldPath) -> str:
        """Return ``FILE:LINE`` for the field at ``path``, or only ``FILE`` if the path is empty."""
        return f"{self.path}:{self.tree.get_position(path)[0]}" if path else str(self.path)


RecordedSpecLookup: TypeAlias = Callable[[Cluster], Sequence[Mapping[str, Any]]]
"""A function that returns the specification of each of a cluster's changes as canonical data, oldest first."""


def load_spec(
    path: Path,
    *,
    with_images: bool = True,
    recorded: RecordedSpecLookup = lambda _cluster: (),
    is_adoption: bool = False,
    may_be_running: bool = False,
    tolerates_violations: bool = False,
    defer_download_problems: bool = False,
    needs_ca: bool = True,
) -> LoadedSpec:
    """Load and validate a specification file.

    Args:
        path: The specification file.
        with_images: Whether to find and check the image archives and the binaries.
        recorded: Looks up the cluster's history, which determines the etcd version and the pause image if none is
            named. A rule violation is only a warning if the cluster already uses the value.
        is_adoption: Whether the cluster is being adopted. It then keeps kubeadm's etcd version if none is named.
        may_be_running: Whether the cluster may exist without a history. It then already uses its etcd flags.
        tolerates_violations: Whether to assume that the cluster already uses every value.
        defer_download_problems: Whether to return the problems with binaries and images, if there are no others.
        needs_ca: Whether the files of an external CA must exist.

    Raises:
        SpecError: The specification is invalid. The error lists every problem, in file order.
    """
    text = read_spec_text(path)
    if kind := kubeadm_files.describe_kubeadm_file(text):
        command = Command(
            "init", "--from", path, "--file", "etcd-cluster.yaml" if path.stem == "cluster" else "cluster.yaml"
        )
        raise make_file_error(path, f"is {kind}, not a specification", f"to convert it, run: {command}")
    try:
        tree = parse_yaml(text)
    except YamlParseError as error:
        raise SpecError(_locate_findings(error.findings, YamlTree(), path)) from error
    if tree.data is None and not tree.findings:
        raise SpecError([Problem(f"{path}:1", "", "the specification is empty", INIT_HINT)])
    _index_listed_flags(tree)
    confusables = (finding for finding in tree.find_confusables(text) if not _is_local_path_field(finding.path))
    if confusable := next(confusables, None):
        raise SpecError(_locate_findings([confusable], tree, path))
    choose_etcd = partial(_choose_etcd, recorded=recorded, is_adoption=is_adoption)
    result = validate_spec(tree.data, tree.findings, tree.raw_scalars, choose_etcd)

    directory = path.parent.absolute()
    images, image_problems = referenced_files.resolve_image_archives(result, directory) if with_images else ((), ())
    cluster, ca_problems = referenced_files.resolve_ca_files(result, directory)
    if not needs_ca:
        ca_problems = ()
    cluster, trust_problems = referenced_files.resolve_allowed_signers(cluster, directory)

    cluster, binary_problems = (
        referenced_files.resolve_binaries(result, cluster, directory) if with_images else (cluster, ())
    )

    invalid_fields = [finding for finding in result.problems if not result.is_valid(finding.path)]
    violations = [
        *result.new_cluster_problems,
        *(finding for finding in result.problems if result.is_valid(finding.path)),
        *(finding for finding in trust_problems if finding.blocks_only_new_clusters),
    ]
    tolerated = {}
    if violations and result.is_valid(("name",)):
        history = [canonical.spec_to_dict(cluster)] if tolerates_violations else recorded(cluster)
        tolerated = _find_preexisting_violations(cluster, violations, history[-1] if history else {})
    if is_adoption or may_be_running:
        tolerated |= {item: None for item in result.new_cluster_problems if item.path[:2] == ("etcd", "extraArgs")}
    findings = [*invalid_fields, *violations, *ca_problems, *trust_problems, *binary_problems, *image_problems]
    if not with_images:
        # `bundlegen downloads` is the remedy for an incomplete section, so it must be able to load one.
        findings = [finding for finding in findings if finding.path[:1] != ("binaries",)]
    errors = [finding for finding in findings if finding not in tolerated]
    problems = tuple(_locate_findings(_attribute_to_causes(errors, tree, text), tree, path))
    deferred = {*binary_problems, *image_problems} if defer_download_problems else set()
    if not deferred.issuperset(errors):
        raise SpecError(problems)
    if may_take_pause_from_mirror(cluster):
        # A command that needs the store reports a damaged one later.
        with suppress(BundlegenError, OSError):
            cluster = with_mirrored_pause(cluster, recorded(cluster))
    warnings = (*tree.anchor_warnings, *result.warnings, *tolerated)
    return LoadedSpec(cluster, tuple(_locate_findings(warnings, tree, path)), path, images, tree, problems)


def _choose_etcd(cluster: Cluster, *, recorded: RecordedSpecLookup, is_adoption: bool) -> Cluster:
    """Return ``cluster`` with its etcd version. A command that needs the store reports a damaged one later."""
    with suppress(BundlegenError, OSError, LookupError):
        history = recorded(cluster)
        return cluster if is_adoption and not history else with_etcd_tag(cluster, history)
    return cluster


def load_kubeadm_documents(path: Path) -> dict[str, dict[str, Any]]:
    """Return the documents of a kubeadm configuration or a Pod manifest by kind. Raise SpecError if it is invalid."""
    try:
        return kubeadm_files.parse_documents(read_spec_text(path))
    except YamlParseError as error:
        raise SpecError(_locate_findings(error.findings, YamlTree(), path)) from error


def _index_listed_flags(tree: YamlTree) -> None:
    """Record the position of each flag in the list form of ``etcd.extraArgs`` by its name, which findings use."""
    match tree.data:
        case {"etcd": {"extraArgs": list(items)}}:
            for index, item in enumerate(items):
                if isinstance(item, dict):
                    tree.positions[(*EXTRA_ARGS, str(item.get("name")))] = tree.get_position((*EXTRA_ARGS, index))


def load_existing_spec(path: Path, recorded: RecordedSpecLookup = lambda _cluster: ()) -> LoadedSpec:
    """Load the specification of an existing cluster, tolerating rule violations and missing downloads or CA files."""
    return load_spec(path, with_images=False, recorded=recorded, tolerates_violations=True, needs_ca=False)


def _find_preexisting_violations(
    cluster: Cluster, findings: list[SpecFinding], current: Mapping[str, Any]
) -> dict[SpecFinding, None]:
    """Return, as an ordered set, the findings about values that the cluster already uses.

    A rule that was added after the cluster was created must not block changes to it.
    """
    requested = canonical.spec_to_dict(cluster) if current else {}
    return {
        finding: None
        for finding in findings
        # The allowed signers file has been replaced with its entries, on which its finding depends.
        if (_get_json_at(requested, finding.path) is not None or (current and finding.path[-1:] == ("allowedSigners",)))
        and all(
            _get_json_at(requested, path) == _get_json_at(current, path) for path in (finding.path, *finding.depends_on)
        )
    }


def _get_json_at(tree: Any, path: FieldPath) -> Any:
    """Return the value at ``path`` serialized as JSON, or None if there is no such field."""
    for part in path:
        try:
            tree = tree[part]
        except (LookupError, TypeError):
            return None
    return json.dumps(tree, sort_keys=True)  # Python treats 1 and true as equal, but their JSON differs.


def _is_local_path_field(path: FieldPath) -> bool:
    """Return whether the field contains a workstation path, in which any character is allowed."""
    return path[:1] in (("images",), ("binaries",)) or path[:2] in (("pki", "ca"), ("trust", "allowedSigners"))


def _attribute_to_causes(problems: list[SpecFinding], tree: YamlTree, text: str) -> Iterator[SpecFinding]:
    """Return the problems, replacing each one with its likely cause in the YAML text if there is one.

    The cause is either a misleading character in a file path, or a value that YAML consumed entirely as an anchor.
    """
    lost_values = {warning.path: warning for warning in tree.anchor_warnings if not tree.raw_scalars[warning.path]}
    causes = lost_values | {finding.path: finding for finding in tree.find_confusables(text)}
    return (causes.get(problem.path, problem) for problem in problems)


def _locate_findings(findings: Iterable[SpecFinding], tree: YamlTree, path: Path) -> list[Problem]:
    """Convert findings to problems with a file and line, in file order and without duplicates."""
    positioned = [(finding.position or tree.get_position(finding.path), finding) for finding in dict.fromkeys(findings)]
    ordered = sorted(positioned, key=lambda item: item[0])
    return [Problem(f"{path}:{line}", finding.field, finding.message, finding.hint) for (line, _), finding in ordered]
