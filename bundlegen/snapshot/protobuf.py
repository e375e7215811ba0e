"""The few parts of the Protocol Buffers wire format that etcd's keys and Kubernetes' Leases need."""

from __future__ import annotations

from typing import Final

_VARINT: Final = 0
_LENGTH_DELIMITED: Final = 2
_MAX_VARINT_BYTES: Final = 10
_MAX_FIELDS: Final = 32


def read_varint(message: bytes, position: int) -> tuple[int, int]:
    """Return the number at ``position`` and the position after it, or raise ValueError."""
    number = 0
    for index, byte in enumerate(message[position : position + _MAX_VARINT_BYTES]):
        number |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return number, position + index + 1
    raise ValueError("incomplete number")


def find_field(message: bytes, number: int) -> tuple[int, int]:
    """Return the value of an integer field or the length of any other, and the position after that number.

    ``message`` may end at that position.

    Raises:
        ValueError: The message is malformed or lacks the field.
    """
    position = 0
    for _ in range(_MAX_FIELDS):
        tag, position = read_varint(message, position)
        value, position = read_varint(message, position)
        if tag & 7 not in (_VARINT, _LENGTH_DELIMITED):
            break
        if tag >> 3 == number:
            return value, position
        if tag & 7 == _LENGTH_DELIMITED:
            position += value
    raise ValueError(f"no field {number}")


def read_nested_message(message: bytes, *numbers: int) -> bytes:
    """Return the message at a path of field numbers, or raise ValueError."""
    for number in numbers:
        length, position = find_field(message, number)
        message = message[position : position + length]
    return message
