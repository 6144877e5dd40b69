"""`quorate serve`, `quorate service` and `quorate gateway`."""
