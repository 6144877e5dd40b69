"""Teamwork on a shared node: tenants, API tokens, and jobs that colleagues share, comment on and copy."""
