"""Sealing: the encryption of a change's private keys and snapshot with each host's unlock code.

The modules belong to several layers. ``sealed_keys`` and ``sealed_file`` have the formats, ``unlock_codes`` keeps the
codes in the store, and ``code_choice`` decides which one a host gets. A build uses ``change_codes`` and
``sealed_snapshot``.
"""
