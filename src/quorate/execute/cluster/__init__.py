"""Runs guests on a Ray cluster (docs/adr/dependencies.md). `engine` runs in the provider, `actor` on the cluster."""
