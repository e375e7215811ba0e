"""The reading of bundles, change directories and their ZIP files, all of which are untrusted input."""
