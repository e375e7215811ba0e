"""The format of etcd's WAL, and the IDs in its header."""

import hashlib

METADATA, ENTRY, STATE, CHECKSUM, SNAPSHOT = range(1, 6)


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


def shift_checksum(checksum):
    """Return the row of the CRC-32C table for a byte."""
    for _ in range(8):
        checksum = checksum >> 1 ^ (0x82F63B78 if checksum & 1 else 0)
    return checksum


def encode_records(records):
    """Return a frame for each pair of a type and data. Each holds the CRC-32C of all data up to its own."""
    table, frames, state = [shift_checksum(byte) for byte in range(256)], [], 0xFFFFFFFF
    for kind, data in records:
        for byte in data:
            state = table[(state ^ byte) & 255] ^ state >> 8
        content = b"\x1a" + varint(len(data)) + data if data else b""
        frames.append(frame(bytes([8, kind, 16]) + varint(state ^ 0xFFFFFFFF) + content))
    return frames


def list_header_records(member, cluster):
    """Return the records that start a WAL file."""
    return [(CHECKSUM, b""), (METADATA, b"\x08" + varint(member) + b"\x10" + varint(cluster))]


def write_header(directory, member, cluster):
    """Write a WAL file with the given member ID and cluster ID to a directory."""
    # The entry is a placeholder for those that list the members.
    records = [*list_header_records(member, cluster), (ENTRY, b"member " * 16)]
    (directory / "0000000000000000-0000000000000000.wal").write_bytes(b"".join(encode_records(records)) + bytes(64))
