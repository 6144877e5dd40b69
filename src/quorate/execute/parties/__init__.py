"""The party of a shares job, in a jailed process: `task` says what it gets and answers, `process` is that process, and
`workers` starts it and keeps it warm. The node passes its messages on (`products/shares/node/engine.py`)."""
