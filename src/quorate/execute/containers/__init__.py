"""Runs saved container images in `execute/sandbox/`, separately from the worker pool (docs/adr/dependencies.md).

`archive` and `layers` read an image, at the client and in a jail supervisor. `engine` is the provider's side.
"""
