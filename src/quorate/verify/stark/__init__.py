"""STARK proofs of runs of the bytecode. `system.py` proves and verifies; the Rust of it is in `proofs/`."""
