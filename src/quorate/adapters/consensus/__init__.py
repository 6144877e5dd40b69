"""Engines by which validators agree on blocks."""
