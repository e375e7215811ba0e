"""Real test hosts for pytest. See tests/e2e/README.md."""
