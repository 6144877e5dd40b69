"""The commands for clauses, events, cases and agents."""
