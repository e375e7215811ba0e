"""Generator of self-extracting bundles, one for each host of an external, kubeadm-style etcd cluster."""

__version__ = "0.13.0"
RELEASE_DATE = "2027-01-10"
"""The earliest date on which this version existed. A system clock that shows an earlier date is wrong."""
