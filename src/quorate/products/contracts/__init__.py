"""Deploys and reads contracts: programs with state and money on the ledger, whose calls are jobs.

See `language/` for their language, `execute/contracts/` for engines, and `ledger/contracts.py` for their money.
"""
