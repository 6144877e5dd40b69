"""`quorate proof`, and the part of `quorate verify` for proofs."""
