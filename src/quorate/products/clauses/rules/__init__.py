"""Clauses and cases: signed rules, and the machine that carries one out for one event."""
