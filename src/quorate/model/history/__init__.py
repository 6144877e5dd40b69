"""The events of the ledger, and the anchors and checkpoints that fix a history."""
