"""The change record: the model of ``change.json`` and the documents that are rendered from it.

The package also evaluates receipts and cluster status. Only ``files`` does I/O, apart from loading templates.
"""
