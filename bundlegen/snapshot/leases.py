"""The time of a snapshot. etcd records none, but Kubernetes renews its Leases every few seconds."""

from __future__ import annotations

import json
import re
from collections.abc import Collection
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

from bundlegen.snapshot import protobuf
from bundlegen.snapshot.keyspace import Keyspace

_PROTOBUF_MAGIC: Final = b"k8s\0"
# The fields Unknown.raw, Lease.spec and LeaseSpec.renewTime (k8s.io/api, coordination/v1/generated.proto).
_RENEW_TIME_PATH: Final = (2, 2, 4)
_SECONDS_FIELD: Final = 1
_MAX_LEASE_SIZE: Final = 1 << 16
_MAX_ATTEMPTS: Final = 100
_LEASES: Final = b"/leases/"
_CONTROL_PLANE_LEASE: Final = re.compile(
    rb"/kube-system/((kube-)?apiserver-\w+|kube-controller-manager|kube-scheduler)$"
)


def read_last_renewal(keyspace: Keyspace, prefixes: Collection[bytes]) -> datetime | None:
    """Return the renewal time in the Lease that was written last, or None if no Lease can be read.

    The order of the writes decides, and the control planes come first, because any node may have a wrong clock.
    """
    leases = [
        key
        for key in keyspace.keys
        if key.rfind(_LEASES) >= 0 and key.rsplit(b"/", 2)[0].removesuffix(b"/leases") in prefixes
    ]
    leases.sort(key=lambda key: (bool(_CONTROL_PLANE_LEASE.search(key)), keyspace.read_mod_revision(key)), reverse=True)
    for key in leases[:_MAX_ATTEMPTS]:
        with suppress(ValueError, LookupError, TypeError, OverflowError, OSError, RecursionError):
            return _parse_renew_time(keyspace.read_value(key, _MAX_LEASE_SIZE))
    return None


def _parse_renew_time(lease: bytes) -> datetime:
    if lease.startswith(_PROTOBUF_MAGIC):
        timestamp = protobuf.read_nested_message(lease.removeprefix(_PROTOBUF_MAGIC), *_RENEW_TIME_PATH)
        return datetime.fromtimestamp(protobuf.find_field(timestamp, _SECONDS_FIELD)[0], UTC)
    return datetime.strptime(json.loads(lease)["spec"]["renewTime"][:19], "%Y-%m-%dT%H:%M:%S").replace(tzinfo=UTC)
