"""A validator keeps the ledger in the order that a consensus engine gives it (docs/adr/ledger.md)."""
