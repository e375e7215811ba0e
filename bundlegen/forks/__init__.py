"""The checks that a store is the cluster's current one, and not an old copy or one side of a fork.

Each compares the history with the changes that can be observed elsewhere: in receipts, in the output directory, or in
the store's own files.
"""
