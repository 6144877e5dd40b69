"""Signed statements between nodes, and proofs of what stands on the ledger. Clients and nodes both use it."""
