"""Verifies receipts offline, without a node. Start at `verify`, which can also guide a port to another language."""
