"""Offline checks of receipts; begin at `verify`. They need no node, and can be a model for other languages."""
