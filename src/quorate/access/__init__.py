"""A node's access rules, without IO: who may do what, and within which limits (docs/adr/access.md)."""
