"""The payload: the binaries and image archives, each of which is called an item, and their way to the hosts.

The modules belong to several layers. ``downloads`` and ``salvage`` find the items, ``placement`` decides which bundle
embeds them, ``change_payload``, ``entries`` and ``payload_file`` write them, ``stored`` records them in the history,
and ``verification`` checks them.
"""
