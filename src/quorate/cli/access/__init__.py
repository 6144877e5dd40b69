"""The commands for tenants, tokens and the access log."""
