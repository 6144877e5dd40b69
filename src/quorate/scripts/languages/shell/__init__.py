"""Shell scripts and make."""
