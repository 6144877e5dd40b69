"""Clauses and cases: signed rules, and the state machine that runs a clause for one event."""
