"""The node's side of services: `host/` runs them, `proxy/` forwards requests to them, and `records` looks them up."""
