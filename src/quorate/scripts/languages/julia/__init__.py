"""Julia scripts that use only the standard library."""
