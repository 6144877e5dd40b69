"""WASI preview 1 for one run. Every answer follows from the task; none uses a clock, randomness, a file or the
environment of the host.

`abi` has the names and numbers, and `dispatch` leads each call to its handler in `process`, `clock`, `files` or
`paths`. Handlers work on a `session`: its `meter`, `streams`, `descriptors` and `tree`. `changes` finds the files that
come back.
"""
