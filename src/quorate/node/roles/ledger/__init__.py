"""The ledger replica of a sequencer or a validator: its state, its history, and its responses to queries."""
