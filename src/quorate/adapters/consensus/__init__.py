"""Consensus engines, with which validators agree on blocks."""
