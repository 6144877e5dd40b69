"""Signed messages between nodes, and the verification of ledger events. Both clients and nodes use this package."""
