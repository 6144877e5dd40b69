"""The commands for tenants, tokens, credentials and the access log."""
