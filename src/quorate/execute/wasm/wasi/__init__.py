"""Deterministic WASI preview 1. Results depend only on the task, never on the host's clock, randomness or files.

`abi` has the names and numbers, and `dispatch` routes each call to its handler in `process`, `clock`, `files` or
`paths`. Handlers work on a `session`: its `meter`, `streams`, `descriptors` and `tree`. `changed_files` finds the files
that a run returns.
"""
