"""`quorate demo`: stories on a local network that is removed afterwards."""
