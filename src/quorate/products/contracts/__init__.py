"""Contracts: programs with state and money on the ledger, whose calls are jobs.

This folder deploys and reads them. Their language is in `language/`, their engines are in `execute/contracts/`, and
the rules for their money are in `ledger/contracts.py`.
"""
