"""Runs saved container images with bubblewrap, beside the pool of workers (ADR 0068).

`archive` and `tree` read an image, at the client and at the provider. `engine` is the provider's side. It starts a
`warden` for each piece of work: the only process that touches an image or a running container.
"""
