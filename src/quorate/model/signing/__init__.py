"""Identities, signatures and signed statements."""
