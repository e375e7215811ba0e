"""Keys and X.509 certificates: the catalog, issuance, validation and sealing. No file I/O."""
