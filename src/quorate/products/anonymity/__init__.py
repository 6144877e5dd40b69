"""Anonymous jobs: a ticket or a note pays a one-time identity (docs/guides/privacy/anonymous.md,
docs/guides/privacy/notes.md).

`client/` holds and spends them, `api/` and `node/` sell and redeem them, and `cli/` has the commands. The rules for
their money are in `ledger/`.
"""
