"""The PKI store: key pairs on disk, the ledger and the change history."""
