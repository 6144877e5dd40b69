"""Anonymous jobs, which a one-time identity submits after a ticket or a note has funded it.

`client/` stores and spends tickets and notes, `api/` and `node/` sell and redeem them, and `cli/` has the commands.
Their accounting rules are in `ledger/`. See docs/guides/privacy/anonymous.md and docs/guides/privacy/notes.md.
"""
