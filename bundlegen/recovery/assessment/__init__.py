"""The state of each machine and of the cluster, before any decision is made."""
