"""The planner, which decides what a change contains.

The entry point is :func:`bundlegen.plan.planner.plan_change`. This package does no I/O, does not read the clock and
draws no random numbers.
"""
