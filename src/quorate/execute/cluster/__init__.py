"""Guests on an existing Ray cluster (docs/adr/dependencies.md): `engine` is in the provider, and `actor` on the
cluster."""
