"""I/O wrappers: subprocesses, clock, terminal, templates, files."""
