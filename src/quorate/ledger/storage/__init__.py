"""The stored history of the ledger: its event log, snapshots and archive."""
