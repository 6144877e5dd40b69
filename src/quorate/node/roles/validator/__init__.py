"""The validator role, which applies transactions in the order that a consensus engine decides (docs/adr/ledger.md)."""
