"""bundlegen: one self-extracting bundle per host of an external, kubeadm-style etcd cluster."""

__version__ = "0.4.0"
RELEASE_DATE = "2026-12-24"
"""The day from which there is this version, or one that leads to it. A clock that says less is wrong."""
