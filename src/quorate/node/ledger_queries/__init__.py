"""How every node reads from the ledger and submits its users' transactions."""
