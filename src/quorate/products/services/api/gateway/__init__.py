"""The HTTP side of services: it gives each service its own host name, and forwards requests to a `Backend`."""
