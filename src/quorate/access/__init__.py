"""The rules of access to a node, without IO: who may do what, and how much (ADR 0090)."""
