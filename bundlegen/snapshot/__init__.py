"""Reading of etcd snapshots, which are untrusted input."""
