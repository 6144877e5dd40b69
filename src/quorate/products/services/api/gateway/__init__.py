"""The HTTP side of services: it gives each one a host name of its own, and asks a `Backend` for the answers."""
