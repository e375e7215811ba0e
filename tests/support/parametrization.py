"""Cases of parametrized tests: some for every day, and the rest marked long."""

import pytest

LONG = pytest.mark.long("more cases of the same kind")


def mark_long_except_sample(cases, number):
    """All of them; so many, evenly spread, are for every day."""
    found = [case if isinstance(case, tuple) else (case,) for case in cases]
    step = -(-len(found) // number)
    return [pytest.param(*case, marks=() if index % step == 0 else LONG) for index, case in enumerate(found)]
