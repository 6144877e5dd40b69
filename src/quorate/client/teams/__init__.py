"""Work on a shared node: tenants and tokens, and jobs that colleagues share, comment on and copy."""
