"""`quorate run`, `submit` and `quote` for a model of the catalogue."""
