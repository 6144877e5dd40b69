"""STARK proofs of bytecode runs. `system.py` proves and verifies them, using the Rust code in `proofs/`."""
