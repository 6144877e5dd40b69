"""Keeps the tenants, tokens, sessions and access log of a node. The rules are in `quorate.access`."""
