"""The WAL header, which is the only part that the installer parses, and the IDs in it."""

import hashlib


def hash_id(data):
    """Return the first eight bytes of the SHA-1 digest, which etcd uses as an ID."""
    return hashlib.sha1(data).digest()[:8]


def compute_ids(initial_cluster, token):
    """Return the member IDs by name, and the cluster ID, for a value of --initial-cluster."""
    urls = dict(entry.split("=", 1) for entry in initial_cluster.split(","))
    digests = {name: hash_id(f"{url}{token}".encode()) for name, url in urls.items()}
    cluster = hash_id(b"".join(sorted(digests.values())))
    return {name: int.from_bytes(entry, "big") for name, entry in digests.items()}, int.from_bytes(cluster, "big")


def varint(number):
    """Encode a number as a Protocol Buffers varint."""
    encoded = b""
    while number > 127:
        encoded, number = encoded + bytes([number % 128 + 128]), number >> 7
    return encoded + bytes([number])


def frame(record):
    """Frame a WAL record: its length and padding size, the record, and padding to a multiple of eight bytes."""
    pad = -len(record) % 8
    return (len(record) | ((0x80 | pad) << 56 if pad else 0)).to_bytes(8, "little") + record + bytes(pad)


def write_header(directory, member, cluster):
    """Write a WAL file with the given member ID and cluster ID to a directory."""
    ids = b"\x08" + varint(member) + b"\x10" + varint(cluster)
    records = (b"\x08\x04\x10\x00", b"\x08\x01\x10" + varint(123456789) + b"\x1a" + varint(len(ids)) + ids)
    # A placeholder for the entries that list the members.
    members = b"\x08\x02\x10\x00\x1a" + b"member " * 16
    (directory / "0000000000000000-0000000000000000.wal").write_bytes(
        b"".join(map(frame, (*records, members))) + bytes(64)
    )
