"""Building and publishing change directories, and the other steps that combine the planner with I/O."""
