"""Batches: many runs that a background process submits and collects while no command waits (docs/adr/batches.md)."""
