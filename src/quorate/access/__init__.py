"""The rules of access to a node, without IO: who may do what, and how much (docs/adr/access.md)."""
