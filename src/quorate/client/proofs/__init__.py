"""Proofs made and checked on this machine, without a network: programs, openings, endorsements, and the check."""
