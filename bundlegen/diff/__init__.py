"""Comparison of bundles and changes."""
