"""`quorate serve` and `quorate service`."""
