"""The choice of the data to keep, and what that choice loses."""
