"""The facts in a report about the etcd process and the other members."""

from __future__ import annotations

from typing import Annotated, Final

from pydantic import Field

from bundlegen.recovery.inputs.values import (
    MAX_ITEMS,
    Address,
    Count,
    Hex,
    Name,
    Text,
)
from bundlegen.system.json_model import JsonModel

_DATA_ERRORS: Final = ("wal", "database", "removed", "foreign", "inconsistent", "outdated")


class ListedMember(JsonModel):
    """An entry in etcd's member list."""

    id: Hex
    address: Address
    peer_url: Text = ""
    has_started: bool = True
    is_learner: bool = False


class Alarm(JsonModel):
    """An active etcd alarm, and the member that raised it."""

    type: Annotated[str, Field(pattern=r"^[A-Z]{1,20}$")]
    member_id: Hex = ""


class EtcdProcess(JsonModel):
    """The etcd process on the machine.

    Attributes:
        fatal_error: The message with which etcd last exited, if it does not respond.
        error_class: The meaning of that message, from ``facts/etcd_errors.sh``. Empty if there is no message.
        reports_damaged_data: Whether the host blames the data. The diagnosis uses ``error_class`` instead.
        bytes_in_use: The part of the database that a defragmentation would keep. Like the next three, 0 if unknown.
        key_count: The number of keys.
        revision: The current revision.
        compacted_revision: The revision up to which the history has been compacted.
    """

    is_running: bool = False
    has_leader: bool = False
    members: tuple[ListedMember, ...] = Field(default=(), max_length=MAX_ITEMS)
    alarms: tuple[Alarm, ...] = Field(default=(), max_length=MAX_ITEMS)
    fatal_error: Text = ""
    error_class: Name = ""
    reports_damaged_data: bool = Field(default=False, alias="isDataDamaged")
    bytes_in_use: Count = 0
    key_count: Count = 0
    revision: Count = 0
    compacted_revision: Count = 0

    @property
    def is_data_damaged(self) -> bool:
        """Whether etcd has exited because it cannot use its data again."""
        return self.error_class in _DATA_ERRORS

    @property
    def is_silent(self) -> bool:
        """Whether it runs without a fatal error, but has not answered the report's requests."""
        return self.is_running and not (self.has_leader or self.members or self.error_class)


class Peer(JsonModel):
    """A member's address, as seen from the machine.

    Attributes:
        is_reachable: Whether the peer port accepts connections.
        hash: The hash of the member's data. It is set only if it can be compared with the others in the report.
        lacks_writes: Whether its revision is lower than another member's by more than its lag explains.
    """

    address: Address
    is_reachable: bool = False
    is_healthy: bool = False
    hash: Hex = ""
    lacks_writes: bool = False
    revision: Count = 0
    applied_index: Count = 0
