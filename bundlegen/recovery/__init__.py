"""The recovery planner, which computes the way from the hosts' reports to a healthy cluster. No I/O."""
