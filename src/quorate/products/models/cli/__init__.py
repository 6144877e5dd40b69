"""Implements `quorate run`, `submit` and `quote` for the models in the catalogue."""
