"""The early start on a new cluster's keys, which take about as long as importing the rest of the build."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager

from bundlegen.commands.arguments import Arguments
from bundlegen.errors import BundlegenError
from bundlegen.pki.catalog import leaf_specs
from bundlegen.spec.load import load_existing_spec
from bundlegen.spec.spec_file import read_cluster_name
from bundlegen.store.key_generation import use_key_pool


@contextmanager
def prepare_first_keys(arguments: Arguments) -> Iterator[None]:
    """Generate the keys in the background during the block, if the cluster has no store yet. Nothing is written."""
    with use_key_pool(arguments.jobs) as pool:
        for algorithm in _list_algorithms(arguments):
            pool.prepare(algorithm)
        yield


def _list_algorithms(arguments: Arguments) -> list[str]:
    """Return the algorithm of each key that a new store will need."""
    name = read_cluster_name(arguments.spec)
    if name is None or os.path.lexists(arguments.pki / name):
        return []
    try:
        cluster = load_existing_spec(arguments.spec).cluster
    except BundlegenError:
        return []  # The build reports the problem itself.
    leaf_count = 0 if cluster.pki.has_host_keys else sum(len(leaf_specs(host)) for host in cluster.all_hosts)
    return [cluster.pki.encryption_algorithm] * (leaf_count + (cluster.pki.ca_files is None))
