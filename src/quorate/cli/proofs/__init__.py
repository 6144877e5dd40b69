"""`quorate proof`, and the part of `quorate verify` that checks proofs."""
