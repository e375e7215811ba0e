"""Sampling of parametrized cases, so that only a few run without the ``long`` marker."""

import pytest

LONG = pytest.mark.long("the default run covers a sample of these cases")


def mark_long_except_sample(cases, number):
    """Return all cases, marked ``long`` except for about ``number`` evenly spaced ones."""
    rows = [case if isinstance(case, tuple) else (case,) for case in cases]
    step = -(-len(rows) // number)
    return [pytest.param(*case, marks=() if index % step == 0 else LONG) for index, case in enumerate(rows)]
