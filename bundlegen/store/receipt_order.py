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
        link: Returns a receipt's time, its checksum and the checksum of its predecessor.
    """
    dated = sorted(receipts, key=lambda receipt: link(receipt)[0])
    # Maps the checksum of each receipt that is not placed yet to the receipts that are waiting for it.
    followers: dict[str, list[_Receipt]] = {link(receipt)[1]: [] for receipt in dated}
    ordered: list[_Receipt] = []
    for receipt in dated:
        previous = link(receipt)[2]
        if previous in followers:
            followers[previous].append(receipt)
            continue
        ready = [receipt]
        while ready:
            ordered.append(ready.pop(0))
            ready = followers.pop(link(ordered[-1])[1], []) + ready
    return ordered
