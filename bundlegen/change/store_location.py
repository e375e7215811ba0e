"""Is the store of a cluster where it is looked for? A new one would have another CA, which no host trusts."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from bundlegen.change.directory import list_changes_since
from bundlegen.errors import StoreError
from bundlegen.plan import cluster_status
from bundlegen.plan.operations import registry
from bundlegen.spec.model import Cluster
from bundlegen.store import history_file, key_pairs
from bundlegen.store.entries import Request
from bundlegen.store.store import require_store_exists, require_unchanged_ca

DEFAULT_PKI_DIR: Final = Path("pki")
DEFAULT_OUTPUT_DIR: Final = Path("out")
"""Where stores and changes are, unless another folder is named."""
_NOTHING: Final = "nothing is issued, for no host would trust another CA"


def require_expected_store(
    spec: Path, cluster: Cluster, pki: Path, output: Path, request: Request, *, existing: bool, any_ca: bool = False
) -> None:
    """Raises StoreError where ``pki`` has no store of ``cluster`` and should, or one of another CA; makes nothing.

    It should where it has to be there already (``existing``), and where another store or changes in ``output`` or near
    the specification show that there is or was one; but not where a cluster is adopted, which has its CA. ``any_ca``:
    whatever CA the specification names.
    """
    require_store_exists(pki, cluster, existing=False)
    operation = registry.get_operation(request.operation)
    if not operation.adopts_cluster and not cluster_status.is_store(pki / cluster.name):
        near = tuple(_near(spec))
        _check_elsewhere(cluster, pki, near)
        # what lies beside the store of another cluster of this name is that one's
        lone = (folder for folder in near if not os.path.lexists(folder / DEFAULT_PKI_DIR / cluster.name))
        _check_lost(cluster, pki, (output, *(folder / DEFAULT_OUTPUT_DIR for folder in lone)))
    require_store_exists(pki, cluster, existing=existing or (operation.is_known and not operation.adopts_cluster))
    if not any_ca and not operation.rotates_ca:
        require_unchanged_ca(pki, cluster)


def _near(spec: Path) -> Iterator[Path]:
    """The folder of the specification, also of what a link leads to, and the working folder.

    The folder above as well, unless it has a specification of its own.
    """
    for folder in dict.fromkeys((spec.parent.absolute(), spec.resolve().parent)):
        yield folder
        if not os.path.lexists(folder.parent / spec.name):
            yield folder.parent
    yield Path.cwd()


def _check_elsewhere(cluster: Cluster, pki: Path, near: tuple[Path, ...]) -> None:
    # where it is looked for, another run may have made it just now
    for other in (
        folder / DEFAULT_PKI_DIR / cluster.name
        for folder in near
        if (folder / DEFAULT_PKI_DIR).resolve() != pki.resolve()
    ):
        if os.path.lexists(other) and cluster_status.is_store(other) and _is_of(other, cluster):
            shown = shlex.quote(os.path.relpath(other.parent))
            raise StoreError(
                f"there is no store in {pki / cluster.name}, and there is one in {os.path.relpath(other)}: {_NOTHING}",
                hint=f"name it: --pki {shown}; for another cluster: give it a name of its own",
            )


def _check_lost(cluster: Cluster, pki: Path, outputs: tuple[Path, ...]) -> None:
    for output in outputs:
        place = output / cluster.name
        made = [
            name for name in list_changes_since(place, 1) if (place / name).is_dir() and any((place / name).iterdir())
        ]
        if made:
            shown = os.path.relpath(place)
            raise StoreError(
                f"there is no store in {pki / cluster.name}, though {shown} holds {', '.join(made[:4])}: {_NOTHING}",
                hint="bring the store back from a backup, or name its folder: --pki DIR; if it is lost, keep those "
                "bundles: with the CA from them (bundlegen extract) as pki.ca, bundlegen adopt goes on; if no host has "
                f"run them, move {shown} away and build again",
            )


def _is_of(store: Path, cluster: Cluster) -> bool:
    """Whether it is of this cluster, and not of another one that has its name; one that cannot be read counts."""
    try:
        newest = history_file.load_history(store).latest
    except StoreError:
        return True
    if newest is not None:
        return newest.has_any_member((host.name, host.address) for host in cluster.hosts)
    return any(os.path.lexists(store / key_pairs.HOSTS_DIR / host.name) for host in cluster.hosts)
