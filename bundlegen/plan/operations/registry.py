"""The list of all operations.

docs/development/recipes.md lists what a new operation needs besides an entry in ``OPERATIONS``.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from bundlegen.plan.operations.add import Add
from bundlegen.plan.operations.adopt import Adopt
from bundlegen.plan.operations.configure import Configure
from bundlegen.plan.operations.create import Create
from bundlegen.plan.operations.operation import Operation
from bundlegen.plan.operations.remove import Remove
from bundlegen.plan.operations.renew import Renew
from bundlegen.plan.operations.replace import Replace
from bundlegen.plan.operations.restore import Restore
from bundlegen.plan.operations.rotate_ca import RotateCa
from bundlegen.plan.operations.upgrade import Upgrade
from bundlegen.spec.differences import SpecDifference

CREATE: Final = Create()
REMOVE: Final = Remove()
OPERATIONS: Final = (CREATE, Adopt(), Replace(), Add(), REMOVE, Configure(), Upgrade(), Renew(), RotateCa(), Restore())
"""All operations. If edits call for several, this is the order in which to apply them.

Members are repaired first, then added and removed, and only then reconfigured or upgraded.
"""

_BY_NAME: Final = {operation.name: operation for operation in OPERATIONS}


class _UnknownOperation(Operation):
    """A placeholder for a name that this release does not know."""

    is_known = False

    def __init__(self, name: str) -> None:
        self.name = name


def operations_for_differences(differences: Iterable[SpecDifference]) -> tuple[Operation, ...]:
    """Return the operations that ``differences`` call for, in the order in which to apply them."""
    kinds = {difference.kind for difference in differences}
    return tuple(operation for operation in OPERATIONS if operation.triggered_by in kinds)


def get_operation(name: str) -> Operation:
    """Return the operation called ``name``, or a placeholder whose ``is_known`` is False."""
    return _BY_NAME.get(name) or _UnknownOperation(name)
