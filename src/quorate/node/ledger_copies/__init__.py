"""Replicates a sequencer's store to members, so that the ledger survives the loss of the server."""
