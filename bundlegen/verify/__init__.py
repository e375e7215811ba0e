"""Reading and verification of bundles and change directories."""
