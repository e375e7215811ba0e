"""The order in which the runs on a host took place."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, TypeVar

_Receipt = TypeVar("_Receipt")


def order_receipts(
    receipts: Iterable[_Receipt], link: Callable[[_Receipt], tuple[Any, str, str | None]]
) -> list[_Receipt]:
    """Sort receipts by time, but place each one after its predecessor in case the host's clock was ahead.

    Args:
        receipts: The receipts, in any order.
        link: Returns a receipt's time, its checksum and the checksum of its predecessor. Numbers make the best
            times, because those of pydantic are slow to compare.
    """
    dated = sorted(((*link(receipt), receipt) for receipt in receipts), key=lambda item: item[0])
    # Maps the checksum of each receipt that is not placed yet to the receipts that are waiting for it.
    followers: dict[str, list[tuple[str, _Receipt]]] = {checksum: [] for _, checksum, _, _ in dated}
    ordered: list[_Receipt] = []
    for _, checksum, previous, receipt in dated:
        if previous in followers:
            followers[previous].append((checksum, receipt))
            continue
        ready = [(checksum, receipt)]
        while ready:
            placed_checksum, placed = ready.pop(0)
            ordered.append(placed)
            ready = followers.pop(placed_checksum, []) + ready
    return ordered
