"""Runs saved container images in `execute/sandbox/`, beside the pool of workers (docs/adr/dependencies.md).

`archive` and `tree` read an image, at the client and in a supervisor. `engine` is the provider's side.
"""
