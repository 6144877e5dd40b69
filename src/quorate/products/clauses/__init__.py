"""Clauses: signed rules that start jobs and payments on events, with a log that outsiders can check.

`rules/` parses a clause and has the state machine of a case. `agent/` is the process that runs cases. `audit/` has its
log and the offline checks. `witness/` is an outsider's process that follows the log and approves payments. `node/`
anchors the log on the ledger. The user interfaces are `api/`, `client/`, `cli/` and `dashboard.py`.
"""
