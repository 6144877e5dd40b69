"""The node's side of services: `host/` runs them, `proxy/` forwards requests, and `record_cache` looks them up."""
