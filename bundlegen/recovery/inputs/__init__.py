"""The facts of a diagnosis: the hosts' reports and the state of the workstation."""
