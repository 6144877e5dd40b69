"""Accounts, and the ways to pay apart from an escrow: channels, tickets and notes."""
