"""The state of a cluster as the workstation knows it. Nothing is written or locked."""
