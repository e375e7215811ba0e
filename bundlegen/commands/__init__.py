"""The command line: parsing, help, and one module per command.

A command's module is imported only when the command runs. It defines ``run(arguments, console) -> int`` and, if the
command accepts ``--json``, ``JsonOutput``, the type from which ``bundlegen schema`` derives the output's schema.
"""
