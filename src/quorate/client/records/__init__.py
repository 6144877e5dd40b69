"""Compares what a run has recorded, such as missing files or use of the network, with what the client sent."""
