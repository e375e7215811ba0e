"""Reading the etcd version from a database file."""

import io
import random

from bundlegen.snapshot.etcd_database import is_database, read_cluster_version
from tests.support.etcd_database import PAGE_SIZE, make_database


def test_version_comes_from_the_cluster_bucket_of_the_newest_transaction():
    assert read_cluster_version(io.BytesIO(make_database("3.6.0"))) == (3, 6)


def test_other_files_have_no_version():
    for content in (b"", b"page" * 1024):
        assert (is_database(io.BytesIO(content)), read_cluster_version(io.BytesIO(content))) == (False, None)
    assert read_cluster_version(io.BytesIO(make_database()[: 4 * PAGE_SIZE])) is None


def test_damaged_pages_raise_no_error():
    generator, versions = random.Random(1), set()
    for _ in range(500):
        content = bytearray(make_database())
        content[generator.randrange(7) * PAGE_SIZE + generator.randrange(72)] = generator.choice((0, 1, 3, 255))
        versions.add(read_cluster_version(io.BytesIO(content)))
    assert versions >= {(3, 5), None}
