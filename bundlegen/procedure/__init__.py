"""The steps of each kind of change. The change record, the terminal, the playbook and ``diagnose`` only format them.

The entry point is :func:`bundlegen.procedure.registry.build_procedure`. This package does no I/O.
"""
