"""Guests on an existing Ray cluster (ADR 0077): `engine` is in the provider, and `actor` on the cluster."""
