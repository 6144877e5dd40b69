"""Checks a Python script, and packs it with what it imports. Begin at `script`."""
