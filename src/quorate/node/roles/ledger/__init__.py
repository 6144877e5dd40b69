"""What a sequencer and a validator have in common: they keep the ledger, with its history, and answer for it."""
