"""The payload: the binaries and image archives, each of which is called an item, and their way to the hosts.

``downloads`` and ``salvage`` find the items, and ``change_payload`` and ``payload_file`` write them. The layers below
decide which bundle embeds them (``plan.payload_placement``), record them (``store.stored_payload``) and check them
(``verify.check_payload``).
"""
