"""Reads what release 0.1.0 stored: checks its receipts, and carries its home over. Loaded only when one is met."""
