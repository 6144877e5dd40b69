"""Retention: how long a node keeps things, and how it removes them. Read `expiry_index.py` first, then `sweeper.py`
(docs/adr/networks.md)."""
