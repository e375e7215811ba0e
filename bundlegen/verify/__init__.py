"""The checks of bundles and changes, which every command that opens one presents."""
