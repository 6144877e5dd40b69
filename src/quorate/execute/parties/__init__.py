"""Runs one party of a job on secret shares in a jailed process. `task` defines the messages, `process` is the process
itself, and `workers` starts and reuses it. The node relays its messages (`products/shares/node/engine.py`)."""
