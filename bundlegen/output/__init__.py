"""The output directory, in which files appear atomically."""
