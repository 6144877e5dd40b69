"""Runs scripts in real CPython with ordinary wheels, in `execute/sandbox/` and under `execute/pins/` (ADR 0151).

`program` names a job's wheels, `store` keeps them and the interpreter, and `engine` is the provider's side.
"""
