"""The node's side of clauses: it anchors the logs of agents on the ledger."""
