"""Contracts and their calls, and the statements that STARK proofs and EVM contracts check."""
