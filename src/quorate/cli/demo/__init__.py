"""`quorate demo`: demonstrations that run on a temporary local network."""
