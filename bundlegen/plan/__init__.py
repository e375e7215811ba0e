"""The planner, which decides what a change contains."""
