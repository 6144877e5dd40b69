"""Digests, signatures, encryption and commitments, built on vetted libraries. It has no protocol logic or state."""
