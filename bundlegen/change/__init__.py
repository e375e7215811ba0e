"""The preview, the build and the withdrawal of a change."""
