"""One directory for each language."""
